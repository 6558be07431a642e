package order

import (
	"math/rand/v2"
	"slices"

	"mosix/homeproxy"
	"mosix/homeproxy/hostend"
	"mosix/internal/abi"
)

// Search draws runs. Most races need several rare steps in a row, which a run from the start seldom takes. So many
// runs repeat an earlier one up to a rare situation, and go on in another way. Equal seeds give equal searches.
type Search struct {
	random      *rand.Rand
	finds       []*find
	bySituation map[situation]*find
}

// situation is a checksum of the events in one step, and of some state after it.
type situation uint64

func (s *situation) add(n uint64) { *s = (*s ^ situation(n+1)) * 0x100000001b3 }

func (s *situation) addFlags(flags ...bool) {
	for i, set := range flags {
		if set {
			s.add(uint64(i))
		}
	}
}

// find is the shortest known way to a situation.
type find struct {
	script *Script
	steps  int
	faults []*fault
	visits int
}

// NewSearch returns a search that knows no situation.
func NewSearch(seed uint64) *Search {
	return &Search{random: rand.New(rand.NewPCG(seed, 2)), bySituation: map[situation]*find{}}
}

// Next makes one run.
func (x *Search) Next(o Observer) (*Script, *Violation) {
	const longest = 600
	r := x.random
	s := drawProgram(r)
	some, length := drawFaults(r, s), 40+r.IntN(400)
	switch kind := r.IntN(10); {
	case kind < 4:
		s, some = drawScene(r)
		length /= 2
	case kind < 8 && len(x.finds) > 0:
		f := x.rareFind()
		*s = *f.script
		s.Steps = slices.Clone(s.Steps[:max(f.steps-r.IntN(2)*r.IntN(20), 0)])
		some, length = f.faults, 10+r.IntN(120)
		if r.IntN(3) > 0 {
			some = drawFaults(r, s)
		}
	}
	return s, s.extend(o, r, some, length, func(at situation) {
		f := x.bySituation[at]
		if f == nil && len(s.Steps) < longest {
			f = &find{steps: longest}
			x.bySituation[at] = f
			x.finds = append(x.finds, f)
		}
		if f == nil {
			return
		}
		f.visits++
		if len(s.Steps) < f.steps {
			f.script, f.steps, f.faults = s, len(s.Steps), some
		}
	})
}

func (x *Search) rareFind() (best *find) {
	for range 4 {
		f := x.finds[x.random.IntN(len(x.finds))]
		if best == nil || f.visits < best.visits {
			best = f
		}
	}
	best.visits++
	return best
}

// noteEvent adds an event of a machine to the situation.
func (w *world) noteEvent(e homeproxy.Event) {
	w.situation.add(uint64(e.What[0])<<8 | uint64(len(e.What)))
	if e.What == "answer" || e.What == "result" {
		w.situation.addFlags(abi.IsRestart(e.N), e.N == -abi.ERestartBlock, e.N == -abi.EINTR, e.N > 0 && e.N < dataSize)
	}
}

// noteState adds the states in which few runs spend much time.
func (w *world) noteState() {
	if !hasHost(w) || !hasHome(w) {
		return
	}
	y := w.stay
	some := func(is func(*task) bool) bool { return slices.ContainsFunc(y.guest.tasks, is) }
	w.situation.addFlags(y.fragile, y.store.taking,
		len(y.home.m.Withheld()) > 0,
		some(func(t *task) bool { return y.host.m.State(t.tid) == hostend.Spared }),
		some(func(t *task) bool { return t.wait.until != 0 }),
		some(func(t *task) bool { return t.wait.homeward }),
		slices.ContainsFunc(y.stubs, func(s *stub) bool { return s.call != nil && !s.passed && len(s.call.moved) > 0 }))
}
