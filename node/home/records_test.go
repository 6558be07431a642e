package home

import (
	"testing"

	"mosix/internal/id"
	"mosix/migrator/stay"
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
	release, err := h.reserve(t.Context(), p, stay.Reserve{For: stay.ToLeave})
	if err != nil {
		t.Fatal(err)
	}
	r = h.record(p)
	h.tidy(h.record(p)) // another move was refused
	if h.records[p] != r {
		t.Fatal("the record of a process that moves is tidied away")
	}
	release()
	if h.records[p] != nil {
		t.Error("it is kept after the move")
	}
}
