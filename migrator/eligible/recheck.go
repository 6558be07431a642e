package eligible

import (
	"cmp"
	"os"

	"mosix/internal/image"
	"mosix/internal/procfs"
	"mosix/internal/sharers"
)

// This file has the checks for a process that stands still. It may have changed since Judge has seen it.

// identity gathers whose process pid is.
func identity(fs procfs.FS, pid int) (*gatherer, error) {
	g := &gatherer{fs: fs, pid: pid, live: fs.Live(), f: Facts{PID: pid, OwnerKnown: true}}
	f := &g.f
	var errs [3]error
	f.Stat, errs[0] = fs.Stat(pid)
	f.Status, errs[1] = fs.Status(pid)
	f.Owner, _, errs[2] = fs.Owner(pid)
	g.threads()
	return g, cmp.Or(errs[:]...)
}

// Rights returns the reasons why asker must not read the memory of process pid. It is quick.
func Rights(fs procfs.FS, pid int, asker Asker) (image.Refusals, error) {
	g, err := identity(fs, pid)
	if err != nil {
		return nil, err
	}
	f, r := &g.f, &refusals{}
	f.Maker, f.Rootless = fs.Maker(pid)
	f.InDen = fs.Role(pid) != procfs.Native
	judgeTraceable(r, f, asker)
	judgeRights(r, f, asker)
	return r.done(), nil
}

// Recheck returns the reasons of Judge that a process can bring about itself, except those of its memory and filters.
func Recheck(pid int, asker Asker) (image.Refusals, error) {
	g, err := identity(procfs.Default, pid)
	if err != nil {
		return nil, err
	}
	f, r := &g.f, &refusals{}
	f.Personality, err = g.fs.Personality(pid)
	if g.places(); len(f.Rings) > 0 {
		g.space(false)
	}
	for _, child := range g.fs.AllChildren(pid) {
		g.sameSpace(child)
	}
	g.locks()
	judgeRights(r, f, asker)
	judgeSecrets(r, f)
	judgePolicies(r, f)
	judgePlace(r, f)
	judgeRings(r, f)
	judgeFDs(r, f)
	judgeTimers(r, f)
	judgeUnread(r, f)
	return r.done(), err
}

// Receiver returns a further process that has got a descriptor of the shared memory of fs, or 0. It
// searches all processes, but only if a member has had such a descriptor to give.
func Receiver(fs []Facts) (pid int, err error) {
	q := sharers.Query{Skip: []int{os.Getpid()}, Private: true}
	for _, f := range fs {
		q.Skip = append(q.Skip, f.PID)
		member := gatherer{fs: procfs.Default, pid: f.PID, live: true}
		for _, s := range f.Shared {
			if s.OwnFD >= 0 && s.Kind != SharedFile {
				for _, h := range s.Others {
					q.Skip = append(q.Skip, h.PID)
				}
				q.Targets = append(q.Targets, member.want(s).target(true))
			}
		}
	}
	found := sharers.Find(q)
	for _, uses := range found.Uses {
		if len(uses) > 0 {
			return uses[0].PID, nil
		}
	}
	return 0, found.Err
}
