package control

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"sync"
	"time"

	"mosix/internal/id"
	"mosix/node/api"
)

const (
	recentMoves = 100 // maximum number of moves in an Activity or Overview
	// time limit per node; readTimeout applies if all processes are listed
	activityTimeout = 3 * time.Second
)

// Trending is the part of an agent that remembers its recent load. A Backend may implement it.
type Trending interface{ Trend() api.Trend }

func (s *Server) trends() []api.Trend {
	if t, ok := s.backend.(Trending); ok {
		return []api.Trend{t.Trend()}
	}
	return nil
}

// Limited is the part of an agent that says what limits it as a home, or nil. A Backend may implement it.
type Limited interface{ Limit() *api.Limit }

func (s *Server) limits() []api.Limit {
	l, ok := s.backend.(Limited)
	if !ok {
		return nil
	}
	limit := l.Limit()
	if limit == nil {
		return nil
	}
	return []api.Limit{*limit}
}

func (s *Server) activity(_ http.ResponseWriter, r *http.Request) (int, any) {
	a := AskerOf(r)
	ps, err := s.backend.Processes(r.Context(), a, r.URL.Query().Get("all") == "1")
	if err != nil {
		return result(nil, err)
	}
	ms, err := s.backend.Moves(r.Context(), a)
	return result(api.Activity{Processes: a.processes(ps).Processes, Moves: a.moves(ms[max(len(ms)-recentMoves, 0):]).Moves,
		Gains: s.gainTotals(), Trends: s.trends(), Limits: s.limits(), Queues: s.queues.visibleTo(a, time.Now())}, err)
}

func (s *Server) overview(_ http.ResponseWriter, r *http.Request) (int, any) {
	return result(s.Overview(r.Context(), AskerOf(r), r.URL.Query().Get("all") == "1"))
}

// Overview asks all live nodes for their activity. Each node decides how much the asker a may see.
// all is as in Backend.Processes.
func (s *Server) Overview(ctx context.Context, a Asker, all bool) (api.Overview, error) {
	st, err := s.backend.Status(ctx)
	if err != nil {
		return api.Overview{}, err
	}
	parts, errs := make([]api.Activity, len(st.Nodes)), make([]error, len(st.Nodes))
	var wg sync.WaitGroup
	for i, n := range st.Nodes {
		if n.Self || n.IsUp() || n.State == api.NodeSuspect {
			wg.Go(func() { parts[i], errs[i] = s.activityOf(ctx, a, n.Name, all) })
		}
	}
	wg.Wait()
	o := api.Overview{Status: st, Activity: merge(parts), Missing: []api.Missing{}, UnixMS: time.Now().UnixMilli()}
	for i, err := range errs {
		if err != nil {
			o.Missing = append(o.Missing, api.Missing{Node: st.Nodes[i].Name, Error: err.Error()})
		}
	}
	return o, nil
}

func (s *Server) activityOf(ctx context.Context, a Asker, node id.Node, all bool) (act api.Activity, err error) {
	req, timeout := Request{Name: "activity"}, activityTimeout
	if all {
		req.Query, timeout = "all=1", readTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	reply, err := s.backend.Relay(ctx, a, string(node), req)
	if err != nil {
		return act, err
	}
	if reply.Code != http.StatusOK {
		return act, answerError(reply.Code, reply.Body)
	}
	err = json.Unmarshal(reply.Body, &act)
	// Commands select processes from these rows. So drop the rows that describe processes of other
	// nodes.
	act.Processes = slices.DeleteFunc(act.Processes, func(p api.Process) bool { return p.Guest && p.Where != node || !p.Guest && p.Home != node })
	for i := range act.Queues {
		act.Queues[i].Node = node
	}
	return act, err
}

// merge joins the activities of nodes. Home and host both list a process that is away. merge
// prefers home's row, because that row names the user.
func merge(parts []api.Activity) api.Activity {
	out := api.Activity{Processes: []api.Process{}, Moves: []api.Move{}}
	var guests []api.Process
	for _, part := range parts {
		for _, p := range part.Processes {
			if p.Guest {
				guests = append(guests, p)
			} else {
				out.Processes = append(out.Processes, p)
			}
		}
		out.Moves = append(out.Moves, part.Moves...)
		out.Gains = append(out.Gains, part.Gains...)
		out.Trends = append(out.Trends, part.Trends...)
		out.Limits = append(out.Limits, part.Limits...)
		out.Queues = append(out.Queues, part.Queues...)
	}
	refreshCPU(out.Processes, guests)
	order := func(a, b api.Process) int { return cmp.Or(cmp.Compare(a.Home, b.Home), cmp.Compare(a.PID, b.PID)) }
	out.Processes = append(out.Processes, guests...)
	slices.SortStableFunc(out.Processes, order)
	out.Processes = slices.CompactFunc(out.Processes, func(a, b api.Process) bool { return order(a, b) == 0 })
	slices.SortStableFunc(out.Moves, func(a, b api.Move) int { return cmp.Compare(a.EndedUnixMS, b.EndedUnixMS) })
	out.Moves = out.Moves[max(len(out.Moves)-recentMoves, 0):]
	return out
}

// refreshCPU gives the rows from homes the CPU times in the rows from hosts. A home learns them late.
func refreshCPU(rows, guests []api.Process) {
	type stay struct {
		pid        id.HomePID
		home, host id.Node
	}
	seconds := map[stay]float64{}
	for _, p := range guests {
		seconds[stay{p.PID, p.Home, p.Where}] = p.CPUSeconds
	}
	for i, p := range rows {
		rows[i].CPUSeconds = max(p.CPUSeconds, seconds[stay{p.PID, p.Home, p.Where}])
	}
}

// Refresh returns the interval at which a live view requests overviews. The interval limits one
// view to 100 requests per second in the cluster.
func Refresh(o api.Overview) time.Duration {
	return max(time.Second, time.Duration(len(o.Nodes))*10*time.Millisecond)
}
