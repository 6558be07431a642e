package order

import (
	"errors"
	"slices"

	"mosix/homeproxy"
	"mosix/homeproxy/homeend"
	"mosix/homeproxy/ledger"
	"mosix/internal/abi"
	"mosix/internal/wire"
	"mosix/migrator/stay"
)

// store has the copy.
type store struct {
	homeend.Copy
	snapshot *snapshot // nil: there is none
	journal  []ledger.Entry
	end      int64

	begun, taking, full bool
}

func (s *store) IsValid() bool { return s.snapshot != nil }
func (s *store) End() int64    { return s.end }

// home is home's agent. It implements homeend.Process and homeend.Store.
type home struct {
	agent
	*things
	*store
	account
	traced  bool
	freeing bool
	y       *away
	m       *homeend.Machine
	stay    *stay.Home
	link    *link
	has     [mostThreads + 1]bool
	cut     *homeend.Copy // of the copy that is arriving

	journalFailed bool // home must take over
	examines      bool // Examine is due
	brokenOff     bool // the homecoming under way fails

	stuck, deaf, refuses bool // faults of the next Interrupt, Cancel and call
	folded               bool // the next copy is a patch whose series has ended
}

func (y *away) startHome() {
	h := &home{things: &y.w.things, store: &y.store, y: y}
	h.agent = agent{w: y.w, died: func() {
		h.link.close(0)
		y.home = nil
		y.w.unprotectedDeath = y.w.unprotectedDeath || !y.store.IsValid()
	}}
	y.home = h
	h.stay = stay.NewHome(processID.Home, leases)
	h.step(stay.Adopt{Park: stay.Park{Host: hostNode, Protected: h.IsValid()}, State: y.state, LeaseEnd: stillTime + leases.Short, Taking: h.taking})
	h.open()
}

func (h *home) open() {
	h.account = account{}
	h.freeing = false
	h.m, h.has, h.timers = homeend.New(h, leader, h.w.recorder("home")), [mostThreads + 1]bool{}, nil
	for _, s := range h.y.stubs {
		if s.passed && !s.slot.Busy { // it has only returned to its loop
			s.call = nil
		}
		if !s.exited {
			h.add(s, false)
		}
	}
	if h.begun {
		h.m.Protect(h, h.Copy, h.journal)
	}
}

func (h *home) add(s *stub, born bool) {
	h.has[s.tid] = true
	h.m.Add(s.tid, s, born)
}

func (h *home) list() {
	w, y := h.w, h.y
	if y.rung {
		w.can("home looks", 0, func() {
			y.rung = false
			h.m.Rung()
		})
	}
	if y.stirred {
		w.can("home sees the stop", 0, func() {
			y.stirred = false
			h.m.Stirred()
		})
	}
	if h.link != nil && h.link.cut {
		w.can("home sees the cut", 0, func() { h.step(stay.Disconnected{Conn: h.link.conn}) })
	}
	if h.examines && h.isGivingUp() || y.hostOff && !h.isGivingUp() {
		w.can("home takes over", 0, h.examine)
	}
	if h.journalFailed {
		w.can("home doubts its journal", 0, func() {
			h.journalFailed = false
			h.step(stay.WantTakeover{Why: "its journal is full"})
		})
	}
	h.listRoutines()
}

func (h *home) takeOver(wait waiter) {
	y := h.y
	if !h.IsValid() {
		h.w.ended = true // the process has lost its copy and its host
		return
	}
	if _, exits := h.m.Exit(); exits {
		h.die(wait)
		return
	}
	if err := h.m.Take(); err != nil {
		broken(LawEnds, err.Error())
	}
	h.m.Connect(&link{home: h, cut: true}, 0) // a late one
	if h.m.Forwards() {
		broken(LawOneInstance, "home serves a host")
	}
	wait(h.m.IsSettled)
	h.trace()
	t := h.m.Settle()
	h.checkSettled(t)
	if wait(always); !h.IsValid() {
		h.w.ended = true
		return
	}
	var taken []homeend.Signal
	for _, s := range y.stubs { // as thaw.Hold does for a thread that waits for room in the ring
		for list := s.records(); list != nil; list = s.records() {
			for len(y.ring) > 0 {
				taken = append(taken, h.m.Keep(y.ring[0]))
				h.Pop()
			}
			s.record(list)
		}
	}
	for _, s := range t.Steps {
		h.act()
		h.make(&sysCall{Request: homeproxy.Request{Nr: uint32(s.Nr), Args: [6]uint64{s.Args[0], s.Args[1]}, In: []homeproxy.Blob{{Data: s.Data}}}}, nil)
	}
	s := h.snapshot.clone()
	if err := t.Resume(&s.Process, &s.memory); err != nil {
		broken(LawFinal, err.Error())
	}
	h.act()
	h.w.asleep = false
	h.step(stay.Rebuilt{})
	y.arrive(s, taken)
}

