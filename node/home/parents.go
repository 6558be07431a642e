package home

import (
	"errors"
	"slices"
	"time"

	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/procfs"
	"mosix/migrator/eligible"
	"mosix/migrator/stay"
	"mosix/migrator/thaw"
	"mosix/node/ferry"
)

// tellParents gives a page of counts to the ancestors of a process that has just left home. Without
// that page they would see only the CPU time that the process has used at home. tellParents waits
// for each ancestor to tolerate a stop, until the process ends or moves again. asker has ordered
// the move.
func (h *Home) tellParents(r *record, asker eligible.Asker) {
	epoch := func() id.Epoch {
		h.mu.Lock()
		defer h.mu.Unlock()
		return r.Epoch
	}
	left, todo := epoch(), ancestors(r.id)
	for pause := 10 * time.Millisecond; ; pause = min(2*pause, time.Second) {
		todo = slices.DeleteFunc(todo, func(p id.Process) bool {
			err := h.countChildren(p, asker)
			if errors.Is(err, ferry.ErrBusy) {
				return false
			}
			if err != nil {
				h.Log.Debug("cannot show a process the CPU time that its children use on other nodes", "process", p, "err", err)
			}
			return true
		})
		// A process that has come home keeps the CPU time of its stay, so its parents still need the page.
		if len(todo) == 0 || !IsAlive(r.id) || epoch() != left && h.find(r.id) != nil || !h.sleep(pause, nil) {
			return
		}
	}
}

// ancestors lists the ancestors of a process, up to the first that has another user, session or
// privileges.
func ancestors(p id.Process) (all []id.Process) {
	own, err := procfs.Default.Stat(int(p.PID))
	rights, err2 := procfs.Default.Status(int(p.PID))
	for errors.Join(err, err2) == nil && len(all) < mostAncestors {
		parent, ok := parentOf(p)
		st, err := procfs.Default.Stat(int(parent.PID))
		of, err2 := procfs.Default.Status(int(parent.PID))
		if !ok || errors.Join(err, err2) != nil || st.Session != own.Session || of.UID != rights.UID || of.Privileged() != rights.Privileged() {
			break
		}
		all, p = append(all, parent), parent
	}
	return all
}

// countChildren gives a page of counts to a process at home, if asker could move that process and
// no lock or rule keeps it here. It returns ferry.ErrBusy if a later call may succeed.
func (h *Home) countChildren(p id.Process, asker eligible.Asker) error {
	pid := int(p.PID)
	switch {
	case !IsAlive(p) || h.find(p) != nil: // a process that is away needs no page: see kin.amend
		return nil
	case thaw.HasCounts(pid):
		return nil
	case !ferry.ToleratesStop(pid):
		return ferry.ErrBusy
	}
	release, err := h.reserve(h.Context, p, stay.Reserve{For: stay.ToInspect})
	if err != nil {
		return ferry.ErrBusy // the process is moving
	}
	defer release()
	err = ferry.CountChildren(pid, h.Code, h.Log, func() (bool, error) { return h.couldMove(p, asker) })
	h.kin.show(p)
	return err
}

// couldMove reports whether asker could move the process p away from home. It returns ferry.ErrBusy
// while p starts a child by vfork.
func (h *Home) couldMove(p id.Process, asker eligible.Asker) (bool, error) {
	if h.Kept(p) {
		return false, nil
	}
	fs, err := h.Members(int(p.PID), Order{Alone: true}, nil)
	if err != nil {
		return false, err
	}
	refusals := eligible.JudgeFamily(fs, asker, nil)
	if slices.ContainsFunc(refusals, func(r image.Refusal) bool { return r.What == eligible.SharedSpace }) {
		return false, ferry.ErrBusy
	}
	return len(refusals) == 0, nil
}
