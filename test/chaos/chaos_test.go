package main

import (
	"os/exec"
	"testing"
	"time"

	"mosix/internal/feature"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/soak"
)

func TestChaos(t *testing.T) {
	soak.Only(t, "chaos")
	cluster.Need(t)
	_, err := exec.LookPath("cc")
	feature.Unless(t, err)
	defer cluster.RemovePrograms()
	const everyKind = 3 * time.Minute // a shorter run lacks some kinds of faults
	r, err := run(t.Context(), options{duration: max(everyKind, soak.Duration(t)), seed: soak.Seed(t), log: t.Logf})
	t.Log(r)
	if err != nil || !r.clean() {
		t.Fatal("see the report: ", err)
	}
	if len(r.faults) != len(kinds) || r.moves[api.CauseTakeover] == 0 || r.right == 0 {
		t.Error("a kind of fault, a takeover or a complete run is missing")
	}
}
