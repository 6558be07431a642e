package home

import (
	"sync"
	"time"

	"mosix/balancer/budget"
	"mosix/homeproxy/homeend"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/wire"
	"mosix/node/ferry"
)

// copyTurns tells hosts when the large copies of this home's guests may begin.
type copyTurns struct {
	mu     sync.Mutex
	budget budget.Copies
	askers map[id.Process]*toHost
	timer  *time.Timer // runs while requests wait
}

// turnLook is how often the budget is asked while requests wait.
const turnLook = 25 * time.Millisecond

func uptime() time.Duration { return time.Duration(kern.Now(kern.ClockBoottime)) }

// askTurn handles an AskTurn frame.
func (a *away) askTurn(out *toHost, forced bool) {
	need := budget.ForSafety
	a.shadow().Step(func(m *homeend.Machine) {
		if forced {
			need = budget.ForCall
		} else if m.Urgency() >= homeend.Soon {
			need = budget.ForReader
		} else if m.Urgency() == homeend.Later {
			need = budget.ForFile
		}
	})
	t := &a.h.turns
	t.mu.Lock()
	defer t.mu.Unlock()
	t.askers[a.r.id] = out
	t.budget.Ask(a.r.id, need, uptime())
	t.grantLocked()
}

// countCopy enters a frame of a copy into the budget.
func (a *away) countCopy(f wire.Frame) {
	bytes := len(f.Payload)
	e := budget.Events{In: float64(bytes)}
	if a.h.turns.carried(a.r.id, budget.LinkTime(uint64(bytes), a.h.Bandwidth())) {
		e = budget.Events{Relaxed: float64(bytes)}
	}
	if ferry.EndsCopy(f) {
		e.Copies = 1
		a.h.turns.end(a.r.id)
	}
	a.chargeCopy(e)
}

// carried is budget.Copies.Carried.
func (t *copyTurns) carried(guest id.Process, size time.Duration) (relaxed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.budget.Carried(guest, size, uptime())
}

// end follows each copy of a guest, and the end of its connection.
func (t *copyTurns) end(guest id.Process) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.askers, guest)
	t.budget.End(guest)
	t.grantLocked()
}

// countEvictions changes budget.Copies.Evictions.
func (t *copyTurns) countEvictions(more int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.budget.Evictions += more
}

func (t *copyTurns) grantLocked() {
	if guest, ok := t.budget.Grant(uptime()); ok {
		t.askers[guest].queue(wire.Turn, nil)
		t.askers[guest].FlushLater()
	}
	if t.budget.Waiting() == 0 || t.timer != nil {
		return
	}
	t.timer = time.AfterFunc(turnLook, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.timer = nil
		t.grantLocked()
	})
}
