package control

import (
	"context"
	"net/url"

	"mosix/node/api"
)

// Membership is the part of an agent that knows the admitted machines, and can leave the cluster. A
// Backend may implement it.
type Membership interface {
	// Admitted is like Backend.Status, but adds the machines that are off, and sets api.Admission.
	Admitted(ctx context.Context) (api.Status, error)

	// Leave empties the node, and has the cluster remove it. The server has checked that the asker is
	// root.
	Leave(ctx context.Context, asker Asker, req api.LeaveRequest) (api.Departure, error)
}

// Admitted asks for all admitted machines. An agent of an earlier release answers as to Status.
func (c *Client) Admitted(ctx context.Context) (api.Status, error) {
	return ask[api.Status](ctx, c, "/v1/status", url.Values{"admitted": {"1"}}, nil)
}

// Leave asks the agent to leave the cluster. It returns when all processes have gone home.
func (c *Client) Leave(ctx context.Context, req api.LeaveRequest) (api.Departure, error) {
	return ask[api.Departure](ctx, c, "/v1/leave", nil, req)
}
