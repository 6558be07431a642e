package stay

import (
	"time"

	"mosix/balancer/budget"
)

// copyState says whether home can take over. Within a stay it only moves down this list, and copyNone never changes.
type copyState uint8

const (
	copyNone     copyState = iota
	copyValid              // each new copy replaces the last one as a whole
	copyLost               // invalid; DropCopy waits for the end of the move
	copyDropping           // the driver performs DropCopy
	copyDropped
)

func (p *process) isProtected() bool { return p.copy == copyValid }

func (p *process) takesCopies() bool { return p.isProtected() && p.phase == Away }

// CopyArrives says that the first frame of a copy is here. If it is refused, the driver drops that copy.
// It also drops an incomplete copy when a homecoming or a takeover begins.
type CopyArrives struct{ Conn Conn }

func (e CopyArrives) atHome(p *process) error {
	if e.Conn != p.link.serving || !p.takesCopies() {
		return ErrNotNow
	}
	return nil
}

// CopyLost says that an error has made the copy invalid. Why is a sentence.
type CopyLost struct{ Why string }

func (e CopyLost) atHome(p *process) error {
	if p.isProtected() {
		p.copy = copyLost
		p.whyNone = e.Why
		p.takeover.why = "" // only a homecoming can save it now
	}
	return nil
}

// WriteFailed says that a new copy could not be written into the shadow. It counts as CopyLost. It is
// refused if the end of the shadow explains it; ShadowEnded then follows.
type WriteFailed struct {
	Why    string
	Shadow Life
}

func (e WriteFailed) atHome(p *process) error {
	if e.Shadow != Alive {
		return ErrKilled
	}
	return CopyLost{e.Why}.atHome(p)
}

func (p *process) dropCopyIfDue() {
	if p.copy == copyLost && p.isOpen() {
		p.copy = copyDropping
		p.do(DropCopy{})
	}
}

// CopyDropped follows DropCopy.
type CopyDropped struct{ Shadow Life }

func (e CopyDropped) atHome(p *process) error {
	p.copy = copyDropped
	if e.Shadow == Alive {
		p.do(CallHome{p.whyNone})
	}
	if p.link.serving != 0 {
		p.do(SendUnprotect{p.link.serving})
	}
	if p.memory.when != onConnect {
		p.do(AwaitIdle{})
	}
	p.examineIfInDoubt()
	return nil
}

// turnLook is how often the budget is asked while requests for turns wait.
const turnLook = 25 * time.Millisecond

// WantTurn says that the host asks for a turn. The request ends with its connection.
type WantTurn struct {
	Conn Conn
	Need budget.Need
}

func (e WantTurn) atHome(p *process) error {
	if e.Conn != p.link.serving {
		return ErrStale
	}
	p.m.turns.Ask(p.id, e.Need, p.m.now)
	p.m.grantTurn()
	return nil
}

// CopyFrame says that a frame of a copy has used the link, with or without a turn.
type CopyFrame struct {
	Bytes    int
	LinkTime time.Duration
	Last     bool
}

func (e CopyFrame) atHome(p *process) error {
	relaxed := p.m.turns.Carried(p.id, e.LinkTime, p.m.now)
	p.do(ChargeCopy{e, relaxed})
	if e.Last {
		p.endTurn()
	}
	return nil
}

// YoungLeaves says that the balancer sends a process away at its start. Copies that can wait do so for a while.
type YoungLeaves struct{}

func (YoungLeaves) atHome(p *process) error {
	p.m.turns.Young(p.m.now)
	return nil
}

// TurnTick follows WakeTurns. Neither names a process.
type TurnTick struct{}

func (TurnTick) atHome(p *process) error {
	p.m.turnAlarm = false
	p.m.grantTurn()
	return nil
}

func (p *process) endTurn() {
	p.m.turns.End(p.id)
	p.m.grantTurn()
}

func (m *Home) grantTurn() {
	if next, ok := m.turns.Grant(m.now); ok {
		p := m.processes[next]
		p.do(SendTurn{p.link.serving})
	}
	if m.turns.Waiting() > 0 && !m.turnAlarm {
		m.turnAlarm = true
		m.actions = append(m.actions, HomeAction{Task: WakeTurns{m.now + turnLook}})
	}
}
