package stub

// ClockLine converts a guest's monotonic time m to its realtime, in nanoseconds:
//
//	m + Offset + min(m-Base, Span) * Rate / 2^ClockBits
//
// For m below Base, Before takes the place of Rate. So a new line continues the old one, and a
// clock that is slewed never jumps. At Base+Span the correction is complete. It stays in effect
// even if the agent has died. If m is more than clockReach below Base, the last term is 0.
type ClockLine struct {
	Base, Span, Offset, Rate, Before int64
	_                                [3]int64
}

// ClockBits is the number of fractional bits in a rate. clockReach is how far below Base a line
// applies, in ns. The limit is needed because a thread may be stopped for any time between reading
// its clock and reading the line.
const (
	ClockBits  = 28
	clockReach = 1 << 31
)

// At returns realtime minus monotonic time, in ns, at the monotonic time m. REALTIME in the
// assembly computes the same.
func (l *ClockLine) At(m int64) int64 {
	d, rate := m-l.Base, l.Rate
	if d < 0 {
		rate = l.Before
	}
	if d < -clockReach {
		d = 0
	}
	d = min(d, l.Span)
	return l.Offset + d*rate>>ClockBits
}

// ClockNear is the minimum time between the writing of a new line and its Base, in ns. With less, a
// thread may have used the old line for a time after Base, and would see its clock go back.
const ClockNear = 1e6

// ClockSettles is the time that a small correction takes, in ns. A large one takes longer.
const ClockSettles = clockLead + clockFast

// Limits of a correction.
const (
	// clockLead is the delay before a new line begins, in ns. No thread may need the line while it
	// is being written.
	clockLead   = 2e7
	clockFast   = 2e9 // ns: time over which a correction is spread
	ClockJump   = 1e8 // ns: a clock that lags by more than this is stepped, not slewed
	clockSlowly = 2   // a clock that is ahead is slowed down by at most this factor
)

// Next returns the line that follows l. The new line slews the offset of realtime from monotonic
// time to want, beginning soon after the monotonic time m. The clock never goes back: if it is
// ahead, it runs more slowly until it is right.
func (l *ClockLine) Next(m, want int64) ClockLine {
	if m < l.Base { // the line l has not begun: keep it
		return *l
	}
	at := m + clockLead
	end := l.Base + l.Span
	n := ClockLine{Base: at}
	switch {
	case end >= at:
		n.Before = l.Rate
	case end > m: // l's correction ends within clockLead: the new line begins at that end
		n.Base, n.Before = end, l.Rate
	}
	n.Offset = l.At(n.Base)
	diff := want - n.Offset
	if diff > ClockJump {
		return ClockLine{Base: m, Offset: want}
	}
	n.Span = clockFast
	if diff < 0 {
		n.Span = max(n.Span, -diff*clockSlowly)
	}
	// Limit Span so that d*rate fits in 64 bits. A large difference then takes several lines.
	n.Span = min(n.Span, 1<<33)
	n.Rate = max(min(int64(float64(diff)/float64(n.Span)*(1<<ClockBits)), 1<<(ClockBits-1)), -1<<(ClockBits-1))
	return n
}
