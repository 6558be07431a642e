package hostend

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/wire"
)

// Tracer is the goroutine that freezes a guest. The machine gets other events during all methods but Held and Repair.
type Tracer interface {
	// Await waits until done returns true. It returns false if the tracer gives up, or after limit unless that is 0.
	Await(limit time.Duration, done func() bool) bool
	// AwaitMemory waits until no child of vfork uses the guest's memory, and home executes no touch.
	AwaitMemory() error
	// AwaitOwed waits until home has made all owed calls. It returns false if the tracer gives up.
	AwaitOwed() bool
	// StopThreads sends PTRACE_INTERRUPT to the threads that are neither Spared nor held. Then it causes the event
	// interrupted, and waits until these threads are held.
	StopThreads(interrupted func()) error
	Held() []Held
	// Repair makes the registers of the held threads show the calls that these are about to continue.
	Repair()
	// QueueSignals makes the held threads queue the waiting signals. It returns false if the guest is gone.
	QueueSignals() bool
}

// Freeze is a stop of all threads, for a copy or a homecoming. Machine.Freeze begins it. If the guest stays, its
// tracer calls Thaw, lets the threads go, and calls End.
type Freeze struct {
	Signals []wire.Returned // belong to the image, although they are not pending in the guest
	Cut     wire.CutBody    // of a copy, except for its number

	m         *Machine
	tracer    Tracer
	phase     phase
	copying   bool
	wasHalted bool
	overtaken bool                  // a thread has got a result that may be newer than a waiting signal
	naps      map[id.HomePID]uint64 // OrigRAX before restartNap
}

type phase string

const (
	preparing phase = "preparing" // no clone begins; the tracer waits for the right to trace
	stopping  phase = "stopping"  // no call begins, and answers wait for the stop
	frozen    phase = "frozen"    // the image can be taken
	captured  phase = "captured"  // the image of a copy is complete
	failed    phase = "failed"    // no image can be taken, but threads may be held
	thawed    phase = "thawed"    // calls begin again; the tracer lets the threads go
	ended     phase = "ended"
)

var nextPhases = map[phase][]phase{
	preparing: {stopping, ended},
	stopping:  {frozen, failed},
	frozen:    {captured, thawed},
	captured:  {thawed},
	failed:    {thawed},
	thawed:    {ended},
}

// changePhase panics if the tracer has left out or repeated a step.
func (f *Freeze) changePhase(to phase) {
	if !slices.Contains(nextPhases[f.phase], to) {
		panic(fmt.Sprintf("hostend: a freeze that is %s cannot become %s", f.phase, to))
	}
	f.phase = to
}

const (
	// BirthTime is how long a freeze waits for a new thread or a child of vfork.
	BirthTime = 10 * time.Second
	// pauseTime is how long it waits for the answer to Home.PauseSignals.
	pauseTime = 3 * time.Second
)

var errTraced = errors.New("an earlier stop of one of its threads does not end")

// Freeze stops the guest. Each call in flight gets its result before the stop, is repeated after it, or lasts.
// If f is not nil, f.Thaw is needed also after an error.
func (m *Machine) Freeze(tracer Tracer, copying bool) (f *Freeze, err error) {
	if m.freeze != nil && !tracer.Await(0, func() bool { return m.freeze == nil }) { // a dying guest is not thawed
		return nil, errTraced
	}
	f = &Freeze{m: m, tracer: tracer, phase: preparing, copying: copying, naps: map[id.HomePID]uint64{}}
	m.freeze = f
	if err := f.prepare(); err != nil {
		f.changePhase(ended)
		m.freeze = nil
		if m.running {
			m.Wake()
		}
		return nil, err
	}
	f.changePhase(stopping)
	if err := f.stop(); err != nil {
		f.changePhase(failed)
		return f, err
	}
	f.changePhase(frozen)
	f.describeCut()
	return f, nil
}

// IsFreezing reports whether a freeze keeps calls from beginning.
func (m *Machine) IsFreezing() bool { return m.freeze != nil && m.freeze.phase != preparing }

// prepare waits for the unfinished clones, whose threads may exist at home. Then it takes the right to trace.
func (f *Freeze) prepare() error {
	if !f.tracer.Await(BirthTime, func() bool { return !f.m.Bears() }) {
		return errors.New("the process is creating a thread: try again later")
	}
	if err := f.tracer.AwaitMemory(); err != nil {
		return err
	}
	if !f.m.Borrow(func(free func() bool) bool { return f.tracer.Await(0, free) }) {
		return errTraced
	}
	return nil
}

