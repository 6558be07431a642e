// Package unit finds the lines of a systemd unit that give a process its seccomp filter. Its one
// invariant: it opens no file of a unit, and runs nothing that a user can choose.
package unit

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"mosix/internal/procfs"
)

// Blame returns evidence, followed by the lines of its service that give process pid a seccomp filter.
// If call is not empty, it adds only the line that forbids this system call.
func Blame(evidence string, pid int, call string) string {
	groups, _ := procfs.Default.Cgroups(pid) // none if the process has ended
	if text := blame(groups, call, output); text != "" {
		return evidence + "; " + text
	}
	return evidence
}

// output returns what a command prints. That is nothing on a machine without systemd.
func output(command string, args ...string) string {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	out, _ := exec.CommandContext(ctx, command, args...).Output()
	return string(out)
}

func blame(groups []procfs.Cgroup, call string, output func(string, ...string) string) string {
	name, ofUser := serviceOf(groups)
	if name == "" {
		return ""
	}
	if ofUser { // root must not wait for a user's manager, or read the files that it names
		return fmt.Sprintf("systemctl --user cat %s shows whether its unit sets the filter", name)
	}
	lines := filterLines(output("systemctl", "cat", "--", name))
	if call != "" && len(lines) > 0 {
		lines = forbidding(lines, call, parseSets(output("systemd-analyze", "syscall-filter")))
	}
	switch {
	case len(lines) == 0:
		return ""
	case call != "":
		return "forbidden by " + describe(lines)
	}
	return "its unit sets a filter with " + describe(lines) // the program may have added others
}

// serviceOf returns the service that these control groups belong to, or "". ofUser says that a user's
// manager runs it. A service inside a container does not count.
func serviceOf(groups []procfs.Cgroup) (name string, ofUser bool) {
	for _, g := range groups {
		ofUser = false
		for part := range strings.SplitSeq(strings.TrimPrefix(g.Path, "/"), "/") {
			if strings.HasPrefix(part, "user@") {
				ofUser = true
			} else if strings.HasSuffix(part, ".service") {
				return part, ofUser
			} else if !strings.HasSuffix(part, ".slice") {
				break
			}
		}
	}
	return "", false
}
