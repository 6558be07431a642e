package home

import (
	"testing"

	"mosix/internal/id"
)

// TestTidyLeavesWhatMoves: a refused move of a process does not remove its record while another
// move uses it.
func TestTidyLeavesWhatMoves(t *testing.T) {
	h := testHome()
	p := id.Process{Home: "n1", PID: 100, Start: 1}
	r := h.record(p)
	h.tidy(r)
	if h.records[p] != nil {
		t.Fatal("the record of a process that has never moved is kept")
	}
	if !h.claim(r) || h.records[p] != r {
		t.Fatal("who had the record before it was tidied cannot move its process")
	}
	h.tidy(h.record(p)) // another move was refused
	if h.records[p] != r {
		t.Fatal("the record of a process that moves is tidied away")
	}
	h.setMoving(r, false)
	h.tidy(r)
	if h.records[p] != nil {
		t.Error("it is kept after the move")
	}
	if other := h.record(p); h.claim(r) || h.records[p] != other {
		t.Error("two records of one process")
	}
}
