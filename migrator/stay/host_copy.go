package stay

import "time"

// protection says whether home keeps a copy. Within a stay it only moves down this list.
type protection uint8

const (
	protectionUnknown protection = iota
	protectionOn
	protectionEnded
)

// askAgain is the time after which a request for a turn is repeated. Home then sees whether the
// copy has become more urgent.
const askAgain = time.Second

// turn is a guest's request for a turn.
type turn struct {
	asked     Time // 0: there is none
	callSince Time // since when a call waits for it, or 0
	granted   bool
}

// Protection repeats what home says about its copy.
type Protection struct{ On bool }

func (e Protection) atHost(g *guest) error {
	switch {
	case g.phase == Gone:
	case e.On && g.protection == protectionUnknown:
		g.protection = protectionOn
		g.do(StartCopies{})
	case !e.On && g.protection == protectionOn:
		g.protection = protectionEnded
		g.cancelCopy("home no longer keeps a copy")
		g.do(StopCopies{})
	}
	return nil
}

// CopyDue asks whether a copy may begin. If so, CopyEnded must follow. If not, the driver asks again later.
type CopyDue struct {
	Presses bool // it must not wait at all
	ForCall bool // a call of the guest waits for it
	Output  bool // output waits for it at home
	Large   bool // it needs a turn from home
}

func (e CopyDue) atHost(g *guest) error {
	able := g.phase == Running && g.protection == protectionOn && g.connection == connected
	if !able || g.mayExtend(lastMoment) != nil || !g.takeTurn(e) {
		return ErrNotNow
	}
	g.change(Copying)
	if g.turn.callSince != 0 {
		g.do(CountWait{g.m.now - g.turn.callSince})
	}
	g.turn = turn{}
	return nil
}

// takeTurn reports whether the link has room for the copy. Otherwise it may ask home for a turn.
func (g *guest) takeTurn(e CopyDue) bool {
	t, now := &g.turn, g.m.now
	if t.granted || e.Presses || e.ForCall && !e.Large {
		return true
	}
	if !e.ForCall {
		t.callSince = 0 // a signal has ended that call
	} else if t.callSince == 0 {
		t.callSince = now
		t.asked = 0 // home must learn of the call at once
	}
	if t.asked != 0 && now < t.asked+askAgain {
		return false
	}
	if e.Large {
		t.asked = now
		g.do(AskTurn{e.ForCall})
		return false
	}
	t.asked = 0
	if e.Output {
		return true
	}
	// Copies for which nothing waits travel to a home one at a time. Each needs a buffer of its size. And many streams
	// on one link lose so many packets that some stall, which home takes for an outage.
	if g.m.copying[g.process.Home] != 0 {
		return false
	}
	g.m.copying[g.process.Home] = g.id
	return true
}

// TurnGranted says that home has sent Turn.
type TurnGranted struct{}

func (TurnGranted) atHost(g *guest) error {
	if g.phase == Running {
		g.turn.granted = true
		g.do(WakeCopier{})
	}
	return nil
}

// CopyEnded says that the copy no longer uses the guest, whether home has taken it or not.
type CopyEnded struct{}

func (CopyEnded) atHost(g *guest) error {
	if g.m.copying[g.process.Home] == g.id {
		delete(g.m.copying, g.process.Home)
	}
	if g.phase != Gone {
		g.change(Running)
	}
	return nil
}

func (g *guest) cancelCopy(why string) {
	if g.phase == Copying {
		g.do(CancelCopy{why})
	}
}
