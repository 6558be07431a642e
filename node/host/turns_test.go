package host

import "testing"

func TestTurns(t *testing.T) {
	var all turns
	done, first := all.take("n1", false)
	endUrgent, urgent := all.take("n1", true)
	endUrgent()
	_, second := all.take("n1", false)
	_, otherHome := all.take("n2", false)
	done()
	if _, next := all.take("n1", false); !first || !urgent || second || !otherHome || !next {
		t.Errorf("first %v, urgent %v, second %v, other home %v, next %v", first, urgent, second, otherHome, next)
	}
}
