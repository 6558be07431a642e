package guest

import (
	"log/slog"
	"math/rand/v2"
	"sync"
	"testing"

	"mosix/homeproxy"
	"mosix/homeproxy/files"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/region"
	"mosix/internal/stub"
	"mosix/internal/tracer"
)

// noHome is a link that loses everything.
type noHome struct{ Link }

func (noHome) Call(id.HomePID, id.Seq, homeproxy.Request, bool) {}
func (noHome) Cancel(id.HomePID, id.Seq)                        {}

const nowhere = 1 << 30 // no process has this number

// threadsOf makes a guest whose threads, first to last, exist in this agent's tables only.
func threadsOf(first, last id.HomePID) *Guest {
	g := &Guest{Process: id.Process{Home: "n1", PID: first}, Leader: first, PID: nowhere, Den: &Den{Keeper: &region.Region{B: make([]byte, stub.TableOff)}}, link: noHome{}, mapped: mappedFiles{}, log: slog.New(slog.DiscardHandler), code: stub.Load(),
		Region:  &region.Region{B: make([]byte, stub.SlotsOff)},
		threads: newThreads(nil), calls: map[id.HomePID]*call{}, done: make(chan struct{})}
	g.Sandbox.g = g
	g.table = files.New(tableGuest{g}, g.journal())
	for tid := first; tid <= last; tid++ {
		g.threads.add(tid, nowhere+int(tid))
	}
	return g
}

func signalOf(sig, code int) (si abi.Siginfo) {
	le.PutUint32(si[:], uint32(sig))
	le.PutUint32(si[8:], uint32(int32(code)))
	return si
}

// TestThreadsEndWhileSignalsCome ends threads, sends signals and queues them, all at the same time.
// The agent must survive any order, and drop a signal for a thread that has ended.
func TestThreadsEndWhileSignalsCome(t *testing.T) {
	const first, last = 100, 160
	for seed := range uint64(20) {
		g := threadsOf(first, last)
		g.running = true
		r := rand.New(rand.NewPCG(seed, 1))
		ends := r.Perm(last - first - 5)
		var wg sync.WaitGroup
		wg.Go(func() {
			for _, n := range ends {
				tid := id.HomePID(first + 1 + n)
				g.mu.Lock()
				g.exitThreadLocked(&call{tid: tid, host: g.threads.of(tid).host}, [6]uint64{})
				g.mu.Unlock()
			}
		})
		for part := range 3 {
			r := rand.New(rand.NewPCG(seed, 2+uint64(part)))
			wg.Go(func() {
				for range 200 {
					tid := id.HomePID(first + r.IntN(last-first+1))
					si := signalOf(34, []int{0, abi.SIQueue, abi.SITkill, abi.SITimer}[r.IntN(4)])
					if r.IntN(4) == 0 {
						g.Signal(tid, si, r.IntN(2) == 0)
						continue
					}
					self := &tracer.Thread{TID: nowhere + first + r.IntN(last-first+1), Proc: &tracer.Process{PID: nowhere}}
					g.queue(self, []signal{{tid: tid, info: si, process: r.IntN(2) == 0}}, r.IntN(2) == 0)
				}
			})
		}
		wg.Wait()
		g.Den.tasks = nil
		self := &tracer.Thread{TID: nowhere + first, Proc: &tracer.Process{PID: nowhere}}
		alive := id.HomePID(last)
		later := g.queue(self, []signal{{tid: id.HomePID(first + 1 + ends[0]), info: signalOf(34, abi.SITkill)}, {tid: alive, info: signalOf(34, abi.SITkill)}}, true)
		if len(later) != 1 || later[0].tid != alive {
			t.Fatalf("seed %d: another thread must queue %v; want only the signal for thread %d", seed, later, alive)
		}
		g.mu.Lock()
		close(g.done)
		g.mu.Unlock()
		g.wg.Wait()
	}
}

// TestSignalOutlivesItsThread: if a thread ends that was chosen to queue a signal for the process,
// another thread queues it. The same holds for a signal of sigqueue that seemed to be for that
// thread alone, whether it came before or after the thread's end.
func TestSignalOutlivesItsThread(t *testing.T) {
	g := threadsOf(100, 102)
	g.running = true
	g.traceMu.Lock() // no signal is queued before the end of the test
	g.Signal(101, signalOf(34, abi.SIQueue), true)
	g.Signal(101, signalOf(35, abi.SITkill), true)
	g.mu.Lock()
	g.calls[100] = &call{tid: 100, host: g.threads.of(100).host} // it waits for home
	g.threads.of(102).kicked = false
	g.exitThreadLocked(&call{tid: 101, host: g.threads.of(101).host}, [6]uint64{})
	if !g.threads.onHost(nowhere + 102).kicked {
		t.Error("the thread that is in no call does not queue the signals")
	}
	g.mu.Unlock()
	g.Signal(101, signalOf(36, abi.SIQueue), true)
	for _, s := range g.signals.waiting {
		if sig := s.info.Signo(); s.process != (sig != 35) {
			t.Errorf("signal %d is for the process: %v", sig, s.process)
		}
	}
	g.mu.Lock()
	close(g.done)
	g.mu.Unlock()
	g.traceMu.Unlock()
	g.wg.Wait()
}

// TestWhoQueuesASignal: a thread may send a signal in the name of the kernel or of kill only to
// itself. Only the leading thread may send it to the whole process.
func TestWhoQueuesASignal(t *testing.T) {
	g := threadsOf(100, 102)
	leader, other := nowhere+100, nowhere+101
	bit := abi.SigBit(34)
	for name, c := range map[string]struct {
		host int
		mask uint64
		s    signal
		want way
	}{
		"for the thread itself":                     {other, 0, signal{tid: 101, info: signalOf(34, abi.SITimer)}, wayThread},
		"for another thread":                        {other, 0, signal{tid: 102, info: signalOf(34, abi.SITimer)}, wayOther},
		"for a thread that has ended":               {other, 0, signal{tid: 103, info: signalOf(34, abi.SITimer)}, wayNone},
		"for the process, by its leader":            {leader, bit, signal{tid: 102, process: true, info: signalOf(34, 0)}, wayProcess},
		"queued for the process, by another":        {other, bit, signal{tid: 101, process: true, info: signalOf(34, abi.SIQueue)}, wayProcess},
		"of kill, by another, where the leader can": {other, 0, signal{tid: 101, process: true, info: signalOf(34, 0)}, wayOther},
	} {
		g.mu.Lock()
		got := g.wayLocked(c.host, c.mask, c.s)
		g.mu.Unlock()
		if got != c.want {
			t.Errorf("%s: way %d, want %d", name, got, c.want)
		}
	}
}
