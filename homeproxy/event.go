package homeproxy

import "mosix/internal/id"

// Event is something that the machine of package homeend or hostend has done. Tests check laws on events.
type Event struct {
	What string     // the new state of a thread, or a word in lower case
	TID  id.HomePID // 0: the whole process
	Seq  id.Seq     // of a call, a signal or a copy
	N    int64
}

// Recorder takes the events of one machine. It may be nil.
type Recorder func(Event)

// Note records an event.
func (r Recorder) Note(what string, tid id.HomePID, seq id.Seq, n int64) {
	if r != nil {
		r(Event{what, tid, seq, n})
	}
}
