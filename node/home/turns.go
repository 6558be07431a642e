package home

import (
	"mosix/balancer/budget"
	"mosix/homeproxy/homeend"
	"mosix/internal/wire"
	"mosix/migrator/stay"
	"mosix/node/ferry"
)

// askTurn handles an AskTurn frame.
func (a *away) askTurn(out *toHost, forced bool) {
	need := budget.ForSafety
	a.shadow().Step(func(m *homeend.Machine) {
		if forced {
			need = budget.ForCall
		} else if m.Urgency() >= homeend.Soon {
			need = budget.ForHome
		}
	})
	a.note(stay.WantTurn{Conn: out.number, Need: need})
}

// countCopy reports a frame of a copy.
func (a *away) countCopy(f wire.Frame) {
	bytes := len(f.Payload)
	a.note(stay.CopyFrame{Bytes: bytes, LinkTime: budget.LinkTime(uint64(bytes), a.h.Bandwidth()), Last: ferry.EndsCopy(f)})
}

// chargeFrame performs ChargeCopy.
func (a *away) chargeFrame(f stay.ChargeCopy) {
	e := budget.Events{In: float64(f.Bytes)}
	if f.Relaxed {
		e = budget.Events{Relaxed: float64(f.Bytes)}
	}
	if f.Last {
		e.Copies = 1
	}
	a.chargeCopy(e)
}
