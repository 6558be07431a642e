package sim

import (
	"slices"
	"time"

	"mosix/balancer/agent"
	"mosix/balancer/budget"
	"mosix/internal/id"
)

// This file has the programs of an office.

const (
	// Bytes that a move sends of a small C program and of a Python worker, without their data.
	programBytes, pythonBytes = 128 << 10, 3 << 20
	fillTime                  = 1.0 // seconds of work in which a worker fills its memory
	messageBytes              = 100 // of a line, a task or a result
)

// worker is a process of an office.
type worker struct {
	o    *office
	id   id.Process
	born time.Duration
	at   *desk

	task    job      // task.work counts the earlier tasks too
	busy    bool     // it has a task
	running bool     // task is in at.cores
	stops   int      // number of moves and copies for which it stands still
	parked  []func() // steps that wait for the end of these stops

	ready, readyAt time.Duration // time for which it was running, up to readyAt
	readyBefore    time.Duration // ready at the last period
	readyLast      float64       // see balancer.Candidate.ReadyLast
	did            agent.Traffic // on its present node
	talk           agent.Talk

	arrived time.Duration
	moving  bool
	gone    []departure
	writes  agent.Writes
	account agent.Account
	used    time.Duration // CPU time of its finished visits
	visit   *visit        // nil at home
}

func duration(seconds float64) time.Duration { return time.Duration(seconds * 1e9) }

func (o *office) startUpTo(count int) {
	for n := len(o.workers); n < count; n++ {
		w := &worker{o: o, id: id.Process{Home: o.home.name, PID: id.HomePID(n + 100), Start: uint64(n)}, born: o.c.now}
		w.task.then = w.endTask
		o.workers = append(o.workers, w)
		w.settle(o.home)
		w.beginTask()
	}
}

func (o *office) worker(p id.Process) *worker { return o.workers[p.Start] }

// settle puts w on the node d. w must not be running.
func (w *worker) settle(d *desk) {
	if w.at != nil {
		w.at.workers = slices.DeleteFunc(w.at.workers, func(x *worker) bool { return x == w })
		w.gone = append(w.gone, departure{w.at.node, w.o.c.now})
	}
	d.workers = append(d.workers, w)
	w.at, w.arrived = d, w.o.c.now
	w.did, w.talk = agent.Traffic{Guessed: d == w.o.home}, agent.Talk{}
}

// done returns its CPU seconds.
func (w *worker) done() float64 {
	if w.running {
		return max(w.task.work-w.at.cores.remains(&w.task), 0)
	}
	return w.task.work - w.task.left
}

// size returns the bytes of its memory.
func (w *worker) size() float64 {
	data := w.o.Memory * min(w.done()/fillTime, 1)
	if w.o.Job == PoolJob {
		return data + pythonBytes
	}
	return data + programBytes
}

// written returns how many bytes have changed since done had the value mark.
func (w *worker) written(mark float64) float64 {
	passes := func(work float64) float64 {
		return min(work/fillTime, 1) + max(work-fillTime, 0)/w.o.Rewrite.Seconds()
	}
	return w.o.Memory * min(max(passes(w.done())-passes(mark), 0), 1)
}

func (w *worker) countReady() {
	if w.running {
		w.ready += w.o.c.now - w.readyAt
	}
	w.readyAt = w.o.c.now
}

// schedule gives w a share of the processors, or takes it away, after a change of busy or stops.
func (w *worker) schedule() {
	w.countReady()
	runs := w.busy && w.stops == 0
	if runs && !w.running {
		w.at.cores.add(&w.task)
	} else if w.running && !runs {
		w.at.cores.remove(&w.task)
	}
	w.running = runs
	w.at.agent.Count(float64(w.at.cores.Len()))
}

func (w *worker) stop() {
	w.stops++
	w.schedule()
}

func (w *worker) resume() {
	w.stops--
	w.schedule()
	steps := w.parked
	w.parked = nil
	for _, step := range steps { // a step parks itself again if it must
		step()
	}
}

func (w *worker) beginTask() {
	w.task.left = w.o.Task.Seconds()
	if w.o.Job == PoolJob {
		w.task.left *= 0.5 + w.o.c.rng.Float64()
	}
	w.task.work += w.task.left
	w.busy = true
	w.schedule()
}

func (w *worker) endTask() {
	w.countReady()
	w.busy, w.running = false, false
	w.schedule()
	switch w.o.Job {
	case QuietJob:
		w.beginTask()
	case PoolJob:
		w.countIO(2, 1)
		w.usePipe(&w.o.results, func() { w.usePipe(&w.o.tasks, w.beginTask) })
	default:
		w.countIO(0, 1)
		w.writeLog(w.beginTask)
	}
}

// countIO counts calls as /proc does at home.
func (w *worker) countIO(reads, writes uint64) {
	if w.visit == nil {
		w.did.Calls += reads + writes
		w.did.Bytes += (reads + writes) * messageBytes
		w.did.Writes += writes
		w.did.Written += writes * messageBytes
	}
}

func (w *worker) writeLog(then func()) {
	if w.visit == nil {
		then()
		return
	}
	if w.visit.held == 0 {
		w.visit.held = w.o.c.now
	}
	w.call(1, w.o.c.now, then)
}

// call forwards calls for which the guest w has waited since the time began.
func (w *worker) call(count uint64, began time.Duration, then func()) {
	e, v := budget.Events{Calls: float64(count), In: messageBytes, Out: messageBytes}, w.visit
	w.o.book.Charge(w.id, e)
	w.o.exchange(w.at, e, func() {
		if w.visit == v {
			w.did.Calls += count
			w.did.Waited += w.o.c.now - began
		}
		then()
	})
}

// effects takes so many steps that other processes can see. A protected guest needs a copy before each.
func (w *worker) effects(count int, then func()) {
	const calls = 2 // a touch of shared memory stops the guest twice
	began := w.o.c.now
	again := func() { w.effects(count, then) }
	forward := func() { w.call(calls, began, func() { w.effects(count-1, then) }) }
	switch {
	case count == 0:
		then()
	case w.stops > 0, w.visit != nil && w.moving:
		w.parked = append(w.parked, again)
	case w.visit == nil:
		then()
	case w.o.Protect:
		w.visit.force(&forcedCall{forward, again})
	default:
		forward()
	}
}

// semaphore is a lock of a pool. As in glibc, a woken worker must compete for it again.
type semaphore struct {
	taken    bool
	sleepers []func()
}

// usePipe passes a message under the lock s. That takes four effects, or eight if workers compete for s.
func (w *worker) usePipe(s *semaphore, then func()) {
	const untilSleep = 2   // it registers as a waiter, and calls futex
	const untilRelease = 3 // two for the message, and sem_post
	w.acquire(s, untilSleep, func() {
		w.effects(untilRelease, func() { w.release(s, then) })
	})
}

// acquire takes s. If s is taken, w needs untilSleep effects to begin its wait.
func (w *worker) acquire(s *semaphore, untilSleep int, then func()) {
	again := func() { w.acquire(s, 1, then) }
	w.effects(1, func() {
		if !s.taken {
			s.taken = true
			then()
			return
		}
		w.effects(untilSleep, func() {
			if s.taken {
				s.sleepers = append(s.sleepers, again)
			} else {
				again()
			}
		})
	})
}

func (w *worker) release(s *semaphore, then func()) {
	s.taken = false
	if len(s.sleepers) == 0 {
		then()
		return
	}
	w.effects(1, func() {
		if len(s.sleepers) > 0 {
			w.o.c.after(0, s.sleepers[0])
			s.sleepers = s.sleepers[1:]
		}
		then()
	})
}
