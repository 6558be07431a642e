package node

import (
	"testing"

	"mosix/balancer"
	"mosix/balancer/agent"
	"mosix/internal/id"
)

// The policy and an idle node can choose the same process at the same time.
func TestOneAttemptForAProcess(t *testing.T) {
	b := balance{base: &base{name: "n1"}, links: &links{}, agent: agent.New("n1", balancer.NewDefault())}
	m := balancer.Move{Process: id.Process{Home: "n1", PID: 7}, To: "n2"}
	x, first := b.start(m)
	_, second := b.start(m)
	x.Outcome = balancer.Failed
	b.agent.End(x, now(), 0, 0)
	if _, later := b.start(m); !first || second || !later {
		t.Errorf("started: the first attempt %v, one beside it %v, one after it %v", first, second, later)
	}
}
