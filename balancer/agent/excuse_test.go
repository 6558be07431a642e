package agent

import (
	"testing"
	"time"

	"mosix/balancer"
)

// A guest logs a line each second. From the tenth second on, each line is stuck for half of it.
func TestOnlyLastingStallsCount(t *testing.T) {
	var talk Talk
	var did Traffic
	for now := time.Second; now <= 20*time.Second; now += time.Second {
		did.Calls++
		if now >= 10*time.Second {
			did.Waited += time.Second / 2
		}
		talk.Look(did, now-did.Waited, now)
		share := talk.Share(balancer.Link{})
		if now == 12*time.Second && share > 0.01 || now == 20*time.Second && share < 0.8 {
			t.Errorf("after %v it waits %.2f s for each second of CPU time", now, share)
		}
	}
}
