package home

import (
	"errors"
	"time"

	"mosix/ferry"
	"mosix/internal/id"
	"mosix/internal/procfs"
	"mosix/internal/tracer"
	"mosix/migrator/eligible"
)

// tellParents gives a page of counts to each ancestor of a process that has just left home. Without
// that page they would see only the CPU time that the process has used at home.
//
// It changes processes that no user has asked to move, so it is careful. It stops at the first
// ancestor that has another user, session or privileges, is traced, or uses seccomp. It skips a
// locked ancestor (mosixctl lock).
func (h *Home) tellParents(child id.Process) {
	own, err := procfs.Default.Stat(int(child.PID))
	if err != nil {
		return
	}
	rights, err := procfs.Default.Status(int(child.PID))
	if err != nil {
		return
	}
	for range mostAncestors {
		parent, ok := parentOf(child)
		if !ok {
			return
		}
		pid := int(parent.PID)
		st, err := procfs.Default.Stat(pid)
		of, err2 := procfs.Default.Status(pid)
		if errors.Join(err, err2) != nil || st.Session != own.Session || of.UID != rights.UID || of.Seccomp != 0 || of.TracerPID != 0 ||
			of.Privileged() != rights.Privileged() {
			return
		}
		if err := h.countChildren(parent); err != nil && !errors.Is(err, tracer.ErrGone) {
			h.Log.Debug("cannot show a process the CPU time that its children use on other nodes", "process", parent, "err", err)
		}
		child = parent
	}
}

// countChildren gives a process that runs at home a page of counts. It tries again for a second
// while the process is in a system call that a stop could cut short.
func (h *Home) countChildren(p id.Process) error {
	for try := 0; ; try++ {
		err := h.countChildrenNow(p)
		if !errors.Is(err, ferry.ErrBusy) || try == 20 {
			return err
		}
		select {
		case <-h.Context.Done():
			return err
		case <-time.After(50 * time.Millisecond):
		}
	}
}

func (h *Home) countChildrenNow(p id.Process) error {
	r := h.record(p)
	defer h.tidy(r)
	if !r.trip.TryLock() {
		return ferry.ErrBusy // the process is moving
	}
	defer r.trip.Unlock()
	h.mu.Lock()
	away, pinned := r.away != nil, r.Pinned
	h.mu.Unlock()
	if away || pinned { // a process that is away needs no page: kin.amend corrects its results
		return nil
	}
	f, err := eligible.Gather(procfs.Default, int(p.PID), eligible.Options{})
	if err != nil || len(f.SameSpace) > 0 { // two processes cannot share one page of counts
		return err
	}
	if err := ferry.CountChildren(int(p.PID), h.Code); err != nil {
		return err
	}
	h.kin.show(p)
	return nil
}
