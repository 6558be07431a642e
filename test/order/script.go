package order

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"mosix/internal/abi"
)

// Script is a program and the first steps of its run. Steps that cannot happen are left out. After the last one,
// the run goes on without faults.
type Script struct {
	Protect bool
	Threads [mostThreads][]string // the names of their calls
	Steps   []string
}

func (s *Script) String() string {
	text := fmt.Sprintln("protect:", s.Protect)
	for i, calls := range s.Threads {
		if len(calls) > 0 {
			text += fmt.Sprintf("thread%d: %s\n", i+1, strings.Join(calls, " "))
		}
	}
	for steps := range slices.Chunk(s.Steps, 8) {
		text += "steps: " + strings.Join(steps, ", ") + "\n"
	}
	return text
}

// Parse reads the output of Script.String. Lines that begin with # are comments.
func Parse(text string) (*Script, error) {
	s := &Script{}
	for line := range strings.Lines(text) {
		switch key, value, _ := strings.Cut(strings.TrimSpace(line), ": "); {
		case key == "" || key[0] == '#':
		case key == "protect":
			s.Protect = value == "true"
		case key == "steps":
			s.Steps = append(s.Steps, strings.Split(value, ", ")...)
		case slices.Contains([]string{"thread1", "thread2", "thread3"}, key) && !slices.ContainsFunc(strings.Fields(value), func(name string) bool { return ops[name] == op{} }):
			s.Threads[key[6]-'1'] = strings.Fields(value)
		default:
			return nil, fmt.Errorf("unknown key or call in the line %q", line)
		}
	}
	return s, nil
}

// Observer gets more of a run than its verdict. Its fields may be nil.
type Observer struct {
	Trace *[]string
	Seen  map[Change]bool
}

// run runs s, whose first steps are taken by begin.
func (s *Script) run(o Observer, begin func(*world)) (v *Violation) {
	w := &world{script: s, had: map[string]int{}, trace: o.Trace, seen: o.Seen}
	w.native = &process{w: w, tasks: []*task{{tid: leader, regs: abi.Regs{OrigRAX: abi.NoCall}}}}
	defer func() {
		if w.stay != nil {
			w.stay.end()
		}
		w.endVisit()
		switch x := recover().(type) {
		case nil:
		case *Violation:
			v = x
		default:
			if v = (&Violation{LawEnds, fmt.Sprint("panic: ", x)}); o.Trace != nil {
				panic(x)
			}
		}
	}()
	begin(w)
	w.finish()
	return nil
}

// listAll lists the fair steps, and those of time, the peers and the balancer.
func (w *world) listAll() (fair int) {
	w.listFair()
	if w.native != nil && w.native.mayLeave() {
		w.can("leave", 0, w.leave)
	}
	if w.visit != nil && w.native.pages != w.visit.sent {
		w.can("round", 0, w.visit.round)
	}
	fair = len(w.steps)
	fire := w.nextTimer()
	if fire != nil {
		w.can("time", 0, fire)
	}
	for tid := leader; tid <= mostThreads; tid++ {
		if !w.things.ready[tid] && len(w.script.Threads[tid-1]) > 0 {
			w.can("peer", tid, func() { w.things.ready[tid] = true })
		}
	}
	return fair
}

func (f *fault) step(w *world, n int) step {
	s := step{name: f.name, do: func() {
		w.had[f.name]++
		f.do(w, n)
	}}
	if f.most > 1 {
		s.n = n
	}
	return s
}

// Run runs s, and returns the first broken law, or nil.
func (s *Script) Run(o Observer) *Violation { return s.run(o, s.replay) }

func (s *Script) replay(w *world) {
	for _, text := range s.Steps {
		if w.ended {
			return
		}
		name, n := text, 0
		if last := len(text) - 1; last > 1 && text[last-1] == ' ' {
			name, n = text[:last-1], int(text[last]-'0')
		}
		w.listAll()
		i := slices.IndexFunc(w.steps, func(x step) bool { return x.n == n && x.name == name })
		if i >= 0 {
			w.take(w.steps[i])
			continue
		}
		f := faultNamed(name)
		if f != nil && n <= f.most && f.can(w) {
			w.take(f.step(w, max(n, 1)))
		}
	}
}

func faultNamed(name string) *fault {
	for i := range faults {
		if faults[i].name == name {
			return &faults[i]
		}
	}
	return nil
}

var ordinaryOps = slices.DeleteFunc(slices.Sorted(maps.Keys(ops)), func(name string) bool {
	return slices.Contains([]uint64{abi.SysClone, abi.SysExit, abi.SysExitGroup, abi.SysTkill}, ops[name].nr)
})

