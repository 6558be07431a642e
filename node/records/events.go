package records

import (
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"mosix/node/api"
	"mosix/node/control"
)

// Events keeps the recent events of this node, for mosixctl events.
type Events struct {
	mu   sync.Mutex
	list []api.Event
	last uint64
	// told has the time when each reason for "no move" was last recorded. Numbers in the keys are
	// replaced by 0.
	told map[string]time.Time
}

const (
	mostEvents = 2000
	// repeatAfter is the minimum interval between two events with the same reason for "no move".
	// Several reasons can alternate each second.
	repeatAfter = 5 * time.Minute
	mostReasons = 200
)

// Add records an event. The caller may hold any lock.
func (e *Events) Add(x api.Event) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.last++
	x.Seq, x.UnixMS = e.last, time.Now().UnixMilli()
	e.list = append(e.list, x)
	if len(e.list) > mostEvents {
		e.list = slices.Clone(e.list[mostEvents/2:])
	}
}

// Since returns the events after the one with the number since, as far as the asker may see them.
func (e *Events) Since(asker control.Asker, since uint64) (out api.Events) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if since > e.last { // the sequence number is from an earlier agent
		since = 0
	}
	for _, x := range e.list {
		if x.Seq <= since {
			continue
		}
		if !asker.Root() {
			x.Inputs = nil // the inputs show the processes of all users
		}
		if asker.Root() || asker.UID == x.UID {
			x.Text += x.Private
		}
		out.Events = append(out.Events, x)
	}
	return out
}

var numbers = regexp.MustCompile(`[0-9]+(\.[0-9]+)?@?`)

// Repeats reports whether the same reason for "no move" was recorded within repeatAfter. It
// ignores numbers in the reason, except PIDs such as 4711@n1.
func (e *Events) Repeats(why string, now time.Time) bool {
	why = numbers.ReplaceAllStringFunc(why, func(s string) string {
		if strings.HasSuffix(s, "@") {
			return s
		}
		return "0"
	})
	e.mu.Lock()
	defer e.mu.Unlock()
	if last, ok := e.told[why]; ok && now.Sub(last) < repeatAfter {
		return true
	}
	if e.told == nil || len(e.told) >= mostReasons {
		e.told = map[string]time.Time{}
	}
	e.told[why] = now
	return false
}
