package control

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"os"
	"testing"

	"mosix/internal/id"
	"mosix/node/api"
)

// Relay lets every node but "down" answer with the data of f.
func (f *fake) Relay(ctx context.Context, a Asker, node string, req Request) (Reply, error) {
	if node == "down" {
		return Reply{}, errors.New("no answer")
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
