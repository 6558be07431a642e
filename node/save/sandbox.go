package save

import (
	"cmp"
	"fmt"
	"os"
	"strings"

	"mosix/internal/image"
	"mosix/internal/keeper"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/unit"
	"mosix/migrator/checkpoint"
	"mosix/migrator/eligible"
)

// This file refuses a thread whose confinement a restart would drop, or whose paths mean other files.

// place is the surroundings of a thread.
type place struct {
	ns     procfs.Namespaces
	root   directory
	strict bool // it is in strict seccomp mode
	rights checkpoint.Rights
}

// directory identifies a root directory. The path tells a bind mount of / from / itself.
type directory struct {
	path         string
	major, minor uint32
	inode        uint64
}

func placeOf(tid int) (p place, err error) {
	ns, err := procfs.Default.Namespaces(tid)
	status, err2 := procfs.Default.Status(tid)
	root, err3 := kern.Cached(procfs.Default.Path(tid, "root"))
	path, err4 := procfs.Default.Link(tid, "root")
	rights, err5 := checkpoint.RightsOf(tid)
	return place{ns, directory{path, root.DevMajor, root.DevMinor, root.Inode}, status.Seccomp == 1, rights}, cmp.Or(err, err2, err3, err4, err5)
}

// site has the places with which those of a job are compared.
type site struct {
	root            int
	asked           bool // client is the mosixctl of the asker, and not the agent
	client, machine place
	first           place // of the first process
	parent          int   // the parent that a restart has given the job, or 0
	restarted       place // of that parent
}

func newSite(o Options, root int) (s *site, err error) {
	s = &site{root: root, asked: o.Client != 0, parent: restartParent(root)}
	if s.client, err = placeOf(cmp.Or(o.Client, os.Getpid())); err != nil {
		return nil, err
	}
	s.machine = machinePlace()
	s.first, _ = placeOf(root)         // judge notices that it has ended
	s.restarted, _ = placeOf(s.parent) // zero without a parent
	return s, nil
}

// machinePlace returns the place of process 1, or that of the agent if it may not look there.
func machinePlace() place {
	p, err := placeOf(1)
	if err != nil {
		p, _ = placeOf(os.Getpid()) // a zero place equals no other
	}
	return p
}

// restartParent returns the nearest ancestor of pid that mosixctl restart has made, or 0.
func restartParent(pid int) int {
	for pid > 1 {
		st, _ := procfs.Default.Stat(pid) // PPID is 0 if it has ended
		pid = st.PPID
		if exe, err := procfs.Default.Link(pid, "exe"); err == nil && exe == keeper.Exe {
			return pid
		}
	}
	return 0
}

// inside reports whether p has a namespace that none of the others has. A restart makes time namespaces
// again, so they do not count.
func (p *place) inside(others ...procfs.Namespaces) bool {
	kinds := func(n procfs.Namespaces) [7]uint64 {
		return [7]uint64{n.User, n.PID, n.Mount, n.Net, n.IPC, n.UTS, n.Cgroup}
	}
	known := 0
	for _, other := range others {
		for i, ns := range kinds(other) {
			if ns == kinds(p.ns)[i] {
				known |= 1 << i
			}
		}
	}
	return known != 1<<7-1
}

// judge returns the refusals for the threads of process pid. It returns an error if one cannot be read.
func (s *site) judge(pid int) (rs image.Refusals, err error) {
	tids, err := procfs.Default.Tasks(pid)
	for _, tid := range tids {
		p, unread := placeOf(tid)
		if err = cmp.Or(err, unread); unread == nil {
			rs = append(rs, s.judgeThread(pid, &p)...)
		}
	}
	return rs, err
}

func (s *site) judgeThread(pid int, p *place) image.Refusals {
	made := procfs.Namespaces{User: s.restarted.ns.User, PID: s.restarted.ns.PID, Mount: s.restarted.ns.Mount}
	own := &s.client
	evidence, surplus := fmt.Sprint("process ", pid), p.rights.Surplus(&own.rights)
	switch {
	case p.root != own.root, p.ns != s.first.ns, p.ns.Net != own.ns.Net, p.inside(own.ns, s.machine.ns, made),
		p.ns.PIDChildren != p.ns.PID, p.ns.TimeChildren != p.ns.Time, p.ns.User != own.ns.User && p.rights.Caps.Permitted != 0:
		return image.Refusals{{What: Container, Why: "It runs in a container or a sandbox, which a restart cannot make again.", Evidence: evidence}}
	case p.strict, p.rights.Filters != 0 && p.rights.Filters != own.rights.Filters:
		if pid == s.root { // its descendants have the same unit
			evidence = unit.Blame(evidence, pid, "")
		}
		return image.Refusals{{What: eligible.Seccomp, Why: "It has a seccomp filter, which a restart would drop.", Evidence: evidence}}
	case len(surplus) > 0 && s.asked:
		return image.Refusals{{What: checkpoint.MoreRights, Why: "A restart from this shell would give it more rights; give the command from a shell with the job's rights.",
			Evidence: evidence + " would have " + strings.Join(surplus, ", ")}}
	}
	return nil
}

// Sandboxed reports whether process pid has another root directory, other namespaces, another confining label or more
// seccomp filters than process 1. bounded says that its bounding set is smaller.
func Sandboxed(pid int) (yes, bounded bool, err error) {
	p, err := placeOf(pid)
	machine := machinePlace()
	labelled := p.rights.Label != "" && p.rights.Label != machine.rights.Label
	return p.root != machine.root || p.inside(machine.ns) || p.rights.Filters > machine.rights.Filters || labelled,
		machine.rights.Caps.Bounding&^p.rights.Caps.Bounding != 0, err
}
