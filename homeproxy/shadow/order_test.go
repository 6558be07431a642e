package shadow

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"mosix/homeproxy"
	"mosix/homeproxy/late"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/region"
	"mosix/internal/stub"
)

// This file runs a real Shadow between a model of the host and a model of the stub, and tries every
// order of their steps. Each call has a mark in its first argument, and returns that mark.

const (
	modelTID  = 1 << 23 // above the largest pid_max
	modelPage = 0x10000
)

// modelCall is a request of the program.
type modelCall struct {
	req    homeproxy.Request
	blocks bool // it ends only by Cancel
}

func modelSleep(mark uint64, blocks bool) modelCall { // its last argument is an InPlace area
	return modelCall{blocks: blocks, req: homeproxy.Request{Nr: abi.SysClockNanosleep, Args: [6]uint64{mark, 0, modelPage, modelPage + 16},
		In: []homeproxy.Blob{{Addr: modelPage, Data: make([]byte, 16)}, {Addr: modelPage + 16, Data: make([]byte, 16)}}}}
}

func modelWrites(marks ...uint64) modelCall {
	var all []homeproxy.Request
	for _, m := range marks {
		all = append(all, homeproxy.Request{Nr: abi.SysWrite, Args: [6]uint64{m, modelPage, m}, In: []homeproxy.Blob{{Addr: modelPage, Data: make([]byte, m)}}})
	}
	all[0].Then = all[1:]
	return modelCall{req: all[0]}
}

func modelSigwait() modelCall { // its mark is always 1
	return modelCall{req: homeproxy.Request{Nr: abi.SysRtSigtimedwait, Args: [6]uint64{modelPage, 0, 0, 8}, In: []homeproxy.Blob{{Addr: modelPage, Data: make([]byte, 8)}}}}
}

type modelFrame struct {
	seq    id.Seq
	cancel bool
	req    homeproxy.Request
	ret    int64
}

// budget says how often each disturbance may happen.
type budget struct{ cancels, repeats, breaks, restarts, releases, owns, stops int }

type model struct {
	Output
	s   *Shadow
	log bytes.Buffer
	budget

	todo      []modelCall // the first one is in flight
	seq       id.Seq      // of the request in flight
	cancelled bool
	up, down  []modelFrame // to home, and to the host
	cancels   []id.Seq     // Cancel runs in goroutines of its own
	cut       id.Seq       // the call for which Cancel waits to stop the thread
	stopped   bool         // a signal has stopped the process
	made      []uint64     // marks of the calls that the stub has made
	wrong     string
}

func (m *model) Flush()                                         {}
func (m *model) Withhold(tid id.HomePID, si abi.Siginfo) uint64 { return m.Signal(tid, si) }

func (m *model) Ahead(_, _ uint64) bool { return false }
func (m *model) Result(_ id.HomePID, seq id.Seq, res homeproxy.Result) {
	m.down = append(m.down, modelFrame{seq: seq, ret: res.Ret})
}

// open starts an agent at home.
func (m *model) open(g *region.Region, memory *os.File) {
	m.s = &Shadow{Epoch: 1, PID: modelTID, Process: id.Process{PID: modelTID}, Region: g, mem: memory, out: m, log: slog.New(slog.NewTextHandler(&m.log, nil)),
		slots: map[id.HomePID]*slot{}, inPlace: map[mem.Addr]bool{}, overspent: true}
	m.s.noMemoryFD.Store(true)
	for i := range g.Slots {
		sl := &slot{Slot: g.Slot(i), i: i, tid: modelTID + id.HomePID(i)}
		m.s.slots[sl.tid] = sl
		m.s.takeOver(sl)
	}
}

// thread returns the slot of the program's thread. The agent prefers the other one for its own calls.
func (m *model) thread() *slot { return m.s.slots[modelTID+id.HomePID(m.s.Region.Slots-1)] }

