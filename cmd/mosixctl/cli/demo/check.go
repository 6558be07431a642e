package demo

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"

	"mosix/internal/cgroup"
	"mosix/internal/feature"
	"mosix/internal/procfs"
	"mosix/lab"
)

const containerAdvice = "Start the container as root with --privileged (docker run, podman run), or use a virtual machine."

// demoPossible returns an error that says what this process lacks for real moves, and how to get
// it. It changes nothing on the machine.
func demoPossible() error {
	status, err := procfs.Default.Status(os.Getpid())
	if err != nil {
		return err
	}
	if os.Geteuid() != 0 {
		advice := "Run it with sudo, or as root in a virtual machine."
		if len(missingCapabilities(status.Caps.Bounding)) > 0 { // sudo would not help
			advice = containerAdvice
		}
		return errors.New("the demonstration needs root, because it makes namespaces and cgroups.\n" + advice)
	}
	rights := missingCapabilities(status.Caps.Effective)
	var features []string
	if len(rights) == 0 { // otherwise most probes fail for the same reason
		rights, features = missingFeatures()
	}
	roots, err := cgroup.Find()
	if err != nil {
		return err
	}
	const writable = 2 // W_OK of access(2)
	if cpu, ok := roots["cpu"]; ok {
		if err := syscall.Access(cpu.Path, writable); err != nil {
			rights = append(rights, fmt.Sprintf("write access to the cgroups in %s (%v)", cpu.Path, err))
		}
	}
	return errors.Join(
		lacking("rights that root lacks here", rights, containerAdvice),
		lacking("features that this system lacks", features, "Use Linux 5.19 or later with these features, such as that of Debian 12. A container must be privileged."))
}

// lacking returns an error that lists the missing things, or nil if there are none.
func lacking(what string, missing []string, advice string) error {
	if len(missing) == 0 {
		return nil
	}
	return fmt.Errorf("the demonstration needs %s:\n  %s\n%s", what, strings.Join(missing, "\n  "), advice)
}

// missingCapabilities describes the capabilities that a lab needs, and that are not in the mask have.
func missingCapabilities(have uint64) (missing []string) {
	for _, c := range []struct {
		bit  uint
		text string
	}{
		{21, "CAP_SYS_ADMIN, to make namespaces"},
		{12, "CAP_NET_ADMIN, to connect the nodes"},
		{19, "CAP_SYS_PTRACE, to stop and copy processes"},
	} {
		if have&(1<<c.bit) == 0 {
			missing = append(missing, c.text)
		}
	}
	return missing
}

// missingFeatures describes the necessary features that this process may not use, and those that fail otherwise.
func missingFeatures() (forbidden, absent []string) {
	for _, p := range feature.All() {
		if !p.Required() && p != feature.CPUQuota && p != feature.SeccompWaitKillable && p != feature.UserNamespace {
			continue
		}
		switch err := p.Err(); {
		case errors.Is(err, feature.ErrPrivilege):
			forbidden = append(forbidden, fmt.Sprintf("%s, so that %s", p.Name, p.Why))
		case err != nil:
			absent = append(absent, fmt.Sprintf("%v\n    needed so that %s", err, p.Why))
		}
	}
	return forbidden, absent
}

// tryLab makes and removes an empty node. That finds obstacles without a probe, such as a kernel
// without bridges, or a security module that forbids mounts. The caller holds demoLock.
func tryLab() error {
	l, err := lab.Up(lab.Options{Name: demoLabName, Nodes: 1, CPUs: []float64{demoCPUs}, NoAgents: true})
	if err != nil {
		return fmt.Errorf("the demonstration cannot make a node here: %w", err)
	}
	return l.Down()
}
