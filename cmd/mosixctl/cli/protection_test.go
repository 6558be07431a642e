package cli

import (
	"strings"
	"testing"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/node/api"
)

func TestProtectionIsShown(t *testing.T) {
	away := api.Process{PID: 7, Home: "n1", Where: "n2", State: api.ProcessAway, Command: "job"}
	copied, bare, guest := away, away, away
	copied.Copy, bare.Copy, guest.Guest = &api.Copy{Exists: true, AgeSeconds: 12}, &api.Copy{Why: "It moved with its family."}, true
	known := guest
	known.Copy = &api.Copy{}
	ps := func(rows ...api.Process) func(*app) error {
		return func(a *app) error { return a.printProcesses(api.Processes{Processes: rows}, psOptions{}) }
	}
	explain := func(p api.Process) func(*app) error {
		return func(a *app) error { return a.printExplanation(api.Explanation{Process: p}) }
	}
	for _, tc := range []struct {
		print     func(*app) error
		want, not string
	}{
		{ps(copied), " 12s  job", "none"},
		{ps(bare), " none  job", "?"},
		{ps(away), " none  job", "?"},
		{ps(guest), " ?  job", "none"},
		{ps(known), " none  job", "?"},
		{explain(copied), "12s old: if n2 is lost, the process continues from it on n1", "none"},
		{explain(bare), "- It moved with its family.", "continues"},
		{explain(away), "none: if n2 is lost", "continues"},
		{func(a *app) error {
			return a.printMoves(api.Moves{Moves: []api.Move{{Cause: api.CauseTakeover, Result: api.ResultMoved, RepeatedSeconds: 4.2}}})
		}, "repeats 4.2s of work", "failed"},
	} {
		var out strings.Builder
		if err := tc.print(&app{&console.App{Out: &out}}); err != nil || !strings.Contains(out.String(), tc.want) || strings.Contains(out.String(), tc.not) {
			t.Errorf("want %q without %q, got %v:\n%s", tc.want, tc.not, err, &out)
		}
	}
}