// send sends the request in flight, as Guest.Resend does.
func (m *model) send() {
	if len(m.todo) > 0 {
		m.up = append(m.up, modelFrame{seq: m.seq, req: m.todo[0].req})
		if m.cancelled {
			m.up = append(m.up, modelFrame{seq: m.seq, cancel: true})
		}
	}
}

func markOf(nr uint64, args [6]uint64) uint64 {
	switch nr {
	case abi.SysWrite, abi.SysClockNanosleep:
		return args[0]
	case abi.SysRtSigtimedwait:
		return 1
	}
	return 0
}

// receive handles a Result frame. A call that was not made is sent again under a new serial number.
func (m *model) receive(f modelFrame) {
	if len(m.todo) == 0 || f.seq < m.seq || f.seq > m.seq+id.Seq(len(m.todo[0].req.Then)) {
		return
	}
	c := m.todo[0]
	parts := append([]homeproxy.Request{c.req}, c.req.Then...)
	left := parts[f.seq-m.seq:]
	switch mark := markOf(uint64(left[0].Nr), left[0].Args); f.ret {
	case int64(mark):
		left = left[1:]
	case -abi.ERestartNoInt:
	default:
		m.wrong = fmt.Sprintf("call %d returns %d", mark, f.ret)
	}
	if m.todo = m.todo[1:]; len(left) > 0 {
		c.req, c.blocks = left[0], false
		c.req.Then = left[1:]
		m.todo = append([]modelCall{c}, m.todo...)
	}
	m.seq, m.cancelled = m.seq+id.Seq(len(parts)), false
	m.stopped = false // the process continues only when Cancel has done its work without it
	m.send()
}

type modelStep struct {
	name string
	do   func()
}

// steps returns what can happen next. The first fair steps happen sooner or later.
func (m *model) steps() (all []modelStep, fair int) {
	add := func(can bool, name string, do func()) {
		if can {
			all = append(all, modelStep{name, do})
		}
	}
	s, sl := m.s, m.thread()
	add(len(m.up) > 0, "home gets a frame", func() {
		f := m.up[0]
		if m.up = m.up[1:]; f.cancel {
			m.cancels = append(m.cancels, f.seq)
		} else if err := s.Call(sl.tid, f.seq, f.req, false); err != nil {
			m.wrong = err.Error()
		}
	})
	add(len(m.down) > 0, "host gets a frame", func() {
		f := m.down[0]
		m.down = m.down[1:]
		m.receive(f)
	})
	for i, seq := range m.cancels {
		add(true, fmt.Sprint("Cancel ", seq), func() {
			m.cancels = slices.Delete(m.cancels, i, i+1)
			if j := s.withdrawLocked(sl, seq); j != nil {
				m.cut = j.first
			}
		})
	}
	busy := sl.job != nil && sl.job.first == m.cut && sl.Done != sl.Req
	add(m.cut != 0 && (busy || sl.job == nil || sl.job.first != m.cut), "cut", func() { // Shadow.interrupt, which needs ptrace
		if m.cut = 0; busy {
			sl.Ret, sl.Done = -abi.ERestartNoInt, sl.Req
		}
	})
	ready, blocks := false, len(m.todo) > 0 && m.todo[0].blocks
	for i := range s.Region.Slots {
		x := s.slots[modelTID+id.HomePID(i)]
		mark := markOf(x.Nr, x.Args)
		ready = ready || x.job != nil && x.Done == x.Req
		add(x.Done != x.Req && !m.stopped && !(blocks && mark == m.todo[0].req.Args[0]), fmt.Sprint("stub ", i), func() {
			if x.Ret, x.Done = int64(mark), x.Req; mark != 0 {
				m.made = append(m.made, mark)
			}
		})
	}
	add(ready, "collect", s.collect)
	cancel := func() {
		m.cancelled = true
		m.up = append(m.up, modelFrame{seq: m.seq, cancel: true})
	}
	waits := len(m.todo) > 0 && !m.cancelled
	add(waits && (blocks || m.stopped), "host must cancel", cancel)
	fair = len(all)

	spend := func(left *int, can bool, name string, do func()) {
		add(*left > 0 && can && len(m.todo) > 0, name, func() { *left--; do() })
	}
	reconnect := func() {
		m.up, m.down = nil, nil
		m.send()
	}
	own := []stub.Call{{Nr: abi.SysGetpid}}
	spend(&m.budget.cancels, waits, "host cancels", cancel)
	spend(&m.repeats, true, "host repeats", m.send)
	spend(&m.breaks, true, "connection breaks", reconnect)
	spend(&m.restarts, true, "home restarts", func() {
		m.cancels, m.cut = nil, 0
		m.open(s.Region, s.mem)
		reconnect()
	})
	spend(&m.releases, !m.stopped, "release", func() { _ = s.Drop([]mem.Range{{Start: 1 << 20, End: 2 << 20}}, func() {}) })
	spend(&m.owns, !m.stopped, "Do", func() { _ = s.Do(own, func() {}) })
	spend(&m.owns, true, "own call", func() { s.ownCallLocked(sl, 0, own[0]) })
	spend(&m.stops, true, "process stops", func() { m.stopped = true })
	return all, fair
}

