package home

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/homeend"
	"mosix/homeproxy/shadow"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/procfs"
	"mosix/migrator/eligible"
	"mosix/migrator/stay"
	"mosix/migrator/thaw"
	"mosix/node/api"
	"mosix/node/ferry"
	"mosix/node/history"
)

// This file tracks the CPU time that a process has used on other nodes, and whether the process may
// stay away from home.

// addUsageTo writes into the image m the CPU time that the process of r has used on other nodes.
func (h *Home) addUsageTo(m *image.Process, r *record) {
	h.mu.Lock()
	used, usedBy := r.used, r.usedBy
	h.mu.Unlock()
	// This agent knows no usage, but an earlier agent may have written it into the page of counts.
	if used == (image.Usage{}) {
		if c, ok := thaw.CountsOf(int(m.PID), m.Areas); ok {
			m.Away = c.Process
			for i := range m.Threads {
				m.Threads[i].Away = c.Threads[procfs.Default.Inner(int(m.Threads[i].TID))]
			}
			return
		}
	}
	m.Away = used
	for i := range m.Threads {
		m.Threads[i].Away = usedBy[m.Threads[i].TID]
	}
}

// takeUsageLocked reads the process's usage on other nodes from the image with which it came
// home.
func (r *record) takeUsageLocked(m *image.Process) {
	r.used, r.usedBy = m.Away, map[id.HomePID]image.Usage{}
	for i := range m.Threads {
		r.usedBy[m.Threads[i].TID] = m.Threads[i].Away
	}
}

// attend connects the callbacks of a's shadow, and its copy.
func (a *away) attend(sh *shadow.Shadow) error {
	sh.OnDoubt = func(err error) {
		a.note(stay.WantTakeover{Why: fmt.Sprintf("its calls could not be recorded (%v)", err)})
	}
	sh.OnChange, sh.OnWritten, sh.OnOpened = a.rightsChanged, a.fileWritten, a.countersOpened
	sh.KeepNames(a.h.Names)
	amend := func(nr uint32, args [6]uint64, ret int64, out []homeproxy.Blob) {
		a.h.kin.amend(a.r.id, nr, args, ret, out)
	}
	sh.Step(func(*homeend.Machine) { sh.Numbers, sh.Amend = a.numbers, amend }) // it already looks at its signals and slots
	sh.Bound(a.h.Groups.Of(sh.PID))
	sh.OnExit = func(u image.Usage, status uint8) {
		a.exit.Store(&history.Ending{Known: true, Status: int(status) << 8})
		a.worked(u)
		a.h.kin.ended(a.r.id, u)
		a.h.Exited(a.r.id, time.Duration(u.Run))
	}
	sh.Children = func() image.Usage { return a.h.kin.waitedFor(a.r.id) }
	if a.copies.store == nil {
		return nil
	}
	return sh.Protect(a.copies.store)
}

// rightsChanged is called after a system call that may have changed the rights of the process. If
// the process has gained rights or may no longer be away, it is recalled. A host must never get
// rights that the process gained after it left. rightsChanged does not block.
func (a *away) rightsChanged() {
	a.changes.Add(1)
	if a.looking.CompareAndSwap(false, true) {
		a.h.Spawn(a.checkStanding)
	}
}

// checkStanding recalls the process if it may no longer be away. It repeats the check if
// rightsChanged was called during the check.
func (a *away) checkStanding() {
	for {
		seen := a.changes.Load()
		rs, err := a.standing()
		if err == nil && len(rs) > 0 {
			a.callHome(rs[0])
		}
		if a.changes.Load() != seen {
			continue
		}
		a.looking.Store(false)
		if a.changes.Load() == seen || !a.looking.CompareAndSwap(false, true) {
			return
		}
	}
}

// fileWritten recalls the process because another process may have written one of its mapped files.
func (a *away) fileWritten(why error) {
	a.h.Spawn(func() { a.callHome(image.Refusal{What: eligible.FileWritten, Evidence: why.Error()}) })
}

// watchCopies watches the files that the processes fs have mapped, before a move copies them. It omits
// memory that the family writes itself, and the anchored inodes.
func watchCopies(fs []eligible.Facts, anchored []uint64) (all []*shadow.Copies) {
	writable := eligible.SharedObjects(fs)
	for i := range fs {
		all = append(all, shadow.WatchCopies(fs[i].PID, func(a image.Area) bool {
			if slices.Contains(anchored, a.Object.Inode) {
				return a.Shared
			}
			return writable[a.Object]
		}))
	}
	return all
}

// refuseWritten returns a refusal if a mapped file may have been written since its watch began.
func refuseWritten(all []*shadow.Copies) error {
	for _, c := range all {
		if err := c.Err(); err != nil {
			return errors.Join(err, &ferry.RefusedError{Refusals: image.Refusals{{What: eligible.FileWritten, Evidence: err.Error(),
				Why: "It has mapped a file that can change unnoticed, and would compute with an old copy on another node."}}})
		}
	}
	return nil
}

func (a *away) standing() (image.Refusals, error) {
	f, err := eligible.Gather(procfs.Default, int(a.r.id.PID), eligible.Options{OwnerOnly: true})
	if err != nil {
		return nil, err
	}
	return eligible.Standing(f, eligible.Asker{Root: true, AllowPrivileged: a.privileged}), nil
}

func (a *away) callHome(why image.Refusal) {
	a.h.Log.Info("calling a process home", "process", a.r.id, "where", a.where, "why", why.What, "evidence", why.Evidence)
	a.calledFor.Store(&why.What)
	if err := a.recallSoon(api.CauseComeHome); err != nil {
		a.h.Log.Warn("cannot call a process home", "process", a.r.id, "err", err)
	}
}

// recallSoon is Recall with a limit of a minute.
func (a *away) recallSoon(cause string) error {
	ctx, cancel := context.WithTimeoutCause(a.h.Context, time.Minute, errors.New("its host did not send it home within a minute"))
	defer cancel()
	return a.h.Recall(ctx, a.r.id, cause)
}