// stop brings both ends to rest:
//
//  1. A copy spares the threads whose calls last.
//  2. The other threads are interrupted. Home ends their calls, and they stop.
//  3. Home makes the owed calls, which may raise signals.
//  4. In a homecoming, home keeps later signals. Its answer follows the last signal that it has sent.
func (f *Freeze) stop() error {
	m := f.m
	f.wasHalted = m.halted || m.continues || !m.haltKnown && m.process.IsStopped() // by an earlier agent
	if f.copying {
		if err := m.spare(f.tracer); err != nil {
			return err
		}
	}
	err := f.stopThreads()
	f.noteStops()
	if err != nil {
		return err
	}
	if !f.tracer.AwaitOwed() {
		return errors.New("home does not confirm the writes and file positions of the process")
	}
	if f.copying {
		return nil
	}
	m.pauseSignals(true)
	if !f.tracer.Await(pauseTime, func() bool { return m.connected && m.pauseAnswers == 0 }) {
		return errors.New("home does not answer on the connection for the guest's system calls")
	}
	return nil
}

// stopThreads repeats the stop if a thread has sent a signal to a spared one before it stopped.
func (f *Freeze) stopThreads() error {
	m := f.m
	for {
		m.unspareSignalled()
		if !slices.ContainsFunc(m.threads, (*thread).needsInterrupt) {
			return nil
		}
		if err := f.tracer.StopThreads(m.interruptedAll); err != nil {
			return err
		}
		m.interruptedAll() // in case the last threads have just been killed
	}
}

func (t *thread) needsInterrupt() bool { return t.state != Spared && t.stop < interrupted }

func (m *Machine) interruptedAll() {
	for _, t := range m.threads {
		if t.needsInterrupt() {
			m.events.Note("interrupt", t.tid, 0, 0)
			t.stop = interrupted
		}
	}
	m.attend()
}

// noteStops corrects the registers of the held threads. The tracer has given up the others.
func (f *Freeze) noteStops() {
	held := f.tracer.Held()
	for _, h := range held {
		f.m.Stopped(h)
	}
	f.tracer.Repair()
	for _, h := range held {
		f.m.restartNap(h)
	}
	for _, t := range f.m.threads {
		if t.stop == interrupted {
			t.stop = unstopped
		}
	}
}

func (f *Freeze) describeCut() {
	m := f.m
	for _, s := range slices.Concat(m.waiting, m.timers.waiting) {
		f.Signals = append(f.Signals, s.returned())
	}
	for _, t := range m.threads {
		if t.state == Spared {
			f.Cut.Lasting = append(f.Cut.Lasting, t.tid)
		}
	}
	f.Cut.Heard = m.heard
	if f.copying {
		m.wanted = false
	}
}

// pauseSignals asks home to keep its signals, or to forward them again.
func (m *Machine) pauseSignals(yes bool) {
	m.paused = yes
	if m.connected {
		m.pauseAnswers++
		m.home.PauseSignals(yes)
	}
}

// PauseAnswered says that all signals have arrived that home has sent before a Home.PauseSignals.
func (m *Machine) PauseAnswered() { m.pauseAnswers = max(m.pauseAnswers-1, 0) }

// KnowsTooMuch reports whether a stop has given the guest a result with which it may only continue at home.
// For example, it may have learned that a file has changed of which it maps an old copy.
func (m *Machine) KnowsTooMuch() bool { return m.knowsTooMuch }

// Thaw says that the guest stays, and prepares the held threads to run. number is that of the copy, or 0 if none
// was taken. sent says that home gets all of it ahead of later calls.
func (f *Freeze) Thaw(number uint64, sent bool) {
	m := f.m
	if f.copying {
		f.continueNaps()
	}
	// After a copy signals wait if they can, because a call that has waited for the copy must begin first.
	signalsFirst := f.overtaken || !f.copying
	if signalsFirst && !f.tracer.QueueSignals() {
		return
	}
	for _, h := range f.tracer.Held() {
		m.unsettle(h)
		m.takeStand(h, number)
	}
	m.checkTrack()
	if m.paused { // ahead of the next call, which may raise a signal
		m.pauseSignals(false)
	}
	m.events.Note("resume", 0, id.Seq(number), 0)
	if number != 0 {
		m.copied = len(m.threads)
		m.lastCut, m.underWay = number, true
	}
	if sent {
		m.complete = number
	}
	f.changePhase(thawed)
	m.freeze = nil
	m.unspareAll(number)
	m.Wake()
}

// continueNaps undoes restartNap.
func (f *Freeze) continueNaps() {
	for _, h := range f.tracer.Held() {
		if nr, ok := f.naps[h.TID]; ok {
			h.Regs.OrigRAX, h.Regs.RAX = nr, code(abi.ERestartBlock)
		}
	}
}

// End says that the threads run again, and gives the right to trace back. The shadow may have been stopped or
// continued during the freeze.
func (f *Freeze) End() {
	m := f.m
	f.changePhase(ended)
	if m.halted || f.wasHalted {
		m.process.Halt(m.halted)
	}
	m.Return(true)
}