// guestDied handles the frame that reports the end of the guest.
func (h *home) guestDied(status int) {
	byItself := status != killed && status != abi.SIGTRAP
	survives := h.m.Protects() // a crash comes again at home
	ends := h.m.Died(status)
	if ends == survives && !h.taking {
		broken(LawNeedless, "home mistakes the end of a guest")
	}
	if !ends {
		h.step(stay.WantTakeover{Why: "its guest was killed"})
	} else if !byItself {
		h.w.ended = true // it had no copy
	} else {
		h.spawn("end", h.die)
	}
}

func (h *home) die(wait waiter) {
	wait(func() bool { return !h.m.IsTraced() })
	h.y.exit()
}

// receiveCut handles the Cut frame of a copy.
func (h *home) receiveCut(l *link, b wire.CutBody) {
	h.cut = nil
	if !h.view().TakesCopies || !h.m.Protects() {
		return
	}
	if c, err := h.m.Cut(l, b.Number, b.Heard, b.Lasting); err == nil {
		h.checkCut(c)
		h.cut = &c
		l.copying = true
	} else if !errors.Is(err, homeend.ErrStale) {
		if h.w.hadOnly(copies) {
			broken(LawNeedless, err.Error())
		}
		h.step(stay.WantTakeover{Why: err.Error()})
	}
}

// receiveFinal handles the last frame of a copy, and reports whether home takes the copy.
func (h *home) receiveFinal(number uint64, s *snapshot) bool {
	if h.folded {
		h.folded = false
		return false
	}
	return h.cut != nil && h.cut.Number == number && h.commit(*h.cut, s)
}

func (h *home) commit(c homeend.Copy, s *snapshot) bool {
	if h.act(); !h.IsValid() {
		return false
	}
	s.becomesFinal()
	if h.link != nil {
		h.link.asked, h.link.copying = 0, false
	}
	h.Copy, h.snapshot, h.cut = c, s, nil
	return h.m.Commit(c) == nil
}

func (h *home) IsStopped() bool  { return h.w.stopped }
func (h *home) IsOutdated() bool { return h.y.outdated }

func (h *home) Oldest() (s homeend.Signal, full, ok bool) {
	if len(h.y.ring) == 0 {
		return homeend.Signal{Ticket: h.y.popped}, false, false
	}
	return h.y.ring[0], len(h.y.ring) >= ringSize, true
}

func (h *home) Pop() {
	h.act()
	h.checkPop()
	h.y.ring, h.y.popped = h.y.ring[1:], h.y.popped+1
}

func (h *home) Append(e ledger.Entry) error {
	if h.act(); h.store.full {
		h.store.full = false
		return errors.New("no space left")
	}
	h.noteEntry(e)
	h.journal, h.store.end = append(h.journal, e), h.store.end+1
	return nil
}

func (h *home) Trim(before int64) error {
	h.act()
	h.journal = slices.DeleteFunc(slices.Clone(h.journal), func(e ledger.Entry) bool { return e.At < before })
	return nil
}

func (h *home) Failed(error) { h.journalFailed = true }

func (h *home) GiveUp() {
	if h.w.had[copyGivenUp] == 0 {
		broken(LawNeedless, "home gives its copy up")
	}
	h.act()
	if h.w.had[hostDies]+h.w.had[homeDies] > 0 { // the takeover after that death may not come now
		h.w.unprotectedDeath, h.y.final.wrong = true, nil
	}
	h.snapshot = nil
	h.step(stay.CopyLost{Why: "It is given up."})
	if h.y.host != nil {
		h.y.host.told = false // a host repeats the end of its guest
	}
}

func (h *home) Take() error {
	h.act()
	h.taking = true
	return nil
}

func (h *home) trace() {
	if h.traced {
		broken(LawInterrupts, "the shadow has two tracers")
	}
	h.traced = true
}

// hasLaterCut reports whether a copy has begun after the complete one.
func (s *store) hasLaterCut() bool {
	return slices.ContainsFunc(s.journal, func(e ledger.Entry) bool { return e.Kind == ledger.Cut && e.At > s.Cut })
}