// companions has the calls without which another one shows little.
var companions = map[string][]string{"open": {"close"}, "close": {"log", "open"}, "other": {"log", "other"}, "redirect": {"alias", "restore"}, "drain": {"wake"}, "events": {"wake"},
	"replace": {"close"}, "load": {"log"}, "poke": {"send"}, "overruns": {"ask"}, "disarm": {"swap"}, "truncate": {"log"}}

// drawProgram draws a program from a few kinds of calls.
func drawProgram(r *rand.Rand) *Script {
	s, kinds := &Script{Protect: r.IntN(4) > 0}, []string{}
	for range 1 + r.IntN(4) {
		name := pick(r, ordinaryOps)
		if r.IntN(4) == 0 {
			name = pick(r, []string{"send", "receive", "log", "pipe"})
		}
		kinds = append(append(kinds, name), companions[name]...)
	}
	for i := range max(1, r.IntN(mostThreads+1)) {
		for range 1 + r.IntN(9) {
			s.Threads[i] = append(s.Threads[i], kinds[r.IntN(len(kinds))])
		}
		if i > 0 {
			s.Threads[0] = slices.Insert(s.Threads[0], r.IntN(2), fmt.Sprint("thread", i+1))
		}
	}
	if r.IntN(4) == 0 {
		s.Threads[0] = append(s.Threads[0], []string{"quit", "abort"}[r.IntN(2)])
	}
	return s
}

// drawScene draws one kind of call, and one group of faults. Several laws apply only to such plain runs.
func drawScene(r *rand.Rand) (s *Script, some []*fault) {
	name := pick(r, ordinaryOps)
	if r.IntN(4) > 0 {
		name = pick(r, concerned)
	}
	s = &Script{Protect: r.IntN(8) > 0}
	kinds := append([]string{name}, companions[name]...)
	for range 1 + r.IntN(6) {
		s.Threads[0] = append(s.Threads[0], pick(r, kinds))
	}
	if r.IntN(4) == 0 {
		s.Threads[0] = slices.Insert(s.Threads[0], 0, "thread2")
		s.Threads[1] = slices.Repeat([]string{pick(r, []string{name, "log", "poke", "prod"})}, 1+r.IntN(4))
	}
	groups := concerns[name]
	if groups == nil || r.IntN(4) == 0 {
		groups = [][]string{{signalsProcess}, {signalsProcess, copies}, {stops, copies}, {stops, copies, continues}, {signalsTimer}}
	}
	for _, name := range pick(r, groups) {
		some = append(some, faultNamed(name))
	}
	return s, some
}

// concerned lists each ordinary call once for each of its concerns.
var concerned = func() (names []string) {
	for _, name := range ordinaryOps {
		names = append(names, slices.Repeat([]string{name}, len(concerns[name]))...)
	}
	return names
}()

// concerns has, for a call, the groups of faults that are most likely to harm it.
var concerns = map[string][][]string{
	"pipe":     {{"reader leaves"}, {"reader leaves", "link is cut", signalsProcess}, {hostSilent}, {terminates}},
	"sigwait":  {{signalsAwaited}, {signalsAwaited, confirms}, {"awaited timer"}},
	"sigtimed": {{signalsAwaited}, {ticks, copies}},
	"timed":    {{ticks, signalsAwaited}},
	"semop":    {{signalsAwaited}, {signalsAwaited, "semaphore is removed"}},
	"log": {{skipsSerial}, {stops, hostSilent}, {stops, "recall"},
		{homeDies, "link is cut"}, {"shadow frees memory"}, {hostSilent}},
	"input":    {{inputChanges}, {inputChanges, "copy is torn"}},
	"overruns": {{signalsTimer}},
	"nap":      {{copies}, {copies, hostDies}},
	"sleep":    {{"shadow frees memory"}, {copies}},
	"remap":    {{copies}, {"copy is torn"}, {hostSilent}, {stopsParked}},
	"open":     {{homeDies}, {hostSilent}, {"guest is killed"}},
	"replace":  {{homeDies}},
	"truncate": {{copies}},
	"close":    {{hostSilent}},
	"send":     {{"recall"}, {"recall", "move fails"}, {copies, "copy is torn", signalsAwaited}, {signalsProcess}, {copies, "host repeats", "link is cut"}},
	"receive":  {{"recall"}, {"recall", "move fails"}, {namesOldCopy, "copy is torn"}, {"core signal", copies}},
	"fork":     {{visitFails}},
	"thread2":  {{signalsSecond}, {"link is cut"}, {"shadow frees memory"}},
}

// drawFaults draws a few kinds of faults. It prefers signals, deaths, and those that concern the leader's calls.
func drawFaults(r *rand.Rand, s *Script) (some []*fault) {
	for more := true; more; more = r.IntN(4) > 0 {
		names := []string{pick(r, faults).name}
		groups := concerns[pick(r, s.Threads[0])]
		switch n := r.IntN(9); {
		case n < 3:
			names[0] = []string{signalsProcess, homeDies, hostDies}[n]
		case n < 5 && groups != nil:
			names = pick(r, groups)
		}
		for _, name := range names {
			some = append(some, faultNamed(name))
		}
	}
	return some
}

