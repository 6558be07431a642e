// Package shelljob finds what a user means by a job: the commands of a pipeline, and the descriptors that lead to
// their terminal. Its one invariant: it only reads /proc.
package shelljob

import (
	"cmp"
	"slices"
	"strings"

	"mosix/internal/procfs"
)

// command is a child of the shell.
type command struct {
	procfs.Stat
	reads, writes map[string]bool // its pipes; true for standard input or output
}

func commandOf(st procfs.Stat) *command {
	c := &command{st, map[string]bool{}, map[string]bool{}}
	fds, _ := procfs.Default.FDs(st.PID) // any process can end at any time
	for _, fd := range fds {
		if !strings.HasPrefix(fd.Link, "pipe:") {
			continue
		}
		if info, err := procfs.Default.FDInfo(st.PID, fd.N); err == nil && info.Writable() {
			c.writes[fd.Link] = c.writes[fd.Link] || fd.N == 1
		} else if err == nil {
			c.reads[fd.Link] = c.reads[fd.Link] || fd.N == 0
		}
	}
	return c
}

// feeds reports whether c and next are neighbours in a pipeline. Their shell keeps no such pipe for itself.
func (c *command) feeds(next, shell *command) bool {
	for pipe, output := range c.writes {
		_, shells := shell.writes[pipe]
		if input, ok := next.reads[pipe]; ok && (input || output) && !shells && c != next {
			return true
		}
	}
	return false
}

// Roots returns process pid and the other commands of its pipeline, without one that has the process client. The
// first is the last command, which gives the pipeline its exit status.
func Roots(pid, client int) (roots []int) {
	own, err := procfs.Default.Stat(pid)
	if err != nil {
		return []int{pid}
	}
	parent, _ := procfs.Default.Stat(own.PPID) // zero outside of this namespace
	var others []*command
	for _, sibling := range procfs.Default.AllChildren(own.PPID) {
		if st, err := procfs.Default.Stat(sibling); err == nil && sibling != pid && st.Session == own.Session && !st.Exits() && !procfs.Default.Descends(client, sibling) {
			others = append(others, commandOf(st))
		}
	}
	shell, job := commandOf(parent), []*command{commandOf(own)}
	jobControl := own.TTY != 0 && parent.Session == own.Session && parent.Group != own.Group
	for i := 0; i < len(job); i++ {
		for _, c := range others {
			if !slices.Contains(job, c) && (jobControl && c.Group == own.Group || c.feeds(job[i], shell) || job[i].feeds(c, shell)) {
				job = append(job, c)
			}
		}
	}
	last := slices.IndexFunc(job, func(c *command) bool {
		return !slices.ContainsFunc(job, func(next *command) bool { return c.feeds(next, shell) })
	})
	for _, c := range job {
		roots = append(roots, c.PID)
	}
	roots[0], roots[max(last, 0)] = roots[max(last, 0)], roots[0]
	return roots
}

// Processes returns the roots and their descendants, each after its parent.
func Processes(roots []int) (all []int) {
	for _, root := range roots {
		all = append(all, procfs.Default.Tree(root)...)
	}
	return all
}

// Has reports whether process pid is one of the roots, or descends from one.
func Has(roots []int, pid int) bool {
	return slices.ContainsFunc(roots, func(root int) bool { return procfs.Default.Descends(pid, root) })
}

// Foreground returns the processes of a job that a key such as Ctrl-C is meant for. After mosixctl attach, a shell
// cannot tell its terminal which those are. So they include the youngest child of a root that waits for one.
func Foreground(roots []int) []int {
	stat := func(pid int) procfs.Stat {
		st, _ := procfs.Default.Stat(pid) // zero if it has ended
		return st
	}
	var groups []int
	for _, root := range roots {
		groups = append(groups, stat(root).Group, stat(root).Foreground)
		in, _ := procfs.Default.Read(root, "wchan") // likewise
		if children := procfs.Default.AllChildren(root); string(in) == "do_wait" && len(children) > 0 {
			groups = append(groups, stat(slices.MaxFunc(children, func(a, b int) int { return cmp.Or(cmp.Compare(stat(a).Start, stat(b).Start), a-b) })).Group)
		}
	}
	return slices.DeleteFunc(Processes(roots), func(pid int) bool { return !slices.Contains(groups, stat(pid).Group) })
}
