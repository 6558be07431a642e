package control

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"syscall"

	"mosix/internal/id"
	"mosix/node/api"
)

// maxAnswerBytes limits the size of an answer that a client reads. A table of 100,000 processes
// fits.
const maxAnswerBytes = 64 << 20

// ErrUnreachable says that no agent answers on the socket.
var ErrUnreachable = errors.New("agent does not answer")

// AnswerError is an error that the agent has sent as its answer.
type AnswerError struct {
	Code    int // HTTP status
	Message string
}

func (e *AnswerError) Error() string { return e.Message }

// Client talks to the agent of this machine.
type Client struct {
	socket string
	node   id.Node // node to which the agent relays requests; "": no relay
	http   *http.Client
}

// NewClient returns a client for the agent that listens at socket. The client connects on its first
// request.
func NewClient(socket string) *Client {
	var d net.Dialer
	return &Client{socket: socket, http: &http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return d.DialContext(ctx, "unix", socket) },
	}}}
}

// At returns a client whose requests the agent relays to node. If node is "", the local agent
// answers them.
func (c *Client) At(node id.Node) *Client { return &Client{socket: c.socket, node: node, http: c.http} }

// Close drops idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Status asks for the table of nodes.
func (c *Client) Status(ctx context.Context) (api.Status, error) {
	return ask[api.Status](ctx, c, "/v1/status", nil, nil)
}

// Processes asks for the processes of this node and its guests. If all is true, the list includes
// processes that the balancer does not consider.
func (c *Client) Processes(ctx context.Context, all bool) (api.Processes, error) {
	return ask[api.Processes](ctx, c, "/v1/processes", allQuery(all), nil)
}

// Overview asks for the processes and moves of all nodes. all is as in Processes.
func (c *Client) Overview(ctx context.Context, all bool) (api.Overview, error) {
	return ask[api.Overview](ctx, c, "/v1/overview", allQuery(all), nil)
}

func allQuery(all bool) url.Values {
	if all {
		return url.Values{"all": {"1"}}
	}
	return nil
}

// Health asks for the facts that mosixctl doctor needs. If probe names a node, the agent tests the
// ports of that node.
func (c *Client) Health(ctx context.Context, probe id.Node) (api.Health, error) {
	return ask[api.Health](ctx, c, "/v1/health", url.Values{"probe": {string(probe)}}, nil)
}

// Where asks where a process runs. If from names a node, the answer is delayed while the process
// runs on that node.
func (c *Client) Where(ctx context.Context, pid id.HomePID, from id.Node) (api.Location, error) {
	return ask[api.Location](ctx, c, "/v1/where", url.Values{"pid": {strconv.Itoa(int(pid))}, "from": {string(from)}}, nil)
}

// Explain asks whether a process may move, and if not, why. An empty home means this node.
func (c *Client) Explain(ctx context.Context, pid id.HomePID, home id.Node) (api.Explanation, error) {
	q := url.Values{"pid": {strconv.Itoa(int(pid))}}
	if home != "" {
		q.Set("home", string(home))
	}
	return ask[api.Explanation](ctx, c, "/v1/explain", q, nil)
}

// Moves asks for the latest moves of this node's processes.
func (c *Client) Moves(ctx context.Context) (api.Moves, error) {
	return ask[api.Moves](ctx, c, "/v1/moves", nil, nil)
}

// Events asks for the events of this node whose sequence number is above since.
func (c *Client) Events(ctx context.Context, since uint64) (api.Events, error) {
	return ask[api.Events](ctx, c, "/v1/events", url.Values{"since": {strconv.FormatUint(since, 10)}}, nil)
}

// WhyNot asks why the balancer does not move a process.
func (c *Client) WhyNot(ctx context.Context, pid id.HomePID) (api.WhyNot, error) {
	return ask[api.WhyNot](ctx, c, "/v1/why-not", url.Values{"pid": {strconv.Itoa(int(pid))}}, nil)
}

// Owner sends a command of the machine's owner. Expel and bring return when they are done, or when
// ctx ends.
func (c *Client) Owner(ctx context.Context, req api.OwnerRequest) (api.OwnerState, error) {
	if req.Op == api.OpShow { // use GET, which other nodes accept from every user
		return ask[api.OwnerState](ctx, c, "/v1/owner", nil, nil)
	}
	return ask[api.OwnerState](ctx, c, "/v1/owner", nil, req)
}

// Place asks for a node for a process that is about to call execve.
func (c *Client) Place(ctx context.Context, req api.PlaceRequest) (api.Placement, error) {
	return ask[api.Placement](ctx, c, "/v1/place", nil, req)
}

