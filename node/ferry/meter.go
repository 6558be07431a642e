package ferry

import (
	"sync"
	"time"
)

// Meter follows the progress of a move. Its methods do nothing if it is nil.
type Meter struct {
	mu    sync.Mutex
	began time.Time
	now   Progress
}

// Progress is how far a move has come. Bytes are those of the memory, before compression.
type Progress struct {
	Round       int
	Sent, Total uint64        // Total grows with each round
	Left        time.Duration // expected time until Total is sent; 0: not known
}

// Progress returns the progress. Its Total is 0 until memory is sent.
func (m *Meter) Progress() (p Progress) {
	m.with(func() {
		if p = m.now; p.Sent > 0 && p.Sent < p.Total {
			p.Left = time.Duration(float64(time.Since(m.began)) * float64(p.Total-p.Sent) / float64(p.Sent))
		}
		p.Round, p.Total = p.Round+1, max(p.Total, p.Sent)
	})
	return p
}

func (m *Meter) with(f func()) {
	if m != nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		f()
	}
}

func (m *Meter) expect(bytes uint64) {
	m.with(func() {
		if m.now.Total += bytes; m.began.IsZero() {
			m.began = time.Now()
		}
	})
}

func (m *Meter) count(bytes int) { m.with(func() { m.now.Sent += uint64(bytes) }) }

// endRound drops the zeros from the total: they were expected, but not sent.
func (m *Meter) endRound() { m.with(func() { m.now.Round, m.now.Total = m.now.Round+1, m.now.Sent }) }
