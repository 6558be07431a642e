package home

import (
	"context"
	"slices"
	"time"

	"mosix/gossip/peer"
	"mosix/homeproxy/homeend"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/procfs"
	"mosix/internal/region"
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
		e.Need = a.needOfTakeover()
	}
	for _, s := range a.urgentSignals() {
		e.Need.Urgent = true
		if e.Fatal == 0 && sh.Kills(s.Info.Signo()) {
			e.Fatal = s.Info.Signo()
		}
	}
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

// urgentSignals returns the urgent signals that the host has not confirmed, or that wait for a connection.
func (a *away) urgentSignals() (all []region.Signal) {
	all = a.shadow().Signals(func(m *homeend.Machine) []homeend.Signal { return m.Heard(0) })
	return slices.DeleteFunc(append(all, a.region.PeekSignals()...), func(s region.Signal) bool { return !isUrgent(&s.Info) })
}
