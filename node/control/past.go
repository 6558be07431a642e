package control

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"mosix/internal/id"
	"mosix/node/api"
)

// Past is the part of an agent that remembers what happened. A Backend may implement it.
type Past interface {
	// Gains returns what mosix was worth to this node. Every user may read it.
	Gains() api.Gains

	// History returns the history of the process with this PID, or of the last one that had it.
	History(pid id.HomePID) (History, error)

	// EndedJobs returns the content of an api.Ended. A pid of 0 selects all jobs.
	EndedJobs(pid id.HomePID) []History
}

// History is an api.History with the UID of the process's owner.
type History struct {
	UID uint32
	api.History
}

func (s *Server) handlePast(handle func(string, func(http.ResponseWriter, *http.Request) (int, any)), past Past) {
	handle("GET /v1/gains", func(http.ResponseWriter, *http.Request) (int, any) { return result(past.Gains(), nil) })
	handle("GET /v1/history", func(_ http.ResponseWriter, r *http.Request) (int, any) {
		pid, home, err := id.ParsePID(r.URL.Query().Get("pid"))
		if err == nil && home != "" {
			err = fmt.Errorf("%d@%s: ask the agent of %s, the home of the process", pid, home, home)
		}
		if err != nil {
			return fail(http.StatusBadRequest, err)
		}
		h, err := past.History(AskerOf(r).means(pid))
		return result(AskerOf(r).history(h), err)
	})
	handle("GET /v1/ended", func(_ http.ResponseWriter, r *http.Request) (int, any) {
		pid, err := strconv.ParseUint(cmp.Or(r.URL.Query().Get("pid"), "0"), 10, 31)
		if err != nil {
			return fail(http.StatusBadRequest, fmt.Errorf("pid: want the number of a process: %w", err))
		}
		out := api.Ended{Jobs: []api.History{}}
		for _, h := range past.EndedJobs(id.HomePID(pid)) {
			out.Jobs = append(out.Jobs, AskerOf(r).history(h))
		}
		return result(out, nil)
	})
}

func (a Asker) history(h History) api.History {
	if !a.mayRead(h.UID) {
		h.Hide()
	}
	return h.History
}

// gainTotals returns the gains for an api.Activity.
func (s *Server) gainTotals() []api.Gains {
	if past, ok := s.backend.(Past); ok {
		return []api.Gains{past.Gains().Totals()}
	}
	return nil
}

// History returns the history of a process of the node.
func (c *Client) History(ctx context.Context, pid id.HomePID) (api.History, error) {
	return ask[api.History](ctx, c, "/v1/history", url.Values{"pid": {strconv.Itoa(int(pid))}}, nil)
}

// Ended returns the ended processes of the node that had a PID, or for 0 all of them without their steps.
func (c *Client) Ended(ctx context.Context, pid id.HomePID) (api.Ended, error) {
	return ask[api.Ended](ctx, c, "/v1/ended", url.Values{"pid": {strconv.Itoa(int(pid))}}, nil)
}

// Gains returns what mosix was worth to the node.
func (c *Client) Gains(ctx context.Context) (api.Gains, error) {
	return ask[api.Gains](ctx, c, "/v1/gains", nil, nil)
}
