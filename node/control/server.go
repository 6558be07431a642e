package control

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"time"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/node/api"
)

// Limits of one connection. A request is a few hundred bytes. A client that sends much more, or
// sends slowly, is disconnected.
const (
	maxHeaderBytes = 16 << 10
	maxBodyBytes   = 64 << 10
	headerTimeout  = 5 * time.Second
	bodyTimeout    = 5 * time.Second
	answerTimeout  = 10 * time.Second // limits only the sending of an answer, not the wait for a move
	idleTimeout    = 2 * time.Minute
)

// Server answers on the control socket.
type Server struct {
	backend Backend
	log     *slog.Logger
	http    *http.Server
	queues  queueBoard
}

// NewServer makes a server for b. Nothing is served before Serve.
func NewServer(b Backend, log *slog.Logger) *Server {
	s := &Server{backend: b, log: log}
	mux := http.NewServeMux()
	handle := func(pattern string, h func(http.ResponseWriter, *http.Request) (code int, answer any)) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			code, v := h(w, r)
			s.answer(w, code, v)
		})
	}
	handle("GET /v1/status", s.status)
	handle("GET /v1/processes", s.processes)
	handle("GET /v1/activity", s.activity)
	handle("GET /v1/overview", s.overview)
	handle("GET /v1/health", s.health)
	handle("GET /v1/where", s.where)
	handle("/v1/nodes/{node}/{name}", s.relay)
	handle("GET /v1/explain", s.explain)
	handle("GET /v1/moves", s.moves)
	handle("GET /v1/events", s.events)
	handle("GET /v1/why-not", s.whyNot)
	handle("GET /v1/owner", s.ownerShow)
	handle("POST /v1/owner", s.owner)
	handle("POST /v1/migrate", s.migrate)
	handle("POST /v1/place", s.place)
	mux.HandleFunc("POST /v1/queue", simple(s, s.reportQueue))
	handle("POST /v1/link", s.link)
	handle("POST /v1/token", s.token)
	handle("GET /v1/tokens", s.tokens)
	handle("POST /v1/revoke", func(w http.ResponseWriter, r *http.Request) (int, any) { return forRoot(w, r, b.Membership().Revoke) })
	handle("POST /v1/remove", func(w http.ResponseWriter, r *http.Request) (int, any) { return forRoot(w, r, b.Membership().Remove) })
	handle("POST /v1/empower", func(w http.ResponseWriter, r *http.Request) (int, any) { return forRoot(w, r, b.Membership().Empower) })
	handle("POST /v1/leave", func(w http.ResponseWriter, r *http.Request) (int, any) { return forRoot(w, r, b.Membership().Leave) })
	if _, ok := b.(Reloader); ok {
		handle("POST /v1/reload", s.reload)
	}
	if past, ok := b.(Past); ok {
		s.handlePast(handle, past)
	}
	if users, ok := b.(Users); ok {
		handleUsers(handle, users)
	}
	if jobs, ok := b.(Jobs); ok {
		s.handleJobs(mux, jobs)
	}
	handle("/", func(_ http.ResponseWriter, r *http.Request) (int, any) {
		return fail(http.StatusNotFound, fmt.Errorf("%s %s: this agent does not know that request; is mosixctl newer than mosixd?", r.Method, r.URL.Path))
	})
	s.http = &http.Server{
		Handler:           mux,
		ReadHeaderTimeout: headerTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
		ErrorLog:          slog.NewLogLogger(log.Handler(), slog.LevelDebug),
		ConnContext:       WithAsker,
	}
	return s
}

// Serve answers on l, which comes from Listen, until Shutdown. It returns nil after a Shutdown.
func (s *Server) Serve(l *Listener) error {
	if err := s.http.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("control socket: %w", err)
	}
	return nil
}

// Shutdown stops listening and waits for active requests. When ctx ends, it closes their
// connections.
func (s *Server) Shutdown(ctx context.Context) error {
	if err := s.http.Shutdown(ctx); err != nil {
		return s.http.Close()
	}
	return nil
}

type askerKey struct{}

// WithAsker is the ConnContext of an http.Server that serves a Listener.
func WithAsker(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, askerKey{}, c.(*conn).asker)
}

// AskerOf returns the sender of a request. The server must use WithAsker as its ConnContext.
func AskerOf(r *http.Request) Asker { return r.Context().Value(askerKey{}).(Asker) }

func (s *Server) status(_ http.ResponseWriter, r *http.Request) (int, any) {
	status := s.backend.Status
	if r.URL.Query().Get("admitted") == "1" {
		status = s.backend.Membership().Admitted
	}
	st, err := status(r.Context())
	if st.Nodes == nil {
		st.Nodes = []api.Node{}
	}
	return result(st, err)
}

