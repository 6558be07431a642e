package control

import (
	"context"
	"net/url"

	"mosix/node/api"
)

// Membership is the part of an agent that admits and removes machines. For all methods with an Asker,
// the server has checked that it is root.
type Membership interface {
	// Admitted is like Backend.Status, but adds the machines that are off, and sets api.Admission.
	Admitted(ctx context.Context) (api.Status, error)

	// Leave empties the node, and has the cluster remove it.
	Leave(ctx context.Context, asker Asker, req api.LeaveRequest) (api.Departure, error)

	// Token makes a token with which machines join the cluster.
	Token(ctx context.Context, asker Asker, req api.TokenRequest) (api.Token, error)

	// Tokens lists the valid tokens of this node.
	Tokens(ctx context.Context, asker Asker) (api.Tokens, error)

	// Revoke revokes a token of this node. It returns when that would survive a power cut.
	Revoke(ctx context.Context, asker Asker, req api.RevokeRequest) (api.ListedToken, error)

	// Remove removes a node from the cluster.
	Remove(ctx context.Context, asker Asker, req api.RemoveRequest) (api.Removed, error)

	// Empower lets another node admit and remove machines.
	Empower(ctx context.Context, asker Asker, req api.EmpowerRequest) (api.Empowered, error)
}

// Admitted asks for all admitted machines.
func (c *Client) Admitted(ctx context.Context) (api.Status, error) {
	return ask[api.Status](ctx, c, "/v1/status", url.Values{"admitted": {"1"}}, nil)
}

// Tokens asks for the valid tokens of this node.
func (c *Client) Tokens(ctx context.Context) (api.Tokens, error) {
	return ask[api.Tokens](ctx, c, "/v1/tokens", nil, nil)
}

// Revoke asks the agent to revoke one of its tokens.
func (c *Client) Revoke(ctx context.Context, req api.RevokeRequest) (api.ListedToken, error) {
	return ask[api.ListedToken](ctx, c, "/v1/revoke", nil, req)
}

// Leave asks the agent to leave the cluster. It returns when all processes have gone home.
func (c *Client) Leave(ctx context.Context, req api.LeaveRequest) (api.Departure, error) {
	return ask[api.Departure](ctx, c, "/v1/leave", nil, req)
}
