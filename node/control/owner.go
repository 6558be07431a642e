package control

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/node/api"
)

func (s *Server) events(_ http.ResponseWriter, r *http.Request) (int, any) {
	since := uint64(0)
	if q := r.URL.Query().Get("since"); q != "" {
		var err error
		if since, err = strconv.ParseUint(q, 10, 64); err != nil {
			return fail(http.StatusBadRequest, fmt.Errorf("since = %q: want the number of an event", q))
		}
	}
	es, err := s.backend.Events(r.Context(), AskerOf(r), since)
	if es.Events == nil {
		es.Events = []api.Event{}
	}
	return result(es, err)
}

func (s *Server) whyNot(_ http.ResponseWriter, r *http.Request) (int, any) {
	pid, home, err := id.ParsePID(r.URL.Query().Get("pid"))
	if err == nil && home != "" {
		err = fmt.Errorf("%d@%s: ask the agent of %s, the home of the process", pid, home, home)
	}
	if err != nil {
		return fail(http.StatusBadRequest, err)
	}
	x, err := s.backend.WhyNot(r.Context(), AskerOf(r), pid)
	return result(api.WhyNot{Explanation: AskerOf(r).explanation(x.Explanation), Policy: x.Policy, Would: x.Would, To: x.To, Why: x.Why, Began: x.Began, Protection: x.Protection, Limit: x.Limit, Widen: x.Widen, Closed: x.Closed, Inputs: x.Inputs}, err)
}

func (s *Server) ownerShow(_ http.ResponseWriter, r *http.Request) (int, any) {
	return s.askOwner(r, api.OwnerRequest{Op: api.OpShow})
}

func (s *Server) owner(w http.ResponseWriter, r *http.Request) (int, any) {
	var req api.OwnerRequest
	if err := readBody(w, r, &req); err != nil {
		return fail(http.StatusBadRequest, err)
	}
	switch req.Op {
	case api.OpShow, api.OpLock, api.OpUnlock, api.OpProtect: // the backend checks that the process belongs to the asker
	case api.OpPause, api.OpUnblock: // the backend checks that the asker is root, or sits at the machine
	case api.OpBlock, api.OpStay, api.OpNoStay, api.OpExpel, api.OpBring, api.OpEvacuate, api.OpSetSpeed, api.OpHere, api.OpGone, api.OpAuto:
		if !AskerOf(r).Root() {
			hint := ""
			if req.Op == api.OpBlock || req.Op == api.OpExpel || req.Op == api.OpHere {
				hint = "; the person at the machine can send guests away with mosixctl block --for 3h"
			}
			return fail(http.StatusForbidden, fmt.Errorf("%s: %w: only root may change the owner's settings of this node%s", req.Op, ErrForbidden, hint))
		}
	default:
		return fail(http.StatusBadRequest, fmt.Errorf("op = %q is not known; is mosixctl newer than mosixd?", req.Op))
	}
	switch {
	case (req.Op == api.OpLock || req.Op == api.OpUnlock || req.Op == api.OpProtect) && req.PID <= 0:
		return fail(http.StatusBadRequest, fmt.Errorf("pid = %d: want the number of a process", req.PID))
	case req.Op == api.OpProtect && !config.Protect(req.Protect).Valid():
		return fail(http.StatusBadRequest, fmt.Errorf("protect = %q: want on, strict or off", req.Protect))
	case req.Op == api.OpPause && (req.ForMS <= 0 || req.ForMS > api.LongestPause.Milliseconds()):
		return fail(http.StatusBadRequest, fmt.Errorf("for_ms = %d: want 1 to %d", req.ForMS, api.LongestPause.Milliseconds()))
	case req.Op == api.OpSetSpeed && !(req.Speed >= 0 && req.Speed <= 1000):
		return fail(http.StatusBadRequest, errors.New("speed: want a number above 0, 1 for a standard processor, or 0 for the measured speed"))
	}
	req.PID = AskerOf(r).means(req.PID)
	return s.askOwner(r, req)
}

func (s *Server) askOwner(r *http.Request, req api.OwnerRequest) (int, any) {
	st, err := s.backend.Owner(r.Context(), AskerOf(r), req)
	if st.Left == nil {
		st.Left = []api.Left{}
	}
	return result(st, err)
}
