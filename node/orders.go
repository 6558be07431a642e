package node

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"mosix/internal/config"
	"mosix/internal/image"
	"mosix/internal/procfs"
	"mosix/node/api"
	"mosix/node/control"
)

// This file answers the commands of the machine's owner, and those that lock a process.

// Owner implements control.Backend.
func (cs *commands) Owner(ctx context.Context, asker control.Asker, req api.OwnerRequest) (api.OwnerState, error) {
	t0 := time.Now()
	var moved int
	var left []api.Left
	var err error
	switch req.Op {
	case api.OpShow:
	case api.OpPause:
		err = cs.presence.pauseGuests(ctx, asker, time.Duration(req.ForMS)*time.Millisecond)
	case api.OpUnblock:
		err = cs.presence.unblock(ctx, asker)
	case api.OpBlock, api.OpStay, api.OpNoStay:
		err = cs.presence.order(func(w *wishes) { w.apply(req.Op) })
	case api.OpEvacuate:
		moved, left, err = cs.evacuator.evacuate(ctx)
	case api.OpHere, api.OpGone, api.OpAuto:
		err = cs.presence.order(func(w *wishes) { w.Owner = req.Op })
	case api.OpSetSpeed:
		err = cs.balance.setSpeed(req.Speed)
	case api.OpLock, api.OpUnlock, api.OpProtect:
		err = cs.pin(asker, req)
	case api.OpExpel:
		moved, left = cs.evacuator.expel(ctx, api.CauseCommand, "")
	case api.OpBring:
		patient, cancel := cs.flow.patient(ctx, time.Minute, looksFlow, nil)
		moved, left = cs.evacuator.bring(patient, api.CauseCommand, "")
		cancel()
	default:
		err = fmt.Errorf("op %q: %w", req.Op, control.ErrInvalid)
	}
	if err != nil {
		return api.OwnerState{}, err
	}
	if req.Op != api.OpShow {
		text := "by command: " + req.Op
		switch {
		case req.Op == api.OpProtect:
			text += fmt.Sprintf(" %s for %d", req.Protect, req.PID)
		case req.PID != 0:
			text += fmt.Sprintf(" %d", req.PID)
		case req.Op == api.OpPause:
			text = fmt.Sprintf("by command: block --for %v", time.Duration(req.ForMS)*time.Millisecond)
		case req.Op == api.OpSetSpeed:
			text += fmt.Sprintf(" %g", req.Speed)
		case moved+len(left) > 0:
			text += fmt.Sprintf(", %d moved, %d left, in %.1f s", moved, len(left), time.Since(t0).Seconds())
		}
		cs.event(api.Event{Kind: api.EventOwner, PID: req.PID, Text: text})
		if req.PID == 0 {
			cs.presence.lookForOwner()
		}
	}
	st := cs.ownerState()
	st.Moved, st.Left, st.TookMS = moved, left, api.Milliseconds(time.Since(t0))
	if req.Op == api.OpEvacuate {
		st.Jobs = cs.jobs(asker)
		st.Unsavable = cs.jobCommands.unsavable(ctx, asker, st.Jobs)
	}
	return st, nil
}

// pin locks a process, so that the balancer does not move it, unlocks it, or sets its protection.
func (cs *commands) pin(asker control.Asker, req api.OwnerRequest) error {
	pid := req.PID
	p, err := cs.locate(pid)
	if err != nil {
		return err
	}
	st, err := procfs.Default.Status(int(pid))
	if err != nil {
		return fmt.Errorf("process %d: %w", pid, control.ErrNoProcess)
	}
	if !asker.Root() && procfs.Default.User(&st) != asker.UID {
		return fmt.Errorf("process %d belongs to another user: %w; ask that user, or root", pid, control.ErrForbidden)
	}
	switch {
	case req.Op == api.OpUnlock:
		return cs.locks.Unlock(p)
	case req.Op == api.OpProtect:
		return cs.locks.Protect(p, config.Protect(req.Protect))
	case req.Run:
		return cs.locks.LockRun(p)
	}
	return cs.locks.Lock(p)
}

// jobs lists the processes of this home that have moved or have computed for a while, the largest CPU
// time first.
func (cs *commands) jobs(asker control.Asker) []api.Process {
	seen := map[int]bool{os.Getpid(): true}
	for _, t := range cs.host.Guests() {
		seen[t.Guest.PID] = true
	}
	out := []api.Process{}
	for _, s := range cs.home.All() {
		if p, ok := cs.row(s); ok {
			seen[int(p.PID)], out = true, append(out, p.Process)
		}
	}
	for _, c := range cs.balance.processes() {
		if seen[c.PID] {
			continue
		}
		if p, ok := cs.describe(c.PID, asker); ok && !isDaemon(p.Process, c.Age) {
			out = append(out, p.Process)
		}
	}
	for i := range out {
		out[i].Refusals = append(image.Refusals{}, out[i].Refusals...) // JSON clients get a list, not null
	}
	slices.SortFunc(out, func(a, b api.Process) int {
		return cmp.Or(cmp.Compare(b.CPUSeconds, a.CPUSeconds), cmp.Compare(a.PID, b.PID))
	})
	return out
}

// isDaemon reports whether p is init or a service, and has mostly waited. Such a process starts again
// at the next boot, and has no work to lose.
func isDaemon(p api.Process, age time.Duration) bool {
	const busyShare = 0.1
	return (p.PID == 1 || p.Name == "systemd" || p.Unit != "") && p.CPUSeconds < busyShare*age.Seconds()
}

func (cs *commands) ownerState() api.OwnerState {
	st := cs.presence.state()
	_, st.Speed = cs.balance.capacity()
	st.Guests = len(cs.host.Guests())
	st.Away = cs.home.Away("")
	return st
}
