package cli

import (
	"strings"
	"testing"

	"mosix/node/api"
)

func TestOneVerdict(t *testing.T) {
	for state, want := range map[string]string{
		api.ProcessMoving: "policy     it is moving to c now\n",
		api.ProcessAway:   "policy     it has moved to b, whose balancer decides about further moves\n",
		api.ProcessHome:   "policy     default would not move it now: 7@a stays\n",
	} {
		w := api.WhyNot{Policy: "default", Why: "7@a stays"}
		w.Process = api.Process{State: state, Where: "b", MovingTo: "c"}
		var got strings.Builder
		printBalancerVerdict(&got, w)
		if got.String() != want {
			t.Errorf("%s: got %q, want %q", state, &got, want)
		}
	}
}