// Link asks for a measurement of the connection to another node.
func (c *Client) Link(ctx context.Context, req api.LinkRequest) (api.Link, error) {
	return ask[api.Link](ctx, c, "/v1/link", nil, req)
}

// Token asks for a token with which machines join the cluster.
func (c *Client) Token(ctx context.Context, req api.TokenRequest) (api.Token, error) {
	return ask[api.Token](ctx, c, "/v1/token", nil, req)
}

// Remove asks the agent to remove a node from the cluster.
func (c *Client) Remove(ctx context.Context, req api.RemoveRequest) (api.Removed, error) {
	return ask[api.Removed](ctx, c, "/v1/remove", nil, req)
}

// Empower asks the agent to let another node admit and remove machines.
func (c *Client) Empower(ctx context.Context, req api.EmpowerRequest) (api.Empowered, error) {
	return ask[api.Empowered](ctx, c, "/v1/empower", nil, req)
}

// Migrate asks for a move and waits until it has ended. A move that was refused or failed is a
// result, not an error.
func (c *Client) Migrate(ctx context.Context, req api.MigrateRequest) (api.MigrateResult, error) {
	var out api.MigrateResult
	code, b, err := c.send(ctx, "/v1/migrate", nil, req)
	if err != nil {
		return out, err
	}
	if json.Unmarshal(b, &out) == nil && out.Result != "" {
		return out, nil
	}
	return out, answerError(code, b)
}

// ask sends a request, and decodes the answer. Any status but 200 is an error.
func ask[T any](ctx context.Context, c *Client, path string, q url.Values, req any) (out T, err error) {
	code, b, err := c.send(ctx, path, q, req)
	if err != nil {
		return out, err
	}
	if code != http.StatusOK {
		return out, answerError(code, b)
	}
	if err := json.Unmarshal(b, &out); err != nil {
		return out, fmt.Errorf("the agent at %s gave an answer that mosixctl cannot read: %w; are both of the same version?", c.socket, err)
	}
	return out, nil
}

// send sends a GET request if req is nil, and otherwise a POST request with req as JSON. It returns
// the status and the body of the answer.
func (c *Client) send(ctx context.Context, path string, q url.Values, req any) (int, []byte, error) {
	method, body := http.MethodGet, []byte(nil)
	if req != nil {
		var err error
		method = http.MethodPost
		if body, err = json.Marshal(req); err != nil {
			return 0, nil, err
		}
	}
	if c.node != "" {
		if strings.Contains(string(c.node), "/") || strings.Trim(string(c.node), ".") == "" {
			return 0, nil, fmt.Errorf("%q is not the name of a node", c.node)
		}
		path = strings.Replace(path, "/v1/", "/v1/nodes/"+string(c.node)+"/", 1)
	}
	u := url.URL{Scheme: "http", Host: "agent", Path: path, RawQuery: q.Encode()}
	r, err := http.NewRequestWithContext(ctx, method, u.String(), bytes.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	r.Header.Set("Content-Type", "application/json")
	resp, err := c.http.Do(r)
	if err != nil {
		return 0, nil, c.explain(ctx, err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswerBytes))
	if err != nil {
		return 0, nil, c.explain(ctx, err)
	}
	return resp.StatusCode, b, nil
}

// explain turns an error of net/http into one that says what the user can do.
func (c *Client) explain(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil {
		return fmt.Errorf("wait for the agent at %s: %w", c.socket, cause)
	}
	var u *url.Error
	if errors.As(err, &u) {
		err = u.Err
	}
	hint := "is mosixd running?"
	switch {
	case errors.Is(err, syscall.EACCES):
		hint = "do you have permission to enter the directory of the socket?"
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
		hint = "it closed the connection: did mosixd end, or do you have too many open requests?"
	}
	var op *net.OpError
	if errors.As(err, &op) {
		err = op.Err // the message below already names the socket
	}
	return fmt.Errorf("cannot reach the agent at %s: %w; %s", c.socket, joinErr{err, ErrUnreachable}, hint)
}

// joinErr is an error with the text of err. errors.Is matches both err and kind.
type joinErr struct{ err, kind error }

func (e joinErr) Error() string   { return e.err.Error() }
func (e joinErr) Unwrap() []error { return []error{e.err, e.kind} }

func answerError(code int, b []byte) error {
	var e api.Error
	if json.Unmarshal(b, &e) != nil || e.Error == "" {
		e.Error = fmt.Sprintf("the agent answered with status %d and no reason", code)
	}
	return &AnswerError{Code: code, Message: e.Error}
}
