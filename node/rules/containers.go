package rules

import (
	"cmp"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"mosix/internal/procfs"
)

// This file finds the names of the container and the systemd service of a process. It asks no engine.

// UnitOf returns the service in which a process runs, or "". The agent's own one does not count: all
// processes of a lab may be in it.
func UnitOf(groups []procfs.Cgroup) string {
	if unit := serviceOf(groups); unit != ownService() {
		return unit
	}
	return ""
}

var ownService = sync.OnceValue(func() string {
	groups, _ := procfs.Default.Cgroups(os.Getpid()) // none on a kernel without control groups
	return serviceOf(groups)
})

func serviceOf(groups []procfs.Cgroup) (unit string) {
	for _, g := range groups {
		for part := range strings.SplitSeq(g.Path, "/") {
			if strings.HasSuffix(part, ".service") && !strings.HasPrefix(part, "user@") {
				unit = part
			}
		}
	}
	return unit
}

// ContainerOf returns the name of the container of a process, or "". The first ancestor outside of the
// container is the monitor that its engine has started.
func ContainerOf(fs procfs.FS, st procfs.Status) string {
	if !st.Nested() {
		return ""
	}
	for st.Nested() {
		stat, err := fs.Stat(st.PID)
		if err == nil {
			st, err = fs.Status(stat.PPID)
		}
		if err != nil {
			return ""
		}
	}
	args, _ := fs.Cmdline(st.PID) // empty if it has ended
	value := func(flag string) string {
		if i := slices.Index(args, flag); i >= 0 && i+1 < len(args) {
			return args[i+1]
		}
		return ""
	}
	switch comm, _ := fs.Comm(st.PID); {
	case comm == "conmon":
		return value("-n")
	case comm == "containerd-shim" && st.UID.Real == 0: // the paths of another user could block the agent
		id := value("-id")
		return cmp.Or(dockerName(fs.Path(st.PID, "cwd")), id[:min(len(id), 12)])
	}
	return ""
}

// dockerName returns the name of the container with this bundle, or "". Docker keeps it beside the file
// that becomes /etc/hostname.
func dockerName(bundle string) string {
	var config struct {
		Mounts []struct{ Destination, Source string }
		Name   string
	}
	read := func(file string) bool {
		b, err := os.ReadFile(file)
		return err == nil && json.Unmarshal(b, &config) == nil
	}
	read(filepath.Join(bundle, "config.json"))
	for _, m := range config.Mounts {
		if m.Destination == "/etc/hostname" && read(filepath.Join(filepath.Dir(m.Source), "config.v2.json")) {
			return strings.TrimPrefix(config.Name, "/")
		}
	}
	return ""
}

// PlaceOf returns the container and the unit of process pid.
func PlaceOf(pid int) (container, unit string) {
	st, _ := procfs.Default.Status(pid) // these fail only if the process has ended
	groups, _ := procfs.Default.Cgroups(pid)
	return ContainerOf(procfs.Default, st), UnitOf(groups)
}
