package control

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"time"

	"mosix/node/api"
)

// Jobs is the part of a Backend for checkpoints. No request of it is relayed to other nodes.
type Jobs interface {
	// Checkpoint sends a job, or the reason why not, as a checkpoint.Stream.
	Checkpoint(asker Asker, req api.CheckpointRequest, conn net.Conn)
	// Rehome returns a connection to the mosixctl that restarts a job of the asker on another node.
	Rehome(ctx context.Context, asker Asker, req api.RehomeRequest) (io.ReadWriteCloser, error)
	NextPID(ctx context.Context, asker Asker, req api.NextPID) (api.NextPID, error)
	Opener(ctx context.Context, asker Asker, req struct{}) (api.Opener, error)
	ShiftClocks(ctx context.Context, asker Asker, req api.ClockShift) (struct{}, error)
	Arrival(ctx context.Context, asker Asker, req api.Arrival) (struct{}, error)
	// Redirect gives a process other files. The backend checks that the asker could trace the process.
	Redirect(ctx context.Context, asker Asker, req api.RedirectRequest) (api.Redirected, error)
}

// protocol is the value of the header Upgrade.
const protocol = "mosix-checkpoint"

func (s *Server) handleJobs(mux *http.ServeMux, jobs Jobs) {
	mux.HandleFunc("POST /v1/next-pid", simple(s, jobs.NextPID))
	mux.HandleFunc("POST /v1/opener", simple(s, jobs.Opener))
	mux.HandleFunc("POST /v1/shift-clocks", simple(s, jobs.ShiftClocks))
	mux.HandleFunc("POST /v1/arrival", simple(s, jobs.Arrival))
	mux.HandleFunc("POST /v1/redirect", simple(s, jobs.Redirect))
	mux.HandleFunc("POST /v1/checkpoint", withBody(s, func(w http.ResponseWriter, r *http.Request, req api.CheckpointRequest) {
		if c := upgrade(w); c != nil {
			defer c.Close()
			jobs.Checkpoint(AskerOf(r), req, c)
		}
	}))
	mux.HandleFunc("POST /v1/rehome", withBody(s, func(w http.ResponseWriter, r *http.Request, req api.RehomeRequest) {
		far, err := jobs.Rehome(r.Context(), AskerOf(r), req)
		if err != nil {
			code, answer := result(nil, err)
			s.answer(w, code, answer)
			return
		}
		defer far.Close()
		if c := upgrade(w); c != nil {
			Splice(c, far)
		}
	}))
}

func withBody[Q any](s *Server, serve func(http.ResponseWriter, *http.Request, Q)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var req Q
		if err := readBody(w, r, &req); err != nil {
			code, answer := fail(http.StatusBadRequest, err)
			s.answer(w, code, answer)
			return
		}
		serve(w, r, req)
	}
}

func simple[Q, A any](s *Server, do func(context.Context, Asker, Q) (A, error)) http.HandlerFunc {
	return withBody(s, func(w http.ResponseWriter, r *http.Request, req Q) {
		code, answer := result(do(r.Context(), AskerOf(r), req))
		s.answer(w, code, answer)
	})
}

// upgrade takes the connection of a request from the HTTP server. It returns nil if the client has gone.
func upgrade(w http.ResponseWriter) net.Conn {
	c, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return nil
	}
	_ = c.SetDeadline(time.Time{})
	_, _ = io.WriteString(c, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: "+protocol+"\r\n\r\n") // the next write fails too
	return c
}

// Splice copies in both directions until far has sent all that it will, or near has ended. It closes both.
func Splice(near, far io.ReadWriteCloser) {
	go func() {
		_, _ = io.Copy(far, struct{ io.Reader }{near})
		_, _ = io.Copy(io.Discard, near) // after a failed write, the last words of far must still arrive
		far.Close()
	}()
	_, _ = io.Copy(near, far)
	near.Close()
}

// Checkpoint asks for a checkpoint, and returns the connection that carries it.
func (c *Client) Checkpoint(ctx context.Context, req api.CheckpointRequest) (io.ReadWriteCloser, error) {
	return c.upgrade(ctx, "/v1/checkpoint", req)
}

// Rehome returns a connection to a process that restarts a job on another node.
func (c *Client) Rehome(ctx context.Context, req api.RehomeRequest) (io.ReadWriteCloser, error) {
	return c.upgrade(ctx, "/v1/rehome", req)
}

// NextPID asks the agent to choose the PID of this machine's next process.
func (c *Client) NextPID(ctx context.Context, req api.NextPID) (api.NextPID, error) {
	return ask[api.NextPID](ctx, c, "/v1/next-pid", nil, req)
}

// Opener asks for the program that makes the namespaces of a restart.
func (c *Client) Opener(ctx context.Context, req struct{}) (api.Opener, error) {
	return ask[api.Opener](ctx, c, "/v1/opener", nil, req)
}

// ShiftClocks asks the agent to set the clocks of such namespaces.
func (c *Client) ShiftClocks(ctx context.Context, req api.ClockShift) (struct{}, error) {
	return ask[struct{}](ctx, c, "/v1/shift-clocks", nil, req)
}

// Arrival asks the agent to record a rehomed job, and later its end.
func (c *Client) Arrival(ctx context.Context, req api.Arrival) (struct{}, error) {
	return ask[struct{}](ctx, c, "/v1/arrival", nil, req)
}

// Redirect asks the agent to give a process other files.
func (c *Client) Redirect(ctx context.Context, req api.RedirectRequest) (api.Redirected, error) {
	return ask[api.Redirected](ctx, c, "/v1/redirect", nil, req)
}

// upgrade sends a request that the agent answers with a connection. That is closed when ctx ends.
func (c *Client) upgrade(ctx context.Context, path string, req any) (io.ReadWriteCloser, error) {
	body, err := json.Marshal(req)
	if err != nil {
		return nil, err
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://agent"+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {protocol}}
	resp, err := c.http.Do(r)
	if err != nil {
		return nil, c.explain(ctx, err)
	}
	conn, ok := resp.Body.(io.ReadWriteCloser)
	if !ok || resp.StatusCode != http.StatusSwitchingProtocols {
		defer resp.Body.Close()
		b, _ := io.ReadAll(io.LimitReader(resp.Body, maxBodyBytes)) // answerError copes with a part
		return nil, answerError(resp.StatusCode, b)
	}
	return closesWith{conn, context.AfterFunc(ctx, func() { conn.Close() })}, nil
}

type closesWith struct {
	io.ReadWriteCloser
	stop func() bool
}

func (c closesWith) Close() error {
	c.stop()
	return c.ReadWriteCloser.Close()
}
