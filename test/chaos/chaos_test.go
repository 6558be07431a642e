package main

import (
	"os/exec"
	"testing"
	"time"

	"mosix/internal/feature"
	"mosix/node/api"
	"mosix/test/cluster"
)

func TestChaos(t *testing.T) {
	feature.Need(t, feature.Root)
	_, err := exec.LookPath("cc")
	feature.Unless(t, err)
	defer cluster.RemovePrograms()
	r, err := run(t.Context(), options{duration: 3 * time.Minute, seed: 1, log: t.Logf})
	t.Log(r)
	if err != nil || !r.clean() {
		t.Fatal("see the report: ", err)
	}
	if len(r.faults) != len(kinds) || r.moves[api.CauseTakeover] == 0 || r.right == 0 {
		t.Error("a kind of fault, a takeover or a complete run is missing")
	}
}
