package cluster

import (
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"mosix/internal/feature"
	"mosix/lab"
	"mosix/test/heavy"
)

// labs counts the labs of Start, to give each a name of its own.
var labs atomic.Int64

// Need skips t if heavy tests do not run now, or if this machine allows no lab.
func Need(t testing.TB) {
	t.Helper()
	heavy.Test(t)
	feature.NeedLab(t)
}

// Start creates a lab for a test and removes it when the test ends. It skips the test as Need
// does. The agents move nothing by themselves, unless o.Policy is set. An error in an agent's log
// fails the test, unless the test has called ExpectErrors. For a benchmark, n1 gets AddSleepers.
func Start(t testing.TB, o lab.Options) *Cluster {
	t.Helper()
	heavy.Test(t)
	return StartCore(t, o)
}

// StartCore is Start for test/core, whose tests are not heavy.
func StartCore(t testing.TB, o lab.Options) *Cluster {
	t.Helper()
	feature.NeedLab(t)
	o.Name = fmt.Sprintf("%.19s-%d-%d", o.Name, os.Getpid(), labs.Add(1)) // at most 32 letters
	if o.Policy == "" {
		o.Policy = "none"
	}
	c, err := Up(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.CheckLogs(); err != nil {
			t.Error(err)
		}
		c.checkEvents(t)
		if err := c.Down(); err != nil {
			t.Error(err)
		}
	})
	if _, ok := t.(*testing.B); ok { // it measures agents as users have them, which record nothing
		err = c.AddSleepers("n1")
	} else {
		err = c.Record()
	}
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// Says returns the last log lines of all agents about process pid of n1, and their last warnings
// and errors.
func (c *Cluster) Says(pid int) string {
	if pid == 0 {
		return "" // the process never printed its PID
	}
	var b strings.Builder
	for _, n := range c.Nodes() {
		text, err := c.AgentLog(n.Name)
		if err != nil {
			continue // the other logs may help
		}
		var own, others []string // others has warnings and errors of any subject
		for line := range strings.Lines(text) {
			switch {
			case strings.Contains(line, fmt.Sprintf("=%d@n1 ", pid)):
				own = append(own, line)
			case !strings.Contains(line, "level=INFO") && !strings.Contains(line, "level=DEBUG"):
				others = append(others, line)
			}
		}
		last := func(lines []string, n int) string { return strings.Join(lines[max(0, len(lines)-n):], "") }
		fmt.Fprintf(&b, "--- log of %s about the process:\n%s--- its other warnings and errors:\n%s", n.Name, last(own, 60), last(others, 10))
	}
	return b.String() + "--- the last events of its machines:\n" + c.Recording().Last(fmt.Sprintf("n1/%d/", pid))
}
