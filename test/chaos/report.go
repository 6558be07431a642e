package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// report has the counts of a run.
type report struct {
	seed   uint64
	took   time.Duration
	faults map[string]int // by kind
	moves  map[string]int // by cause

	right       int // runs of programs
	wrong       int
	lost        int // protected, while their home lived
	stuck       int // did not end, or could not be checked
	withHome    int // ended when their home died
	unprotected int // lost after home had said that it has no copy

	leaks map[string][]string // by resource
}

func (r report) clean() bool { return r.wrong+r.lost+r.stuck+len(r.leaks) == 0 }

func (r report) String() string {
	var b strings.Builder
	row := func(what string, n int) { fmt.Fprintf(&b, "%6d  %s\n", n, what) }
	fmt.Fprintf(&b, "Chaos with seed %d, for %v\nFaults\n", r.seed, r.took.Round(time.Second))
	for _, k := range kinds {
		row(k.name, r.faults[k.name])
	}
	b.WriteString("Moves, by cause\n")
	for _, cause := range slices.Sorted(maps.Keys(r.moves)) {
		row(cause, r.moves[cause])
	}
	b.WriteString("Runs of programs\n")
	row("right output", r.right)
	row("ended with their home", r.withHome)
	row("unprotected and lost", r.unprotected)
	b.WriteString("Failures\n")
	row("wrong outputs", r.wrong)
	row("protected processes lost while their home lived", r.lost)
	row("programs that did not end", r.stuck)
	for _, resource := range resources {
		row("leaked "+resource, len(r.leaks[resource]))
		for _, what := range r.leaks[resource][:min(20, len(r.leaks[resource]))] {
			fmt.Fprintf(&b, "\t\t%s\n", what)
		}
	}
	return b.String()
}
