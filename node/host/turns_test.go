package host

import (
	"testing"

	"mosix/internal/id"
)

func TestTurns(t *testing.T) {
	all := &Host{turns: map[id.Node]bool{}}
	done, first := all.takeTurn("n1", false)
	endUrgent, urgent := all.takeTurn("n1", true)
	endUrgent()
	_, second := all.takeTurn("n1", false)
	_, otherHome := all.takeTurn("n2", false)
	done()
	if _, next := all.takeTurn("n1", false); !first || !urgent || second || !otherHome || !next {
		t.Errorf("first %v, urgent %v, second %v, other home %v, next %v", first, urgent, second, otherHome, next)
	}
}
