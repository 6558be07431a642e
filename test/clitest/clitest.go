// Package clitest has a fake agent and golden files for the tests of mosixctl's commands. Its one
// invariant: the agent moves no process.
package clitest

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/node/api"
	"mosix/node/control"
)

var rewrite = flag.Bool("rewrite", false, "write testdata/*.golden instead of comparing with it")

// AsMosixctl is an environment variable that makes the test binary run as mosixctl. mosixctl run
// needs that, because it executes itself again.
const AsMosixctl = "MOSIX_TEST_AS_MOSIXCTL"

// Golden compares got with testdata/NAME.golden.
func Golden(t *testing.T, name, got string) {
	t.Helper()
	path := filepath.Join("testdata", name+".golden")
	if *rewrite {
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if got != string(want) {
		t.Errorf("%s: got\n%s\nwant (go test -rewrite accepts the new one)\n%s", name, got, want)
	}
}

// Agent is a control.Backend with a fixed cluster.
type Agent struct {
	mu       sync.Mutex
	requests []api.MigrateRequest
	Results  []api.MigrateResult // one per request; the last one also answers all later requests
	Err      error
}

var _ control.Backend = (*Agent)(nil)

func (a *Agent) Status(context.Context) (api.Status, error) {
	return api.Status{Nodes: []api.Node{
		{Name: "n1", ID: "12D3KooA", Address: "10.77.0.1:7946", State: api.NodeAlive, Self: true, Load: 1.375, CPUs: 0.5, Speed: 1, MemTotalBytes: 16 << 30, MemFreeBytes: 3 << 29, Away: 3, AgeSeconds: 0.2,
			NodeWishes: api.NodeWishes{TakesNoGuests: true, Blocked: true, Stay: true, OwnerPresent: true}},
		{Name: "n2", ID: "12D3KooB", Address: "10.77.0.2:7946", State: api.NodeAlive, Load: 0, CPUs: 128, Speed: 1.25, MemTotalBytes: 2 << 40, MemFreeBytes: 1 << 40, Guests: 3, AgeSeconds: 3},
		{Name: "workstation-7", ID: "12D3KooC", Address: "[2001:db8::7]:7946", State: api.NodeDead, CPUs: 4, Speed: 0.9, AgeSeconds: 93784},
	}}, a.Err
}

func (a *Agent) Processes(_ context.Context, _ control.Asker, all bool) ([]control.Process, error) {
	me := uint32(os.Geteuid())
	rows := []control.Process{
		{UID: me, Process: api.Process{PID: 4711, Home: "n1", Where: "n2", User: "ann", Command: "/usr/bin/python3 train.py --epochs 100", State: api.ProcessAway, CPUSeconds: 3725.4, RSSBytes: 812 << 20, Threads: 5, Moves: 1, Epoch: 1,
			ForwardedCalls: 1234, ForwardedBytes: 5 << 20, Talk: 0.125, WrittenPerSecond: 1 << 20}},
		{UID: me, Process: api.Process{PID: 88, Home: "n1", Where: "n1", User: "ann", Command: "evil \x1b[31m\nname", State: api.ProcessHome, CPUSeconds: 12.34, RSSBytes: 4096, Threads: 1, Moves: 2, Epoch: 2, Locked: true}},
		{UID: 4002, Process: api.Process{PID: 1200300, Home: "workstation-7", Where: "n1", Guest: true, User: "bob", Command: "gpg --passphrase x", State: api.ProcessAway, CPUSeconds: 75, RSSBytes: 1 << 31, Threads: 64, Moves: 1, Epoch: 1}},
	}
	if all {
		rows = append(rows, control.Process{UID: me, Process: api.Process{PID: 1, Home: "n1", Where: "n1", User: "root", Command: "/sbin/init", State: api.ProcessHome, CPUSeconds: 0.5, RSSBytes: 9 << 20, Threads: 1, Refusals: image.Refusals{
			{What: "privileged", Why: "it is root's", Evidence: "Uid: 0"}, {What: "idle", Why: "it computes too little to be worth a move"},
		}}})
	}
	if me == 0 { // root sees all commands, but the golden files have the output for an ordinary user
		rows[2].Hidden, rows[2].Command = true, ""
	}
	return rows, a.Err
}

func (a *Agent) Migrate(_ context.Context, _ control.Asker, req api.MigrateRequest) (api.MigrateResult, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.requests = append(a.requests, req)
	if a.Err != nil {
		return api.MigrateResult{}, a.Err
	}
	return a.Results[min(len(a.requests), len(a.Results))-1], nil
}

func (a *Agent) Explain(_ context.Context, _ control.Asker, pid id.HomePID, _ id.Node) (control.Explanation, error) {
	if a.Err != nil {
		return control.Explanation{}, a.Err
	}
	rows, _ := a.Processes(context.Background(), control.Asker{}, true)
	e := control.Explanation{UID: rows[0].UID}
	switch pid {
	case 4711:
		e.Explanation = api.Explanation{Process: rows[0].Process, Movable: true, Candidate: true,
			Elsewhere: image.Refusals{{What: "cpu", Why: "The processor of n2, n3 lacks features that the program may have found here.", Evidence: "missing: avx2"}}}
	default:
		e.Explanation = api.Explanation{Process: rows[3].Process, Refusals: rows[3].Refusals[:1], Unfit: rows[3].Refusals[1:]}
	}
	for _, r := range a.Asked() {
		if r.PID == pid {
			e.Process.Where = id.Node(r.To)
		}
	}
	return e, nil
}

func (a *Agent) Owner(_ context.Context, _ control.Asker, req api.OwnerRequest) (api.OwnerState, error) {
	st := api.OwnerState{Node: "n1", Blocked: true, Speed: 1.5, Owner: api.OpAuto, Present: true, Why: "anna has an active session on seat0", Guests: 2, Away: 1}
	if req.Op == api.OpEvacuate {
		rows, _ := a.Processes(context.Background(), control.Asker{}, true)
		st.Guests, st.Jobs = 1, []api.Process{rows[0].Process}
	}
	if req.Op == api.OpExpel || req.Op == api.OpEvacuate {
		st.Moved, st.TookMS, st.Left = 2, 1234, []api.Left{{PID: 88, Home: "n3", Why: "n3 is out of reach"}}
	}
	return st, a.Err
}

func (a *Agent) Events(_ context.Context, _ control.Asker, since uint64) (api.Events, error) {
	at := time.Date(2026, 12, 1, 13, 14, 15, 0, time.Local).UnixMilli()
	return api.Events{Events: []api.Event{
		{Seq: 1, UnixMS: at, Kind: api.EventDecision, Text: "no move: no other node is known"},
		{Seq: 2, UnixMS: at, Kind: api.EventMove, PID: 4711, Home: "n1", To: "n2", Text: "4711@n1 moved from n1 to n2 (balancer): frozen for 5.5 ms, 210.4 ms in all"},
	}}, a.Err
}

func (a *Agent) WhyNot(ctx context.Context, asker control.Asker, pid id.HomePID) (control.WhyNot, error) {
	e, err := a.Explain(ctx, asker, pid, "")
	return control.WhyNot{Explanation: e, Policy: "mosix", Why: "n2 cannot take processes: suspect"}, err
}

func (a *Agent) Place(_ context.Context, _ control.Asker, req api.PlaceRequest) (api.Placement, error) {
	switch {
	case req.Select == "load <":
		return api.Placement{}, fmt.Errorf("--select load <: column 7: the expression ends too early: %w", control.ErrInvalid)
	case req.Select != "":
		return api.Placement{Home: "n1", To: "n2", Why: "1 of 3 nodes fit"}, nil
	}
	return api.Placement{Home: "n1", Why: "slowdown 1.00 here"}, nil
}

func (a *Agent) Membership() control.Membership { return a }

func (a *Agent) Admitted(ctx context.Context) (api.Status, error) { return a.Status(ctx) }

func (a *Agent) Leave(context.Context, control.Asker, api.LeaveRequest) (api.Departure, error) {
	return api.Departure{}, nil
}

func (a *Agent) Tokens(context.Context, control.Asker) (api.Tokens, error) { return api.Tokens{}, nil }

func (a *Agent) Revoke(_ context.Context, _ control.Asker, req api.RevokeRequest) (api.ListedToken, error) {
	return api.ListedToken{ID: req.ID}, nil
}

func (a *Agent) Remove(_ context.Context, _ control.Asker, req api.RemoveRequest) (api.Removed, error) {
	return api.Removed{Node: req.Node}, nil
}

func (a *Agent) Empower(_ context.Context, _ control.Asker, req api.EmpowerRequest) (api.Empowered, error) {
	return api.Empowered(req), nil
}

func (a *Agent) Token(_ context.Context, _ control.Asker, req api.TokenRequest) (api.Token, error) {
	return api.Token{Token: "mosix-secret", ExpiresUnixMS: int64(1000 * req.ValidSeconds)}, nil
}

func (a *Agent) Link(_ context.Context, _ control.Asker, req api.LinkRequest) (api.Link, error) {
	l := api.Link{To: req.To, StreamMS: 40}
	for range req.Pings {
		l.RoundTripsUS = append(l.RoundTripsUS, 25)
	}
	return l, a.Err
}

func (a *Agent) Moves(context.Context, control.Asker) ([]control.Move, error) {
	at := time.Date(2026, 12, 1, 13, 14, 15, 0, time.Local).UnixMilli()
	return []control.Move{
		{UID: 0, Move: api.Move{PID: 4711, Home: "n1", From: "n1", To: "n2", Cause: api.CauseBalancer, Result: api.ResultMoved, Strategy: api.Precopy, Epoch: 1, FreezeMS: 5.52, TotalMS: 210.4, Bytes: 812 << 20, Rounds: 3, EndedUnixMS: at}},
		{UID: 0, Move: api.Move{PID: 88, Home: "n1", From: "n1", To: "n2", Cause: api.CauseCommand, Result: api.ResultRefused, Refusals: image.Refusals{{What: "seccomp", Why: "it has its own filter"}}, EndedUnixMS: at}},
		{UID: uint32(os.Geteuid()), Move: api.Move{PID: 89, Home: "n1", From: "n1", To: "n2", Cause: api.CauseCommand, Result: api.ResultFailed, Error: "n2 went away", TotalMS: 1234, EndedUnixMS: at}},
	}, a.Err
}

func (a *Agent) Relay(ctx context.Context, asker control.Asker, _ string, req control.Request) (control.Reply, error) {
	return control.NewServer(a, slog.New(slog.DiscardHandler)).Answer(ctx, asker, req), nil
}

func (a *Agent) Health(context.Context, id.Node) (api.Health, error) {
	return api.Health{Node: "n1", UnixMS: time.Now().UnixMilli(), Config: &api.ConfigState{}}, a.Err
}

func (a *Agent) Where(context.Context, id.HomePID, id.Node) (api.Location, error) {
	return api.Location{}, a.Err
}

// Serve runs ag behind a control socket, and returns its path.
func Serve(t *testing.T, ag control.Backend) string {
	t.Helper()
	socket := filepath.Join(t.TempDir(), "control.sock")
	l, err := control.Listen(socket)
	if err != nil {
		t.Fatal(err)
	}
	s := control.NewServer(ag, slog.New(slog.DiscardHandler))
	go func() { _ = s.Serve(l) }() // Shutdown below is what ends it
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		if err := s.Shutdown(ctx); err != nil {
			t.Errorf("shutdown: %v", err)
		}
	})
	return socket
}

// Asked returns the requests for moves so far.
func (a *Agent) Asked() []api.MigrateRequest {
	a.mu.Lock()
	defer a.mu.Unlock()
	return append([]api.MigrateRequest(nil), a.requests...)
}

// Commands returns some commands of mosixctl.
type Commands func(*console.App) []*cobra.Command

// Run runs a command line in this process.
func (c Commands) Run(socket string, width int, args ...string) (code int, stdout, stderr string) {
	var out, errs bytes.Buffer
	a := &console.App{In: strings.NewReader(""), Out: &out, Err: &errs, Width: width}
	code = a.Run(a.Root(c(a)...), append([]string{"--socket", socket}, args...))
	return code, out.String(), errs.String()
}
