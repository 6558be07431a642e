package control

import (
	"context"
	"fmt"
	"net/http"

	"mosix/node/api"
)

// Users is the part of an agent that lets users decide about their own processes. A Backend may
// implement it.
type Users interface {
	// UserRules carries out req for the asker, and returns the asker's rules. api.OpShow changes nothing.
	UserRules(ctx context.Context, asker Asker, req api.RulesRequest) (api.UserRules, error)
}

func handleUsers(handle func(string, func(http.ResponseWriter, *http.Request) (int, any)), users Users) {
	handle("GET /v1/rules", func(_ http.ResponseWriter, r *http.Request) (int, any) {
		if why := AskerOf(r).Distrust; why != "" {
			return result(nil, fmt.Errorf("%w: %s", ErrForbidden, why))
		}
		return result(users.UserRules(r.Context(), AskerOf(r), api.RulesRequest{Op: api.OpShow}))
	})
	handle("POST /v1/rules", func(w http.ResponseWriter, r *http.Request) (int, any) {
		var req api.RulesRequest
		if err := readBody(w, r, &req); err != nil {
			return fail(http.StatusBadRequest, err)
		}
		if req.PID < 0 || req.PID > 0 && req.Op != api.OpOffer {
			return fail(http.StatusBadRequest, fmt.Errorf("pid = %d: want the number of a process, and only with op = %q", req.PID, api.OpOffer))
		}
		if req.PID > 0 {
			req.PID = AskerOf(r).means(req.PID)
		}
		return result(users.UserRules(r.Context(), AskerOf(r), req))
	})
}

// UserRules changes or shows what the caller has chosen for the caller's own processes.
func (c *Client) UserRules(ctx context.Context, req api.RulesRequest) (api.UserRules, error) {
	if req.Op == api.OpShow {
		return ask[api.UserRules](ctx, c, "/v1/rules", nil, nil)
	}
	return ask[api.UserRules](ctx, c, "/v1/rules", nil, req)
}
