package home

import (
	"context"
	"slices"
	"time"

	"mosix/gossip/peer"
	"mosix/homeproxy/homeend"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/procfs"
	"mosix/migrator/stay"
)

// This file finds the facts that the machine needs when a host does not answer.

// examine performs Examine.
func (a *away) examine() {
	h, sh := a.h, a.shadow()
	if sh.HasEnded() {
		a.noteEnded()
		return
	}
	e := stay.Examined{HostAlive: h.Member(a.where) == peer.Alive, RoundTrip: h.LinkTo(a.where).RoundTrip}
	if a.checkCopy() {
		e.Freezer = sh.IsFrozen()
		e.CopiedAt = a.copies.takenAt()
		e.Locks = uptime()-a.view().Heard >= stay.SilentWhenDead && a.hasLocks() // no earlier decision needs the search
		e.Need = stay.Need{Bytes: a.bytesOfTakeover(), Free: h.Room()}
	}
	e.Need.Urgent, e.Need.Fatal = a.urgency()
	h.noteSleep()
	a.note(e)
}

// noteSleep reports that this agent did not run since its last call, which WatchHosts makes each second. The machine
// may have been suspended, or have swapped.
func (h *Home) noteSleep() {
	h.mu.Lock()
	defer h.mu.Unlock()
	gap := uptime() - h.awake
	h.awake += gap
	if gap > hostsEvery*5/2 {
		_ = h.stepLocked(id.Process{}, stay.Woke{After: gap}) // it is never refused
	}
}

func (a *away) hasLocks() bool {
	pid := int(a.r.id.PID)
	fds, _ := procfs.Default.FDNumbers(pid) // empty if the process has ended
	return slices.ContainsFunc(fds, func(fd int) bool {
		info, err := procfs.Default.FDInfo(pid, fd)
		return err == nil && len(info.Locks) > 0
	})
}

// inquire performs Inquire.
func (a *away) inquire() {
	ctx, cancel := context.WithTimeout(a.h.Context, 3*time.Second)
	defer cancel()
	has, err := a.h.HasGuest(ctx, a.where, a.r.id)
	if err != nil {
		a.h.Log.Debug("a host does not answer whether it still has a guest", "process", a.r.id, "host", a.where, "err", err)
	} else if !has {
		a.h.Log.Warn("a host says that it does not have the guest of a process", "process", a.r.id, "host", a.where)
	}
	a.note(stay.Inquired{Answered: err == nil, HasGuest: has})
}

// isUrgent reports whether a user may have sent the signal to end the process.
func isUrgent(si *abi.Siginfo) bool { return abi.AsksToEnd(si.Signo()) }

// urgency returns Need.Urgent and Need.Fatal.
func (a *away) urgency() (urgent bool, fatal int) {
	sh := a.shadow()
	var signals []abi.Siginfo
	for _, s := range append(sh.Signals((*homeend.Machine).Unhandled), a.region.PeekSignals()...) {
		signals = append(signals, s.Info)
	}
	pending, blocked := a.copies.signals()
	for _, si := range append(signals, pending...) {
		if !isUrgent(&si) {
			continue
		}
		urgent = true
		if fatal == 0 && blocked&abi.SigBit(si.Signo()) == 0 && sh.Kills(si.Signo()) {
			fatal = si.Signo()
		}
	}
	return urgent, fatal
}

// signals returns the signals that the copy would get at once, and the mask of those that all its threads block.
func (k *copies) signals() (pending []abi.Siginfo, blocked uint64) {
	if !k.isIntact() {
		return nil, 0
	}
	_, c := k.store.Current()
	f, err := image.Decode(c.Image)
	if err != nil || len(f.Members) == 0 { // the takeover reports that
		return nil, 0
	}
	blocked = ^uint64(0)
	pending = f.Members[0].Pending
	for _, t := range f.Members[0].Threads {
		blocked &= t.Mask
		pending = append(pending, t.Pending...)
	}
	return slices.DeleteFunc(pending, func(si abi.Siginfo) bool { return blocked&abi.SigBit(si.Signo()) != 0 }), blocked
}
