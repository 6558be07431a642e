package budget

import "time"

// Events counts what the agent of a home does for a guest.
type Events struct {
	Calls, Copies, Moves float64
	// Bytes that have come for calls, or for copies that could not wait, and those that have gone back.
	In, Out float64
	Relaxed float64 // bytes of copies that could have waited for longer
	Moved   float64 // bytes of moves
}

// List prices, in CPU seconds of home's agent on a Xeon at 2.0 GHz. A Book scales them to the agent that it measures.
const (
	callPrice  = 0.2e-3
	copyPrice  = 1e-3
	movePrice  = 50e-3
	bytePrice  = 2.7e-9
	movedPrice = 6.5e-9
)

// Price returns the list price of e, in CPU seconds.
func (e Events) Price() float64 {
	return e.Calls*callPrice + e.Copies*copyPrice + e.Moves*movePrice + (e.In+e.Out+e.Relaxed)*bytePrice + e.Moved*movedPrice
}

// These factors add what the agent's CPU time lacks. Bytes cause interrupts. A call or copy also wakes the shadow, and
// pushes another program out of the processor's caches.
const bulkFactor, wakeFactor = 1.3, 2.0

// Burden returns the CPU seconds that e takes from the programs at home, at list prices.
func (e Events) Burden() float64 {
	wakes := Events{Calls: e.Calls, Copies: e.Copies}.Price()
	return wakeFactor*wakes + bulkFactor*(e.Price()-wakes)
}

// Stake returns the CPU time that home spends on so much memory until it has left, and its first copy is back.
func Stake(bytes uint64) time.Duration {
	burden := Events{Moved: float64(bytes), In: float64(bytes)}.Burden()
	return time.Duration(burden * float64(time.Second))
}

func (e Events) plus(x Events) Events {
	return Events{e.Calls + x.Calls, e.Copies + x.Copies, e.Moves + x.Moves, e.In + x.In, e.Out + x.Out, e.Relaxed + x.Relaxed, e.Moved + x.Moved}
}