func pick[T fault | string | []string](r *rand.Rand, list []T) T { return list[r.IntN(len(list))] }

// extend runs s, and draws up to length further steps. At any time one kind of step is delayed. met follows each
// new step in which a machine has an event.
func (s *Script) extend(o Observer, r *rand.Rand, some []*fault, length int, met func(situation)) *Violation {
	most := []int{1, 2, 12}[r.IntN(3)]
	return s.run(o, func(w *world) {
		s.replay(w)
		if len(s.Steps) > 0 {
			most += 2
		}
		var slow step
		for left, rare := length, 4<<r.IntN(5); left > 0 && !w.ended; left-- {
			fair := w.listAll()
			if f := some[r.IntN(len(some))]; r.IntN(rare) == 0 && f.can(w) && w.had[f.name] < most {
				w.steps, fair = append(w.steps[:0], f.step(w, 1+r.IntN(f.most))), 1
			} else if fair == 0 || r.IntN(8) == 0 {
				fair = len(w.steps)
			}
			if fair == 0 {
				continue
			}
			x := w.steps[r.IntN(fair)]
			if r.IntN(16) == 0 {
				slow = x
			}
			if x.name != slow.name || x.n != slow.n || r.IntN(8) == 0 {
				x = w.steps[slices.IndexFunc(w.steps, func(y step) bool { return y.name == x.name && y.n == x.n })] // as Run finds it
				s.Steps = append(s.Steps, x.String())
				w.situation = 0
				w.take(x)
				if w.situation != 0 {
					w.noteState()
					met(w.situation)
				}
			}
		}
	})
}

// finish runs the program to its end without further faults.
func (w *world) finish() {
	const mostSteps = 20000
	r := rand.New(rand.NewPCG(0, 0))
	for n := 0; w.stopped && isAway(w) && n < 300; n++ {
		w.listFair()
		if len(w.steps) == 0 {
			w.stay.checkStopped()
			break
		}
		w.take(w.steps[r.IntN(len(w.steps))])
	}
	w.stop(false)
	w.busyAt = w.now
	for n := 0; !w.ended; n++ {
		if w.listFair(); n > mostSteps {
			broken(LawEnds, "the steps go on for ever")
		} else if len(w.steps) == 0 || n%100 == 99 && w.nextTimer() != nil {
			w.take(w.lastResort())
		} else {
			w.take(w.steps[r.IntN(len(w.steps))])
		}
	}
}

// lastResort returns the next step of a world that rests. The peers come last, so no law can rely on them.
func (w *world) lastResort() step {
	p := w.current()
	if fire := w.nextTimer(); fire != nil && (w.now < w.busyAt+5*time.Second || len(w.steps) > 0) {
		return step{name: "time", do: fire}
	} else if p == nil {
		broken(LawEnds, "the process runs nowhere")
	} else if hasHost(w) && len(w.stay.host.m.Due()) > 0 && w.had[cancelLost] > 0 {
		w.busyAt = w.now
		return step{name: "answer is overdue", do: w.stay.host.disconnect}
	}
	p.checkSignals()
	if p.isGuest {
		w.stay.checkRest()
	}
	w.busyAt = w.now // the step below may start timers
	for _, t := range p.tasks {
		if w.opOf(t).nr == abi.SysRtSigtimedwait && setOf(p.pending)&abi.SigBit(sigAwaited) == 0 {
			return step{name: signalsAwaited, do: func() { w.signal(sigAwaited, abi.SIQueue) }}
		} else if w.opOf(t).blocks && !w.things.ready[t.tid] {
			return step{"peer", int(t.tid), func() { w.things.ready[t.tid] = true }}
		}
	}
	if w.mayEnd || len(p.tasks) > 1 || p.tasks[0].at != inUser {
		broken(LawEnds, "a call hangs")
	}
	p.checkEnd()
	return step{name: "all is done", do: func() { w.mayEnd = true }}
}

// Shrink returns a short script that breaks the same law as s.
func (s Script) Shrink(law Law) *Script {
	for again := true; again; {
		again = false
		for _, list := range []*[]string{&s.Steps, &s.Threads[2], &s.Threads[1], &s.Threads[0]} {
			for n := len(*list); n > 0; n = n * 2 / 3 {
				for at := len(*list) - n; at >= 0; at = min(at-max(n/2, 1), len(*list)-n) {
					was := *list
					*list = slices.Concat(was[:at], was[at+n:])
					if v := s.Run(Observer{}); v != nil && v.Law == law {
						again = true
					} else {
						*list = was
					}
				}
			}
		}
	}
	return &s
}