// state describes all that decides about the future.
func (m *model) state() string {
	b := fmt.Append(nil, m.budget, len(m.todo), m.seq, m.cancelled, m.cancels, m.cut, m.stopped, m.made, m.s.releasing, m.s.inPlace)
	if len(m.todo) > 0 {
		b = fmt.Append(b, m.todo[0].blocks, len(m.todo[0].req.Then))
	}
	for _, f := range slices.Concat(m.up, []modelFrame{{}}, m.down) {
		b = fmt.Append(b, "|", f.seq, f.cancel, f.ret)
	}
	for i := range m.s.Region.Slots {
		x := m.s.slots[modelTID+id.HomePID(i)]
		b = fmt.Append(b, "/", x.Done == x.Req, x.Nr, markOf(x.Nr, x.Args), x.Ret, x.Seq, x.Saved, x.IsSaved, x.unmade.first, x.unmade.seq)
		for _, j := range append([]*job{x.job}, x.queue...) {
			if b = append(b, ';'); j != nil {
				b = fmt.Append(b, j.call().seq, j.plan.Nr, len(j.pre), j.own, j.next != nil, j.call().dropped)
			}
		}
	}
	return string(b)
}

// newModel returns a function that makes a fresh model, whose first request is on its way.
func newModel(t *testing.T, threads int, calls []modelCall, may budget) func() *model {
	memory, err := os.Create(filepath.Join(t.TempDir(), "mem"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { memory.Close() })
	g := &region.Region{B: make([]byte, stub.SlotOff(threads)), Base: 1 << 40, Slots: threads}
	return func() *model {
		for i := range threads {
			*g.Slot(i) = stub.Slot{}
		}
		m := &model{budget: may, todo: calls, seq: 1}
		m.open(g, memory)
		m.send()
		return m
	}
}

// TestEveryOrder: each call is made once, in the program's order, and the host gets its result.
func TestEveryOrder(t *testing.T) {
	for name, c := range map[string]struct {
		threads int
		calls   []modelCall
		may     budget
	}{
		"sleep during a release":        {1, []modelCall{modelSleep(1, true), modelWrites(2)}, budget{repeats: 1, releases: 1, stops: 1}},
		"release by another thread":     {2, []modelCall{modelSleep(1, true)}, budget{repeats: 1, releases: 1, breaks: 1}},
		"sleep across a restart":        {1, []modelCall{modelSleep(1, false), modelWrites(2)}, budget{cancels: 1, restarts: 1, releases: 1}},
		"own calls across a restart":    {1, []modelCall{modelWrites(1), modelWrites(2)}, budget{restarts: 1, owns: 2}},
		"several writes":                {1, []modelCall{modelWrites(1, 2, 3)}, budget{cancels: 1, repeats: 1, breaks: 1, owns: 1}},
		"several writes, two repeats":   {1, []modelCall{modelWrites(1, 2)}, budget{repeats: 2, owns: 1, restarts: 1}},
		"sigtimedwait":                  {1, []modelCall{modelSigwait(), modelWrites(2)}, budget{cancels: 1, repeats: 1, restarts: 1}},
		"sigtimedwait, stopped process": {1, []modelCall{modelSigwait()}, budget{stops: 1, repeats: 1, owns: 1}},
	} {
		t.Run(name, func(t *testing.T) {
			var want []uint64
			for _, call := range c.calls {
				for range 1 + len(call.req.Then) {
					want = append(want, uint64(len(want)+1))
				}
			}
			fresh, seen := newModel(t, c.threads, c.calls, c.may), map[string]bool{}
			for paths := [][]uint8{nil}; len(paths) > 0; paths = paths[1:] {
				m, story := fresh(), []string{}
				for _, i := range paths[0] {
					steps, _ := m.steps()
					steps[i].do()
					story = append(story, steps[i].name)
				}
				steps, fair := m.steps()
				switch {
				case m.log.Len() > 0:
					m.wrong = m.log.String()
				case len(m.made) > len(want) || !slices.Equal(m.made, want[:len(m.made)]), len(m.todo) == 0 && len(m.made) < len(want):
					m.wrong = fmt.Sprintf("the shadow has made the calls %v, want %v", m.made, want)
				case fair == 0 && len(m.todo) > 0:
					m.wrong = fmt.Sprintf("request %d is never answered", m.seq)
				}
				if m.wrong != "" {
					t.Fatalf("%s, after: %s", m.wrong, strings.Join(story, ", "))
				}
				if state := m.state(); !seen[state] {
					if seen[state] = true; testing.Short() && len(seen) == 300 {
						break // make check tries only the short orders
					}
					for i := range steps {
						paths = append(paths, append(slices.Clip(paths[0]), uint8(i)))
					}
				}
			}
			t.Logf("%d states", len(seen))
		})
	}
}

// TestSerialNumbersDisagree: a call under a number that home has passed is not made. It gets an error,
// and the log says why.
func TestSerialNumbersDisagree(t *testing.T) {
	for name, call := range map[string]func(s *Shadow) error{
		"Call": func(s *Shadow) error { return s.Call(modelTID, 1493, modelWrites(1).req, false) },
		"Bear": func(s *Shadow) error { return s.Bear(modelTID, 1493, homeproxy.Clone{}.Request(0)) },
	} {
		m := newModel(t, 1, nil, budget{})()
		out, sl := &results{}, m.thread()
		m.s.out, sl.Epoch, sl.Seq = out, 1, 1499
		if err := call(m.s); err != nil {
			t.Fatal(err)
		}
		if len(out.told) != 1 || out.told[0].Ret != -int64(kern.EIO) || !out.told[0].Homeward || sl.Req != 0 || !strings.Contains(m.log.String(), "level=ERROR") {
			t.Errorf("%s: results %+v, %d calls made, log %q", name, out.told, sl.Req, &m.log)
		}
	}
}

// TestOwedWriteWithPassedSerialNumber: no thread waits for the answer, so the process keeps the error.
func TestOwedWriteWithPassedSerialNumber(t *testing.T) {
	m := newModel(t, 1, nil, budget{})()
	sl, req := m.thread(), modelWrites(1).req
	m.s.out, sl.Epoch, sl.Seq, req.Owed = &results{}, 1, 1499, true
	if err := m.s.Call(modelTID, 1493, req, false); err != nil {
		t.Fatal(err)
	}
	if status := late.In(m.s.Region).Status(0); status == 0 || sl.Req != 0 {
		t.Errorf("exit status %d, %d calls made", status, sl.Req)
	}
}
