package budget

import "time"

// A stream ends when no young process has left for streamPause. Others wait for it for at most longestStream.
const streamPause, longestStream = 6 * time.Second, time.Minute

// stream is a series of young processes that leave. They fill their memory while they wait, so they go first.
type stream struct {
	first, last time.Duration // when its first and its last process have begun to leave
}

func (s *stream) add(now time.Duration) {
	if !s.flows(now) {
		s.first = now
	}
	s.last = now
}

func (s *stream) flows(now time.Duration) bool {
	return s.last > 0 && now-s.last < streamPause
}

// goesFirst reports whether transfers that can wait should do so.
func (s *stream) goesFirst(now time.Duration) bool {
	return s.flows(now) && now-s.first < longestStream
}