func (s *Server) processes(_ http.ResponseWriter, r *http.Request) (int, any) {
	ps, err := s.backend.Processes(r.Context(), AskerOf(r), r.URL.Query().Get("all") == "1")
	return result(AskerOf(r).processes(ps), err)
}

func (s *Server) explain(_ http.ResponseWriter, r *http.Request) (int, any) {
	pid, home, err := id.ParsePID(r.URL.Query().Get("pid"))
	if err != nil {
		return fail(http.StatusBadRequest, err)
	}
	home = cmp.Or(id.Node(r.URL.Query().Get("home")), home)
	e, err := s.backend.Explain(r.Context(), AskerOf(r), AskerOf(r).means(pid), home)
	return result(AskerOf(r).explanation(e), err)
}

func (s *Server) health(_ http.ResponseWriter, r *http.Request) (int, any) {
	return result(s.backend.Health(r.Context(), id.Node(r.URL.Query().Get("probe"))))
}

func (s *Server) where(_ http.ResponseWriter, r *http.Request) (int, any) {
	pid, _, err := id.ParsePID(r.URL.Query().Get("pid"))
	if err != nil {
		return fail(http.StatusBadRequest, err)
	}
	return result(s.backend.Where(r.Context(), AskerOf(r).means(pid), id.Node(r.URL.Query().Get("from"))))
}

func (s *Server) moves(_ http.ResponseWriter, r *http.Request) (int, any) {
	ms, err := s.backend.Moves(r.Context(), AskerOf(r))
	return result(AskerOf(r).moves(ms), err)
}

func (s *Server) migrate(w http.ResponseWriter, r *http.Request) (int, any) {
	req, err := readMigrate(w, r)
	if err != nil {
		return fail(http.StatusBadRequest, err)
	}
	if a := AskerOf(r); req.AllowPrivileged && (!a.Root() || a.Remote) {
		return fail(http.StatusForbidden, errors.New("only root may allow a privileged process to move, and only on its own node: the host would compute with the rights that the process has at home"))
	}
	res, err := s.backend.Migrate(r.Context(), AskerOf(r), req)
	if res.Refusals == nil {
		res.Refusals = image.Refusals{}
	}
	switch {
	case err != nil || res.Result == api.ResultMoved:
		return result(res, err)
	case res.Result == api.ResultRefused:
		return http.StatusConflict, res
	}
	return http.StatusBadGateway, res
}

// readBody decodes the JSON body of a request into the value that its last argument points to. Data
// after the JSON value is an error.
func readBody(w http.ResponseWriter, r *http.Request, what any) error {
	// The deadline applies only to the body. The server keeps reading to notice a disconnect, and a
	// deadline that expired during a long move would look like one.
	rc := http.NewResponseController(w)
	if err := rc.SetReadDeadline(time.Now().Add(bodyTimeout)); err != nil {
		return err
	}
	dec := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxBodyBytes))
	if err := dec.Decode(what); err != nil {
		return fmt.Errorf("read the request: %w", err)
	}
	if _, err := dec.Token(); err != io.EOF {
		return errors.New("read the request: there is data after its end")
	}
	return rc.SetReadDeadline(time.Time{})
}

func (s *Server) place(w http.ResponseWriter, r *http.Request) (int, any) {
	var req api.PlaceRequest
	err := readBody(w, r, &req)
	if err == nil && req.PID <= 0 {
		err = fmt.Errorf("pid = %d: want the number of a process", req.PID)
	}
	if err != nil {
		return fail(http.StatusBadRequest, err)
	}
	req.PID = AskerOf(r).means(req.PID)
	return result(s.backend.Place(r.Context(), AskerOf(r), req))
}

func (s *Server) link(w http.ResponseWriter, r *http.Request) (int, any) {
	var req api.LinkRequest
	err := readBody(w, r, &req)
	switch {
	case err != nil:
	case req.To == "":
		err = errors.New("to is empty: want the name of a node")
	case req.Pings < 0 || req.Pings > api.MaxLinkPings || req.Bytes > api.MaxLinkBytes:
		err = fmt.Errorf("pings = %d, bytes = %d: want at most %d and %d", req.Pings, req.Bytes, api.MaxLinkPings, uint64(api.MaxLinkBytes))
	}
	if err != nil {
		return fail(http.StatusBadRequest, err)
	}
	return result(s.backend.Link(r.Context(), AskerOf(r), req))
}

