package home

import (
	"slices"
	"time"

	"mosix/homeproxy/homeend"
	"mosix/internal/abi"
	"mosix/internal/region"
)

// This file lets Ctrl-C and kill act while a host is silent.

// isUrgent reports whether a user may have sent the signal to end the process.
func isUrgent(si *abi.Siginfo) bool { return abi.AsksToEnd(si.Signo()) }

// awaitAnswer notes that an urgent signal was sent at the time sent, unless the host has been heard since.
func (a *away) awaitAnswer(sent time.Time) {
	a.urged.Store(true)
	a.mu.Lock()
	if a.asked.IsZero() && !a.heard.After(sent) {
		a.asked = sent
	}
	a.wakeLocked()
	a.mu.Unlock()
}

// urgentSignals returns the urgent signals that the host has not confirmed, or that wait for a connection.
func (a *away) urgentSignals() (all []region.Signal) {
	all = a.shadow().Signals(func(m *homeend.Machine) []homeend.Signal { return m.Heard(0) })
	return slices.DeleteFunc(append(all, a.region.PeekSignals()...), func(s region.Signal) bool { return !isUrgent(&s.Info) })
}

// heedSignals treats urgent signals that wait for a connection as sent. It ends an unprotected process
// whose host is silent, if the default action of such a signal would end it there. busy is as for beginTrip.
func (a *away) heedSignals() (busy <-chan struct{}) {
	a.mu.Lock()
	waits := a.homing == nil && (a.conn == nil || !a.asked.IsZero())
	a.mu.Unlock()
	if !waits {
		return nil
	}
	for _, s := range a.urgentSignals() {
		a.mu.Lock()
		if a.asked.IsZero() {
			a.asked = time.Now()
		}
		a.mu.Unlock()
		if o := a.outage(); o != nil && a.shadow().Kills(s.Info.Signo()) {
			if busy = a.h.beginTrip(a.r); busy == nil {
				a.die(s.Info.Signo())
				a.h.endTrip(a.r)
			}
			break
		}
	}
	return busy
}
