package cli

import (
	"strings"
	"testing"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/node/api"
)

func TestLossShowsAsLoss(t *testing.T) {
	t.Parallel()
	loss := api.Gain{BorrowedCPUSeconds: 30, SavedSeconds: -75, CallsSeconds: 75}
	p := api.GainPeriod{Gain: loss, Users: []api.NamedGain{{Name: "ann\x1b[2J", Gain: loss}}, Nodes: []api.NamedGain{{Name: "n2\nn3", Gain: loss}}}
	var out strings.Builder
	if err := (&app{&console.App{Out: &out}}).printGains(api.Gains{Node: "n1", Week: p, All: p}); err != nil {
		t.Fatal(err)
	}
	got := out.String()
	if !strings.HasPrefix(got, "n1 has saved no time today.") || !strings.Contains(got, "it has lost about 1m15s.") || strings.Count(got, "-1m15s") != 6 || strings.Contains(got, "\x1b") || strings.Contains(got, "\nn3") {
		t.Errorf("%q", got)
	}
}

func TestHistoryStaysText(t *testing.T) {
	t.Parallel()
	const odd = "\x1b[2J\nforged\r"
	h := &api.History{Home: "n1", PID: 5, User: odd, Command: odd, Steps: []api.Step{{UnixMS: 1, Summary: odd, Detail: odd}}, End: &api.End{UnixMS: 2, Summary: odd}}
	var out strings.Builder
	if err := (&app{&console.App{Out: &out}}).printExplanation(endedExplanation(h)); err != nil {
		t.Fatal(err)
	}
	printHistory(&out, h, true)
	if got := out.String(); strings.ContainsAny(got, "\x1b\r") || strings.Count(got, "\n") != 5 || strings.Count(got, "forged") != 5 {
		t.Errorf("%q", got)
	}
}
