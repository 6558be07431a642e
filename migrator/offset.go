package migrator

import "time"

// Offset bounds how far this node's monotonic clock is ahead of another node's. The zero value knows nothing.
type Offset struct {
	Low, High time.Duration
	At        time.Duration // this node's clock when the bounds held
}

// driftDivisor says that two clocks usually drift apart by less than 100 millionths.
const driftDivisor = 10_000

// Pinged returns what a ping shows: it left at sent, the other clock read theirs, and the answer came
// at back (Mills, RFC 5905, section 8).
func Pinged(sent, theirs, back time.Duration) Offset {
	return Offset{Low: sent - theirs, High: back - theirs, At: back}
}

// And narrows o by a newer measurement. If the two contradict each other, one node has slept or booted,
// and only the newer one counts.
func (o Offset) And(newer Offset) Offset {
	drift := (newer.At - o.At).Abs() / driftDivisor
	both := Offset{Low: max(o.Low-drift, newer.Low), High: min(o.High+drift, newer.High), At: newer.At}
	if o == (Offset{}) || both.Width() < 0 {
		return newer
	}
	return both
}

// Then is And for the measurement of a later move. NTP can slew a clock faster than And assumes, so o
// counts only if the newer measurement is much vaguer.
func (o Offset) Then(newer Offset) Offset {
	if 2*o.Width() > newer.Width() {
		return newer
	}
	return o.And(newer)
}

// Width is twice the largest error of Middle.
func (o Offset) Width() time.Duration { return o.High - o.Low }

// Middle is the best estimate.
func (o Offset) Middle() time.Duration { return o.Low + o.Width()/2 }
