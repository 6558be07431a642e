package main

import (
	"strings"
	"testing"
	"time"

	"mosix/test/cluster"
)

func TestCommandLine(t *testing.T) {
	if all, err := parse(nil); err != nil || len(all) != len(rows) {
		t.Fatalf("%d runs: %v", len(all), err)
	}
	runs, err := parse(strings.Fields("-cores 2 -mib 30 log quiet"))
	if err != nil || runs[0].mib != 3 || runs[0].task != time.Second || runs[1].mib != 30 || runs[1].workers != 20 {
		t.Errorf("%+v: %v", runs, err)
	}
	for _, line := range []string{"lag", "-homes 0", "-task 0s", "-kind x", "-disturb owner,x", "log -hosts 1"} {
		if _, err := parse(strings.Fields(line)); err == nil {
			t.Errorf("%q is accepted", line)
		}
	}
}

func TestRepeatedWorkDoesNotCount(t *testing.T) {
	at := func(second int64, a, b, c float64) sample {
		return sample{at: time.Unix(second, 0), workers: 3, agents: make([]cluster.Usage, 1), done: map[workerID]float64{{0, 1}: a, {0, 2}: b, {1, 2}: c}}
	}
	got := at(20, 20, 5, 10).since(at(10, 10, 10, 10))
	if got != (rates{cores: 0.5, still: 1}) {
		t.Errorf("%+v", got)
	}
}

func TestTally(t *testing.T) {
	var got tally
	got.add(`# TYPE mosix_moves_total counter
mosix_moves_total{cause="balancer",direction="out",result="moved"} 8
mosix_moves_total{cause="balancer",direction="out",result="failed"} 2
mosix_moves_total{cause="balancer",direction="out",result="refused"} 50
mosix_moves_total{cause="balancer",direction="in",result="failed"} 70
mosix_moves_total{cause="takeover",direction="home",result="moved"} 3
mosix_takeovers_total 3
`)
	if got != (tally{moves: 10, failed: 2, takeovers: 3}) {
		t.Errorf("%+v", got)
	}
}
