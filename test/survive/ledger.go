package survive

import (
	"errors"
	"fmt"
	"strings"
)

// ErrWrong is wrapped by the error for any result that Linux could not have given.
var ErrWrong = errors.New("wrong output")

func wrongf(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrWrong, fmt.Sprintf(format, args...))
}

// mix and word are those of job.c.
func mix(h, x uint64) uint64 {
	h = (h ^ x) * 0x9e3779b97f4a7c15
	return h ^ h>>29
}

func word(n uint64) uint64 { return mix(1, n) }

// ledger checks the lines of job.c.
type ledger struct {
	steps []entry
	ended bool
}

type entry struct{ clock, hash uint64 }

func (l *ledger) add(line string) error {
	var step int
	var e entry
	var tsc, random, signals uint64
	switch _, err := fmt.Sscanf(line, "%d %d %d %d %d %d", &step, &e.clock, &tsc, &random, &signals, &e.hash); {
	case !l.ended && line == fmt.Sprint("end ", len(l.steps)):
		l.ended = true
		return nil
	case err != nil || l.ended:
		return wrongf("after %d steps the job prints %q", len(l.steps), line)
	}
	var last entry
	if len(l.steps) > 0 {
		last = l.steps[len(l.steps)-1]
	}
	switch {
	case step != len(l.steps):
		return wrongf("step %d follows step %d", step, len(l.steps)-1)
	case e.hash != mix(mix(mix(mix(last.hash, e.clock), tsc), random), signals):
		return wrongf("step %d continues another history", step)
	case e.clock < last.clock:
		return wrongf("the clock goes back by %d ns in step %d", last.clock-e.clock, step)
	}
	l.steps = append(l.steps, e)
	return nil
}

// records returns what a chore has written that runs in every nth step.
func (l *ledger) records(n int) (all []string) {
	for s := n - 1; n > 0 && s < len(l.steps); s += n {
		all = append(all, fmt.Sprintf("%08d %016x\n", s, l.steps[s].hash))
	}
	return all
}

// compare returns an error that names the first line in which got differs from the records.
func compare(what, got string, records []string) error {
	for i, want := range records {
		var ok bool
		if got, ok = strings.CutPrefix(got, want); !ok {
			return wrongf("record %d of %d in %s is %.26q, want %q", i, len(records), what, got, want)
		}
	}
	if got != "" {
		return wrongf("%s has %d bytes after its %d records: %.60q", what, len(got), len(records), got)
	}
	return nil
}
