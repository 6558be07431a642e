package guest

import (
	"time"

	"mosix/homeproxy/hostend"
)

// startLocked runs f in a goroutine that Stop waits for. After Stop it does nothing.
func (g *Guest) startLocked(f func()) {
	if g.stopped() {
		return
	}
	g.wg.Go(f)
}

// startAfter is startLocked after the time d. The caller need not hold mu.
func (g *Guest) startAfter(d time.Duration, f func()) {
	time.AfterFunc(d, func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.startLocked(f)
	})
}

// Step calls event with the machine, which must not be used afterwards. After Close it does nothing, because the
// region is unmapped.
func (g *Guest) Step(event func(*hostend.Machine)) {
	g.mu.Lock()
	defer g.unlock()
	if !g.closed {
		event(g.machine)
	}
}

// Is returns the machine's answer to a question, or false after Close.
func (g *Guest) Is(question func(*hostend.Machine) bool) (yes bool) {
	g.Step(func(m *hostend.Machine) { yes = question(m) })
	return yes
}

// unlock releases g.mu after an event.
func (g *Guest) unlock() {
	g.changed.Broadcast()
	g.mu.Unlock()
}

// awaitLocked calls done and quit after each event, until done returns true. It returns false if Stop is called first,
// or if quit, which may be nil, returns true.
func (g *Guest) awaitLocked(quit, done func() bool) bool {
	for ; !g.stopped(); g.changed.Wait() {
		if done() {
			return true
		} else if quit != nil && quit() {
			break
		}
	}
	return false
}

// awaitWithinLocked is awaitLocked for at most the time d.
func (g *Guest) awaitWithinLocked(d time.Duration, quit, done func() bool) bool {
	if !g.stopped() && done() { // spares the timer
		return true
	}
	late := false
	defer time.AfterFunc(d, func() { g.Step(func(*hostend.Machine) { late = true }) }).Stop()
	return g.awaitLocked(func() bool { return late || quit() }, done)
}

// wakeLocked decides the parked calls again. After Stop it does nothing.
func (g *Guest) wakeLocked() {
	if !g.stopped() {
		g.machine.Wake()
	}
}
