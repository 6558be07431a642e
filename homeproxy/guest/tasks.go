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

// quitLook is how soon awaitLocked notices a deadline in its function quit.
const quitLook = 50 * time.Millisecond

// awaitLocked calls done after each event, until it returns true. It returns false if Stop is called first, or
// if quit, which may be nil, returns true.
func (g *Guest) awaitLocked(quit, done func() bool) bool {
	for !g.stopped() {
		if done() {
			return true
		} else if quit == nil {
			g.changed.Wait()
			continue
		} else if quit() {
			break
		}
		look := time.AfterFunc(quitLook, func() { g.Step(func(*hostend.Machine) {}) })
		g.changed.Wait()
		look.Stop()
	}
	return false
}

// wakeLocked decides the parked calls again. After Stop it does nothing.
func (g *Guest) wakeLocked() {
	if !g.stopped() {
		g.machine.Wake()
	}
}
