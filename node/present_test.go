package node

import (
	"os"
	"testing"
	"time"

	"mosix/balancer"
	"mosix/balancer/agent"
	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/internal/procfs"
	"mosix/node/home"
	"mosix/node/host"
)

// An agent's first sample has no period and no processes. What comes after it must count as load.
func TestNewcomerCountsInFirstPeriod(t *testing.T) {
	st, err := procfs.Default.Stat(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	self := id.Process{Home: "n1", PID: id.HomePID(os.Getpid()), Start: st.Start}
	for age, want := range map[time.Duration]float64{time.Second: 1, 3 * time.Hour: 0} {
		b := balance{
			base:  &base{name: "n1", conf: config.Config{Period: config.Duration(time.Hour)}},
			home:  &home.Home{},
			host:  &host.Host{},
			agent: agent.New("n1", balancer.NewDefault()),
			begun: map[id.Process]time.Time{self: time.Now().Add(-age)},
		}
		if got := b.recount().Own; got != want {
			t.Errorf("a process that was placed here %v ago counts as %v, want %v", age, got, want)
		}
	}
}
