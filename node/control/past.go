package control

import (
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
		if !AskerOf(r).mayRead(h.UID) {
			h.Command, h.Hidden = "", true
		}
		return result(h.History, err)
	})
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

// Gains returns what mosix was worth to the node.
func (c *Client) Gains(ctx context.Context) (api.Gains, error) {
	return ask[api.Gains](ctx, c, "/v1/gains", nil, nil)
}
