package tracer

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"mosix/internal/boost"
)

// hurry boosts held threads. On a busy machine, a thread that must run to its next stop waits for a
// processor, and its whole process stands still. So a thread is boosted if the tracer has waited
// longWait for its stop. It keeps the boost until it is released.
type hurry struct {
	pid     int
	waits   uint64        // serial number of the last wait
	wait    atomic.Uint64 // current wait: serial number in the high 32 bits, TID in the low; 0: none
	looking atomic.Bool   // a call of look is scheduled
	most    time.Duration // a test's replacement for longestBoost; a multiple of longWait

	mu     sync.Mutex
	boosts map[int]*boost.Boost // active boosts, by TID
}

const (
	longWait = time.Millisecond
	// longestBoost limits a boost during one wait. A thread that needs longer to stop has much work
	// to do, or its process has changed the injected code.
	longestBoost = 100 * time.Millisecond
)

// StopTime is the deadline of each wait for a stop. Only tests change it.
var StopTime = 10 * time.Second

// begin notes that the tracer waits for a stop of thread tid, until end is called.
func (h *hurry) begin(tid int) {
	h.waits++
	h.wait.Store(h.waits<<32 | uint64(uint32(tid)))
	if h.looking.CompareAndSwap(false, true) {
		time.AfterFunc(longWait, func() { h.look(0, 0) })
	}
}

func (h *hurry) end() { h.wait.Store(0) }

// look runs on a timer, and boosts the thread for which the tracer has waited longWait. last is the
// value of h.wait at the previous call. long is the time since look first saw that value. look also
// reaps ended threads, and logs a wait that reaches StopTime. A thread that runs injected code cannot be given up.
func (h *hurry) look(last uint64, long time.Duration) {
	now := h.wait.Load()
	if now == 0 {
		h.looking.Store(false)
		if h.wait.Load() == 0 || !h.looking.CompareAndSwap(false, true) {
			return // the next begin schedules look
		}
	}
	if now != last {
		long = 0
	}
	pause, most := longWait, max(longestBoost, h.most)
	switch tid := int(uint32(now)); {
	case long == longWait && now != 0:
		h.boost(tid, now)
	case long >= most: // the wait may never end
		h.unboost(tid)
		ReapThreads(h.pid)
		pause = most
		if long <= StopTime && StopTime < long+pause {
			slog.Error("a traced thread does not stop; its signals and moves wait", "which", describe(tid), "after", StopTime)
		}
	}
	time.AfterFunc(pause, func() { h.look(now, long+pause) })
}

// boost boosts thread tid if the tracer is still in the given wait.
func (h *hurry) boost(tid int, wait uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.boosts == nil {
		h.boosts = map[int]*boost.Boost{}
	}
	if h.boosts[tid] == nil && h.wait.Load() == wait {
		h.boosts[tid] = boost.Start(tid)
	}
}

// unboost ends the boost of thread tid, if it has one. It must be called before the thread is
// released.
func (h *hurry) unboost(tid int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.boosts[tid].End()
	delete(h.boosts, tid)
}
