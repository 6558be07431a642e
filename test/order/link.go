package order

import (
	"slices"

	"mosix/homeproxy"
	"mosix/homeproxy/homeend"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/wire"
	"mosix/migrator/stay"
)

// link is a connection between two agents. A frame is the function that handles it. link implements homeend.Host.
type link struct {
	home        *home
	host        *host
	conn        stay.Conn
	paused      bool   // home has got PauseSignals
	lastAwaited uint64 // number of the last sigAwaited
	up, down    []func()
	cut         bool            // further frames are lost
	asked       homeend.Urgency // since the last copy
	copying     bool            // home has got the cut of a later one
}

func (y *away) listLinks() {
	y.links = slices.DeleteFunc(y.links, func(l *link) bool { return l.cut && len(l.up) == 0 || l.home != y.home })
	for _, l := range y.links {
		name := "home reads"
		if l.cut {
			name = "home reads late"
		}
		if len(l.up) > 0 {
			y.w.can(name, 0, func() { deliver(&l.up) })
		}
		if len(l.down) > 0 {
			y.w.can("host reads", 0, func() { deliver(&l.down) })
		}
	}
}

func deliver(frames *[]func()) {
	f := (*frames)[0]
	*frames = (*frames)[1:]
	f()
}

// close ends the connection, which may be nil. Home still reads so many frames.
func (l *link) close(late int) {
	if l != nil && !l.cut {
		l.cut, l.up, l.down = true, l.up[:min(late, len(l.up))], nil
	}
}

func (l *link) send(frame func()) {
	if l.home.act(); !l.cut {
		l.down = append(l.down, frame)
	}
}

func (l *link) Result(tid id.HomePID, seq id.Seq, res homeproxy.Result) {
	l.send(func() { l.host.result(tid, seq, res) })
}

func (l *link) Signal(s homeend.Signal) {
	l.checkSignal(s)
	l.send(func() {
		l.host.signal(wire.SignalBody{TID: s.TID, Info: s.Info, Number: s.Number, Directed: s.Directed})
	})
}

func (l *link) Stopped(yes bool) {
	l.send(func() {
		l.host.halted = yes
		l.host.m.Halt(yes)
	})
}

func (l *link) WantsCopy(u homeend.Urgency) {
	l.checkWish(u)
	l.send(func() { l.host.holds = true })
}

func (l *link) Lasts(tid id.HomePID, seq id.Seq, yes bool) {
	l.send(func() { l.host.m.Lasts(wire.LastsBody{TID: tid, Seq: seq, Yes: yes}) })
}

// send sends a frame home. The methods below implement hostend.Home.
func (h *host) send(frame func(*link, *homeend.Machine)) {
	if h.act(); h.link != nil && !h.link.cut {
		l := h.link
		l.up = append(l.up, func() { frame(l, l.home.m) })
	}
}

func (h *host) Call(tid id.HomePID, seq id.Seq, req homeproxy.Request, restart bool) {
	h.send(func(l *link, m *homeend.Machine) {
		if h.w.had[namesOldCopy] > 0 && l.home.hasLaterCut() && req.Copy == 0 { // home must not rely on the host
			req.Copy = l.home.Number
		}
		before := h.w.situation
		if !m.Call(l, tid, seq, req, restart) {
			broken(LawOnce, "the shadow lacks a thread")
		}
		if l != l.home.link && h.w.situation != before {
			broken(LawOnce, "home heeds a request of an earlier connection")
		}
	})
}

func (h *host) Cancel(tid id.HomePID, seq id.Seq) {
	h.checkLasts(tid)
	h.send(func(l *link, m *homeend.Machine) {
		if !l.home.deaf {
			m.Cancel(tid, seq)
		}
		l.home.deaf = false
	})
}

func (h *host) AskLasts(tid id.HomePID, seq id.Seq) {
	h.send(func(_ *link, m *homeend.Machine) { m.AskLasts(tid, seq) })
}

// Delivered arrives right behind the earlier frames, and needs no step. The fault confirms sends late confirmations.
func (h *host) Delivered(number uint64) {
	l := h.link
	switch {
	case l == nil || l.cut:
	case len(l.up) == 0:
		l.home.m.Heard(number)
	default:
		last := l.up[len(l.up)-1]
		l.up[len(l.up)-1] = func() {
			last()
			l.home.m.Heard(number)
		}
	}
}

func (h *host) PauseSignals(yes bool) {
	h.pauses = yes
	if h.runs("copy") {
		broken(LawNeedless, "a copy waits for a pause of the signals")
	}
	h.send(func(l *link, m *homeend.Machine) {
		l.paused = yes
		m.PauseSignals(l, yes)
		if l.home.link != nil && l != l.home.link && m.Forwards() == l.home.link.paused {
			broken(LawSignals, "home heeds a pause of an earlier connection")
		}
		l.send(h.m.PauseAnswered)
	})
}

func (h *host) Masks(masks map[id.HomePID]uint64) {
	h.masks = len(masks)
	for tid, mask := range masks {
		if mask&^maskOf(tid) != 0 {
			broken(LawSignals, "home gets a mask that the program has not set")
		}
	}
}

// WantCopy checks that a call needs no second copy if only a blocked signal has come.
func (h *host) WantCopy() {
	h.woken = true
	if !h.protected || h.w.hadOnly(copies) && h.w.callsOnly("ask", "sleep", "load", "swap", "input") {
		broken(LawNeedless, "a call without an effect waits for a copy")
	}
	if h.asked = true; h.stands && len(h.y.stubs) == 1 && h.w.hadOnly(signalsAwaited) && h.w.opOf(h.p.tasks[0]).nr != abi.SysRtSigtimedwait && h.w.opOf(h.p.tasks[0]).nr != abi.SysMmap {
		broken(LawBegins, "a blocked signal keeps it from beginning")
	}
}

func (h *host) WantHome(why string) {
	if h.asksHome || h.w.hadOnly() && !h.w.calls("fork", "view", "tell") && (len(h.y.stubs) == 1 || !h.w.calls("killgroup", "receive", "poke", "prod")) {
		broken(LawNeedless, "the guest goes home for "+why)
	}
	h.asksHome = true
	if h.wantsHome = true; h.w.trace != nil {
		*h.w.trace = append(*h.w.trace, "    host wants home: "+why)
	}
}
