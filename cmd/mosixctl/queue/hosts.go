package queue

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"mosix/internal/id"
	"mosix/internal/procfs"
	"mosix/node/api"
)

const (
	// askEvery is the pause between requests while jobs run. A child of a job must still exist when
	// its move is seen: the move has only its PID.
	askEvery    = time.Second / 2
	askPatience = 5 * time.Second
	// A job that ends sooner than tooShort, and was not seen away, causes no request of its own.
	tooShort = 100 * time.Millisecond
)

// Hosts learns from the agent's list of moves where jobs run, and which ones are lost.
type Hosts struct {
	Home  id.Node
	Moves func(context.Context) (api.Moves, error)

	silent atomic.Bool  // the last request has failed
	gap    atomic.Int64 // see Gap

	asking sync.Mutex
	asked  time.Time // when the last request began
	noted  time.Time // when the last request that was answered began

	mu   sync.Mutex
	jobs map[int]*trail // running jobs, by the PID of each known process
}

// trail is what the moves say about one job.
type trail struct {
	start time.Time
	last  map[int]api.Move // latest successful move of each process
	lost  id.Node          // the host with which a process was lost
}

// Gap returns the time between the starts of two jobs that must leave.
func (h *Hosts) Gap() time.Duration { return cmp.Or(time.Duration(h.gap.Load()), firstGap) }

// follow asks for the moves regularly, until ctx ends.
func (h *Hosts) follow(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(askEvery):
			h.ask(ctx, time.Now(), true)
		}
	}
}

// ask learns the moves up to a time. Jobs that end together share one request. Unless insist is
// set, it does not wait for an agent that has failed to answer.
func (h *Hosts) ask(ctx context.Context, upTo time.Time, insist bool) {
	if !insist && h.silent.Load() {
		return
	}
	h.asking.Lock()
	defer h.asking.Unlock()
	if h.asked.After(upTo) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, askPatience)
	defer cancel()
	h.asked = time.Now()
	moves, err := h.Moves(ctx)
	if h.silent.Store(err != nil); err == nil {
		h.note(moves.Moves, h.noted)
		h.noted = h.asked
		h.gap.Store(int64(gapAfter(moves.Moves)))
	}
}

// note enters moves into the trails. Earlier calls have seen the moves that ended before seen.
func (h *Hosts) note(moves []api.Move, seen time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, m := range moves {
		t := h.jobs[int(m.PID)]
		if t == nil && m.EndedUnixMS >= seen.Add(-time.Second).UnixMilli() {
			t = h.jobOfLocked(int(m.PID))
		}
		switch {
		case t == nil || m.EndedUnixMS < t.start.UnixMilli(): // an earlier process had the same PID
		case m.Cause == api.CauseLost:
			t.lost = m.From
		case m.Result == api.ResultMoved:
			h.jobs[int(m.PID)], t.last[int(m.PID)] = t, m
		}
	}
}

// jobOfLocked finds the job of a process by its process group and its ancestors.
func (h *Hosts) jobOfLocked(pid int) *trail {
	for h.jobs[pid] == nil {
		st, err := procfs.Default.Stat(pid)
		if err != nil {
			return nil
		}
		if pid = st.PPID; h.jobs[st.Group] != nil {
			pid = st.Group
		}
	}
	return h.jobs[pid]
}

// begin notes the first process of a job.
func (h *Hosts) begin(pid int, start time.Time) *trail {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.jobs == nil {
		h.jobs = map[int]*trail{}
	}
	h.jobs[pid] = &trail{start: start, last: map[int]api.Move{pid: {To: h.Home}}}
	return h.jobs[pid]
}

// end forgets a job that has just ended, and returns its host. If its processes have ended on
// several nodes, that is the node other than home to which one has moved last.
func (h *Hosts) end(ctx context.Context, t *trail) (host id.Node, lost bool) {
	if away := h.hostOf(t) != h.Home; away || time.Since(t.start) > tooShort {
		h.ask(ctx, time.Now(), away)
	}
	host = h.hostOf(t)
	h.mu.Lock()
	defer h.mu.Unlock()
	for pid := range t.last {
		if h.jobs[pid] == t {
			delete(h.jobs, pid)
		}
	}
	if t.lost != "" {
		return t.lost, true
	}
	return host, false
}

func (h *Hosts) hostOf(t *trail) id.Node {
	h.mu.Lock()
	defer h.mu.Unlock()
	latest := api.Move{To: h.Home}
	for _, m := range t.last {
		if m.To != h.Home && m.EndedUnixMS >= latest.EndedUnixMS {
			latest = m
		}
	}
	return latest.To
}
