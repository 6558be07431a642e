package control

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"mosix/internal/id"
	"mosix/node/api"
)

// Relay lets every node but "down" answer with the data of f. "old" knows no request.
func (f *fake) Relay(ctx context.Context, a Asker, node string, req Request) (Reply, error) {
	if node == "down" {
		return Reply{}, errors.New("no answer")
	}
	if node == "old" {
		return Reply{Code: http.StatusForbidden, Body: fmt.Appendf(nil, `{"error":"not permitted: the request \"%s\" works only on the node itself"}`, req.Name)}, nil
	}
	return NewServer(f, slog.New(slog.DiscardHandler)).Answer(ctx, a, req), nil
}

func (f *fake) Health(context.Context, id.Node) (api.Health, error) { return api.Health{}, f.err }

func (f *fake) Where(context.Context, id.HomePID, id.Node) (api.Location, error) {
	return api.Location{}, f.err
}

func TestRequestsThatAreNotRelayed(t *testing.T) {
	for _, name := range []string{"token", "tokens", "revoke", "remove", "empower", "place", "queue", "link", "overview", "nodes/n3/owner", "owner/../token"} {
		f := &fake{}
		reply, _ := f.Relay(t.Context(), Asker{Remote: true}, "n2", Request{Name: name, Body: []byte(`{"valid_seconds":1}`)})
		if reply.Code != http.StatusForbidden || len(f.askers) > 0 {
			t.Errorf("%s: %d %s", name, reply.Code, reply.Body)
		}
	}
}

func TestOldAgentIsNamedAsOld(t *testing.T) {
	s := NewServer(&fake{}, slog.New(slog.DiscardHandler))
	for name, want := range map[string]string{"gains": "old has an earlier release", "token": "not permitted"} {
		r := httptest.NewRequestWithContext(context.WithValue(t.Context(), askerKey{}, Asker{}), http.MethodGet, "/v1/nodes/old/"+name, nil)
		var w replyWriter
		if s.http.Handler.ServeHTTP(&w, r); w.Code != http.StatusForbidden || !strings.HasPrefix(string(w.Body), `{"error":"`+want) {
			t.Errorf("%s: %d %s", name, w.Code, w.Body)
		}
	}
}

func TestOverview(t *testing.T) {
	f := &fake{processes: []Process{
		{Process: api.Process{PID: 1, Home: "n2", Where: "n1", Guest: true}},
		{Process: api.Process{PID: 1, Home: "n2", Where: "n1", User: "ann", Name: "secret"}},
		{Process: api.Process{PID: 2, Home: "down", Where: "n1", Guest: true}},
		{Process: api.Process{PID: 3, Home: "down", Where: "down"}}, // only its home could know of it
	}}
	for _, name := range []id.Node{"down", "n1", "n2"} {
		f.status.Nodes = append(f.status.Nodes, api.Node{Name: name, State: api.NodeAlive})
	}
	o, err := NewServer(f, slog.New(slog.DiscardHandler)).Overview(t.Context(), Visitor("not trusted"), false)
	if ps := o.Processes; err != nil || len(ps) != 2 || ps[0].PID != 2 || ps[1].User != "ann" || ps[1].Name != "" || len(o.Missing) != 1 || o.Missing[0].Node != "down" {
		t.Errorf("%+v, %v", o, err)
	}
}

func TestAccountsOfADirectoryService(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/getent", []byte("#!/bin/sh\necho ldap-ann:*:7654321:55::/:/bin/sh"), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)
	if a, ok := AccountOf(7654321); !ok || a != (Account{"ldap-ann", 7654321, 55, "/"}) {
		t.Errorf("%+v, %t", a, ok)
	}
	if a, ok := AccountNamed("7654321"); ok {
		t.Errorf("a name of digits gives the rights of %+v", a)
	}
}
