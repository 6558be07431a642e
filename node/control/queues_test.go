package control

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"mosix/node/api"
)

func TestQueueReports(t *testing.T) {
	var b queueBoard
	now := time.Now()
	expect := func(a Asker, after time.Duration, want int) {
		t.Helper()
		got := len(b.visibleTo(a, now.Add(after)))
		if got != want {
			t.Errorf("user %d sees %d queues after %v, want %d", a.UID, got, after, want)
		}
	}
	b.put(1, api.Queue{Name: "q1", State: api.QueueFinished, Detached: true}, now)
	for i := range 2 * queuesPerUser {
		b.put(2, api.Queue{Name: fmt.Sprint("q", i), State: api.QueueRunning}, now)
	}
	b.put(2, api.Queue{Name: "q1", State: api.QueueRemoved}, now)
	expect(Asker{UID: 2}, 0, queuesPerUser)
	expect(Asker{UID: 2}, time.Minute, 0)
	expect(Asker{}, 0, queuesPerUser+1)
	expect(Visitor("not trusted"), 0, 0)
	for uid := range uint32(queuesInAll) {
		b.put(100+uid, api.Queue{}, now)
	}
	expect(Asker{}, 0, queuesInAll)
	expect(Asker{UID: 1}, time.Hour, 1)
	b.put(1, api.Queue{Name: "q1", State: api.QueueRemoved}, now)
	expect(Asker{UID: 1}, 0, 0)
}

func TestQueueReportIsChecked(t *testing.T) {
	var s Server
	_, err := s.reportQueue(t.Context(), Asker{}, api.Queue{Command: strings.Repeat("x", api.MaxQueueText+1)})
	if !errors.Is(err, ErrInvalid) {
		t.Errorf("a long command: %v", err)
	}
	_, err = s.reportQueue(t.Context(), Asker{}, api.Queue{User: "ann"})
	if err != nil || s.queues.userName(0) != "root" {
		t.Errorf("the user is %q: %v", s.queues.userName(0), err)
	}
}
