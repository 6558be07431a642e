package control

import (
	"context"
	"net/http"

	"mosix/node/api"
)

// Past is the part of an agent that remembers what happened. A Backend may implement it.
type Past interface {
	// Gains returns what mosix was worth to this node. Every user may read it.
	Gains() api.Gains
}

func (s *Server) handlePast(handle func(string, func(http.ResponseWriter, *http.Request) (int, any)), past Past) {
	handle("GET /v1/gains", func(http.ResponseWriter, *http.Request) (int, any) { return result(past.Gains(), nil) })
}

// gainTotals returns the gains for an api.Activity.
func (s *Server) gainTotals() []api.Gains {
	if past, ok := s.backend.(Past); ok {
		return []api.Gains{past.Gains().Totals()}
	}
	return nil
}

// Gains returns what mosix was worth to the node.
func (c *Client) Gains(ctx context.Context) (api.Gains, error) {
	return ask[api.Gains](ctx, c, "/v1/gains", nil, nil)
}