// maxTokenTime is the maximum lifetime of a token.
const maxTokenTime = 365 * 24 * time.Hour

func (s *Server) token(w http.ResponseWriter, r *http.Request) (int, any) {
	var req api.TokenRequest
	err := readBody(w, r, &req)
	switch {
	case err != nil:
	case !(req.ValidSeconds > 0 && req.ValidSeconds <= maxTokenTime.Seconds()): // written this way to refuse NaN too
		err = fmt.Errorf("valid_seconds = %g: want more than 0 and at most 365 days", req.ValidSeconds)
	case req.Machines < 0:
		err = fmt.Errorf("machines = %d: want a number, or 0 for any number", req.Machines)
	}
	if err != nil {
		return fail(http.StatusBadRequest, err)
	}
	if !AskerOf(r).Root() {
		return onlyRoot()
	}
	return result(s.backend.Membership().Token(r.Context(), AskerOf(r), req))
}

func (s *Server) tokens(_ http.ResponseWriter, r *http.Request) (int, any) {
	if !AskerOf(r).Root() {
		return fail(http.StatusForbidden, errors.New("only root may list the tokens: use sudo"))
	}
	return result(s.backend.Membership().Tokens(r.Context(), AskerOf(r)))
}

func onlyRoot() (int, any) {
	return fail(http.StatusForbidden, errors.New("only root may change which machines belong to the cluster"))
}

// forRoot reads a request that only root may send, and passes it to the given Backend method.
func forRoot[Q, A any](w http.ResponseWriter, r *http.Request, do func(context.Context, Asker, Q) (A, error)) (int, any) {
	var req Q
	if err := readBody(w, r, &req); err != nil {
		return fail(http.StatusBadRequest, err)
	}
	if !AskerOf(r).Root() {
		return onlyRoot()
	}
	return result(do(r.Context(), AskerOf(r), req))
}

// readMigrate reads and checks the body of a request to move.
func readMigrate(w http.ResponseWriter, r *http.Request) (api.MigrateRequest, error) {
	var req api.MigrateRequest
	if err := readBody(w, r, &req); err != nil {
		return req, err
	}
	switch {
	case req.PID <= 0:
		return req, fmt.Errorf("pid = %d: want the number of a process", req.PID)
	case req.To == "":
		return req, fmt.Errorf("to is empty: want the name of a node, %q or %q", api.ToHome, api.ToBest)
	case req.Protect != "" && !config.Protect(req.Protect).Valid():
		return req, fmt.Errorf("protect = %q: want on, strict or off", req.Protect)
	}
	req.PID = AskerOf(r).means(req.PID)
	switch req.Strategy {
	case "":
		req.Strategy = api.Precopy
	case api.Precopy, api.StopAndCopy:
	default:
		return req, fmt.Errorf("strategy = %q: want %q or %q", req.Strategy, api.Precopy, api.StopAndCopy)
	}
	return req, nil
}

// result returns the status and the answer for a result of the backend.
func result(answer any, err error) (int, any) {
	switch {
	case err == nil:
		return http.StatusOK, answer
	case errors.Is(err, ErrNoProcess), errors.Is(err, ErrNoNode), errors.Is(err, ErrNoToken):
		return fail(http.StatusNotFound, err)
	case errors.Is(err, ErrForbidden):
		return fail(http.StatusForbidden, err)
	case errors.Is(err, ErrInvalid):
		return fail(http.StatusBadRequest, err)
	case errors.Is(err, ErrUnavailable), errors.Is(err, context.Canceled):
		return fail(http.StatusServiceUnavailable, err)
	}
	return fail(http.StatusInternalServerError, err)
}

func fail(code int, err error) (int, any) { return code, api.Error{Error: err.Error()} }

func (s *Server) answer(w http.ResponseWriter, code int, v any) {
	b, err := json.Marshal(v)
	if err != nil { // for example a load that is NaN
		s.log.Error("control: cannot encode the answer as JSON", "type", fmt.Sprintf("%T", v), "error", err)
		code, b = http.StatusInternalServerError, []byte(`{"error":"the agent's answer cannot be written as JSON; see its log"}`)
	}
	if err := http.NewResponseController(w).SetWriteDeadline(time.Now().Add(answerTimeout)); err != nil {
		s.log.Debug("control: cannot set a write deadline for the answer", "error", err)
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Content-Length", strconv.Itoa(len(b)+1))
	w.WriteHeader(code)
	if _, err := w.Write(append(b, '\n')); err != nil {
		s.log.Debug("control: cannot write the answer to the client", "error", err)
	}
}
