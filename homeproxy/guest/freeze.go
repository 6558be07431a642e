package guest

import (
	"errors"
	"sync/atomic"
	"time"

	"mosix/homeproxy/hostend"
	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/tracer"
	"mosix/internal/wire"
)

// Freeze stops the threads of the guest for a copy or a homecoming. Each call in flight gets its result before
// the stop, is repeated after it, or lasts. Freeze gives up when quit returns true, which may be called with
// Guest.mu held. An event, such as a Step, must follow each change of quit. Freeze returns the results of
// hostend.Machine.Cut. Resume undoes it, also after an error.
func (g *Guest) Freeze(p *tracer.Process, copying bool, quit func() bool) (signals []wire.Returned, cut wire.CutBody, err error) {
	g.mu.Lock()
	defer g.unlock()
	m := g.machine
	if err := g.closeLocked(quit); err != nil {
		return nil, cut, err
	}
	if m.Hold(copying); !g.awaitLocked(quit, func() bool { return !m.IsAsking() }) {
		return nil, cut, errors.New("home does not say which calls last")
	}
	for err = m.Spare(); err == nil && m.Unspare(); {
		p.Spared, p.Quit = map[int]bool{}, quit
		for tid, host := range g.threads.numbers {
			if m.State(tid) == hostend.Spared {
				p.Spared[host] = true
			}
		}
		g.unlock()
		err = p.SeizeAllWith(func() error {
			g.Step((*hostend.Machine).Freeze)
			return nil
		})
		if g.mu.Lock(); g.stopped() {
			err = tracer.ErrQuit
		} else if err == nil {
			m.Freeze() // in case the last threads have just been killed
		}
	}
	p.Quit = nil
	for _, t := range p.Held() {
		m.Stopped(g.heldLocked(t)[0])
		t.ShowRestart()
	}
	m.Frozen(g.heldLocked(p.Held()...))
	switch g.unsuspend(p.Held()...); {
	case err != nil:
		return nil, cut, err
	case !g.drainLocked(quit):
		return nil, cut, errors.New("home does not confirm the writes and file positions of the process")
	}
	if m.HoldSignals(); !g.awaitWithinLocked(3*time.Second, quit, func() bool { return !m.IsAsking() }) {
		return nil, cut, errors.New("home does not answer on the connection for the guest's system calls")
	}
	signals, cut = m.Cut()
	return signals, cut, g.leaveHostLocked(p)
}

// closeLocked waits for the unfinished clones, whose threads may exist at home, and for children of vfork to
// release the guest's memory. Then it takes the right to trace.
func (g *Guest) closeLocked(quit func() bool) error {
	g.machine.Close()
	born := g.awaitWithinLocked(10*time.Second, quit, func() bool { return !g.machine.Bears() && len(g.loans) == 0 })
	switch aside := g.aside; {
	case !born && len(g.loans) > 0:
		return errors.New("a child uses the memory of this process (vfork) until it executes a program: try again later")
	case !born:
		return errors.New("the process is creating a thread: try again later")
	case !g.awaitLocked(quit, func() bool { return aside == nil || g.aside != aside }):
		return errors.New("home does not answer an access to shared memory")
	case g.borrowLocked(quit):
		return nil
	case g.ended:
		return tracer.ErrGone
	}
	return errors.New("an earlier stop of one of its threads does not end")
}

// Sleepers returns the host TIDs of the threads that may sleep in a call with a timeout.
func (g *Guest) Sleepers() (hosts []int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for tid, host := range g.threads.numbers {
		if !g.machine.AwaitsCopy(tid) {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// Deadlines gives the held threads of p the deadlines of their interrupted calls, for the next node.
func (g *Guest) Deadlines(p *tracer.Process) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, t := range p.Held() {
		if int64(t.Regs.RAX) == -abi.ERestartBlock {
			_, t.Until = g.machine.Restarted(g.threads.onHost(t.TID).tid)
		}
	}
}

// Resume lets the threads of p continue on this host. number and sent are for hostend.Machine.Resume.
func (g *Guest) Resume(p *tracer.Process, number uint64, sent bool) error {
	if !g.Is((*hostend.Machine).IsFreezing) {
		g.Step((*hostend.Machine).Open)
		return p.ReleaseAll()
	}
	if g.Is(func(m *hostend.Machine) bool { return m.Thaw(g.heldLocked(p.Held()...)) }) {
		g.queue(nil, p.Held()...)
	}
	g.Step(func(m *hostend.Machine) { m.Resume(g.heldLocked(p.Held()...), number, sent) })
	defer g.Step((*hostend.Machine).Resumed)
	var err error
	for _, t := range p.Held() {
		if len(t.Stash) > 0 {
			err = errors.Join(err, g.letGo(t))
		}
	}
	return errors.Join(err, p.ReleaseAll())
}

// Copied is hostend.Machine.Copied. The guest has lost the time cost by that copy.
func (g *Guest) Copied(number uint64, cost time.Duration, bytes uint64) {
	g.Step(func(m *hostend.Machine) {
		g.traffic.Waited, g.traffic.Bytes, g.touches.lost = g.traffic.Waited+cost, g.traffic.Bytes+bytes, g.touches.lost+cost
		m.Copied(number)
		if number == 0 || number != g.touches.copy {
			g.anchors.wake()
		}
	})
}

// Abandon kills the guest, and lets home know that. Home then continues the process from its copy.
func (g *Guest) Abandon() {
	if atomic.LoadUint32(&g.member().Ended) == 0 {
		_ = kern.Kill(g.PID, abi.SIGKILL) // fails only if it has just ended
	}
}
