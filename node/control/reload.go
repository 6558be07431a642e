package control

import (
	"context"
	"errors"
	"net/http"

	"mosix/node/api"
)

// Reloader is the part of an agent that reads its configuration again. A Backend may implement it.
type Reloader interface {
	// Reload applies the keys that can change while the agent runs. After an error, nothing has
	// changed. The server has checked that the asker is root.
	Reload() (api.Reload, error)
}

func (s *Server) reload(_ http.ResponseWriter, r *http.Request) (int, any) {
	if !AskerOf(r).Root() {
		return fail(http.StatusForbidden, errors.New("only root can reload the agent: use sudo"))
	}
	return result(s.backend.(Reloader).Reload())
}

// Reload asks the agent to read its configuration again.
func (c *Client) Reload(ctx context.Context) (api.Reload, error) {
	return ask[api.Reload](ctx, c, "/v1/reload", nil, struct{}{})
}
