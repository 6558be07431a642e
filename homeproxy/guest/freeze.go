package guest

import (
	"errors"
	"slices"
	"time"

	"mosix/internal/tracer"
	"mosix/internal/wire"
)

// Freeze stops every thread of the guest. Each call in flight either gets its result before the
// stop, or is repeated after it. Freeze gives up when quit returns true, for example if home is out
// of reach. It returns the signals that were not queued into the guest: those of the inbox, oldest
// first, and then the timer signals that were held back.
func (g *Guest) Freeze(p *tracer.Process, quit func() bool) ([]wire.Returned, error) {
	if err := g.stopAll(p, quit, g.seizeAll, g.link.Hold); err != nil { // home keeps later signals until the process is back
		return nil, err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	waiting := returnedOf(&g.signals, &g.timers)
	g.signals.waiting, g.timers.waiting = nil, nil
	g.threads.leaveStands()
	return waiting, nil
}

// returnedOf returns the signals of the inbox, and then those of timers that were held back.
func returnedOf(in *inbox, timers *timerSignals) (all []wire.Returned) {
	for _, s := range slices.Concat(in.waiting, timers.waiting) {
		all = append(all, s.returned())
	}
	return all
}

// seizeAll stops the threads of p, and ends their calls.
func (g *Guest) seizeAll(p *tracer.Process) error {
	return p.SeizeAllWith(func() error {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.holding = false
		for _, c := range g.calls {
			g.releaseLocked(c)
		}
		return nil
	})
}

// stopAll stops the threads by seize, and waits until home has made the owed calls. Then it calls stopped.
func (g *Guest) stopAll(p *tracer.Process, quit func() bool, seize func(*tracer.Process) error, stopped func() error) error {
	g.mu.Lock()
	g.frozeHalted, g.Copies.naps = false, nil
	g.mu.Unlock()
	if err := g.awaitBirths(quit); err != nil {
		return err
	}
	for waiting := g.aside.Load(); waiting != nil && g.aside.Load() == waiting; time.Sleep(50 * time.Microsecond) {
		if quit != nil && quit() || g.stopped() {
			return errors.New("home does not answer an access to shared memory")
		}
	}
	g.traceMu.Lock()
	defer g.traceMu.Unlock()
	g.mu.Lock()
	g.leaving, g.holding, g.frozeHalted = true, true, g.halted
	g.mu.Unlock()
	p.Quit = quit
	err := seize(p)
	p.Quit = nil
	g.restartUnnotified(p.Held()...)
	for _, t := range p.Held() {
		t.ShowRestart()
	}
	g.Copies.naps = g.restartShortSleeps(p.Held()...)
	g.unsuspend(p.Held()...)
	if err == nil && !g.drain(quit) {
		err = errors.New("home does not confirm the writes and file positions of the process")
	}
	if err == nil {
		err = stopped()
	}
	if err != nil {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.leaveHostLocked(p)
}

// Stay lets the guest ask for another move home, after one has failed.
func (g *Guest) Stay() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.homeward = false
}

// Resume undoes Freeze, also one that has failed: it lets the threads of p continue on this host. again
// has the signals that Freeze has returned.
func (g *Guest) Resume(p *tracer.Process, again []wire.Returned) error {
	defer g.link.Unhold()
	g.Copies.queueOvertaken(p)
	return g.resumeAll(p, again)
}

func (g *Guest) resumeAll(p *tracer.Process, again []wire.Returned) (err error) {
	g.traceMu.Lock()
	defer g.traceMu.Unlock()
	g.mu.Lock()
	g.leaving, g.holding, g.knowsTooMuch, g.children.closing = false, false, false, false
	g.Copies.endSparingLocked()
	g.wakeLocked()
	g.mu.Unlock()
	for _, s := range again {
		g.Signal(s.TID, s.Info, !s.Process)
	}
	if len(again) > 0 { // then Freeze has stopped all threads
		err = release(g, p)
	}
	g.Unsettle(p.Held()...)
	err = errors.Join(err, p.ReleaseAll())
	g.mu.Lock()
	halted, was := g.halted, g.frozeHalted
	g.kickAllLocked()
	g.mu.Unlock()
	if halted || was { // the shadow may have been stopped or continued during the freeze
		g.halt(halted)
	}
	return err
}

// WantsHome reports whether g has asked for a move home.
func WantsHome(g *Guest) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.homeward
}

// KnowsTooMuch reports whether Freeze has given g a result with which it should only continue at
// home. For example, g may have learned that a file has changed of which it maps an old copy.
func KnowsTooMuch(g *Guest) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.knowsTooMuch
}
