package control

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"mosix/node/api"
)

const (
	queuesPerUser = 32
	queuesInAll   = 1024 // a user can have many subordinate UIDs
	// A queue is forgotten queueSilence after its last report; a detached one that has ended, after queueMemory.
	queueSilence = 15 * api.QueueReportEvery
	queueMemory  = 24 * time.Hour
)

// queueBoard has the latest report of each queue of this node. The agent only shows these reports.
type queueBoard struct {
	mu      sync.Mutex
	reports []queueReport // the oldest first
}

type queueReport struct {
	api.Queue
	uid     uint32
	expires time.Time
}

func (s *Server) reportQueue(_ context.Context, a Asker, q api.Queue) (none struct{}, err error) {
	if max(len(q.Name), len(q.Node), len(q.State), len(q.Command), len(q.MovedTo), len(q.MovedAs)) > api.MaxQueueText {
		return none, fmt.Errorf("%w: a text of the queue has more than %d bytes", ErrInvalid, api.MaxQueueText)
	}
	q.User = s.queues.userName(a.UID)
	if q.User == "" { // AccountOf may start getent, so only the first report calls it
		account, _ := AccountOf(a.UID)
		q.User = cmp.Or(account.Name, fmt.Sprint(a.UID))
	}
	s.queues.put(a.UID, q, time.Now())
	return none, nil
}

// userName returns the name in an earlier report of a user, or "".
func (b *queueBoard) userName(uid uint32) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, r := range b.reports {
		if r.uid == uid {
			return r.User
		}
	}
	return ""
}

// put replaces the report of a queue. At a limit it drops the user's oldest report, never that of another user.
func (b *queueBoard) put(uid uint32, q api.Queue, now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.reports = slices.DeleteFunc(b.reports, func(r queueReport) bool {
		return now.After(r.expires) || r.uid == uid && r.Name == q.Name
	})
	if q.State == api.QueueRemoved {
		return
	}
	lasts := queueSilence
	if q.Detached && q.State != api.QueueRunning {
		lasts = queueMemory
	}
	b.reports = append(b.reports, queueReport{q, uid, now.Add(lasts)})
	var own []int
	for i, r := range b.reports {
		if r.uid == uid {
			own = append(own, i)
		}
	}
	if len(own) > queuesPerUser || len(b.reports) > queuesInAll {
		b.reports = slices.Delete(b.reports, own[0], own[0]+1)
	}
}

// visibleTo returns the queues of the asker. Root gets those of all users.
func (b *queueBoard) visibleTo(a Asker, now time.Time) (queues []api.Queue) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, r := range b.reports {
		if a.mayRead(r.uid) && !now.After(r.expires) {
			queues = append(queues, r.Queue)
		}
	}
	return queues
}

// ReportQueue tells the agent the state of a queue, for the live page.
func (c *Client) ReportQueue(ctx context.Context, q api.Queue) error {
	_, err := ask[struct{}](ctx, c, "/v1/queue", nil, q)
	return err
}
