package usage

import (
	"fmt"
	"testing"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/test/cluster"
)

// TestOlderHostGetsOnlyUnprotected: an idle node that cannot protect gets a process only after a rule
// has switched its protection off.
func TestOlderHostGetsOnlyUnprotected(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "olderhost", Nodes: 2, CPUs: []float64{0.1}, Policy: "default", Protect: "on",
		Configure: func(_ id.Node, conf *config.Config) { conf.Rules = "/tmp/rules.toml" }})
	u := userOn(t, c, "n1")
	check(t, c.Arm("n2", "agent-without-protection error"))
	_, err := c.AgentKill("n2")
	check(t, err)
	_, err = c.AgentStart("n2")
	check(t, err)
	u.await("mosixctl status", `Cannot protect guests: n2\.`)

	whyNot := fmt.Sprint("mosixctl why-not ", startLoop(t, c, "n1", ""), startLoop(t, c, "n1", ""), startLoop(t, c, "n1", ""))
	u.await(whyNot, `stays: it may not move to n2: its mosixd is too old to protect guests\s+protection no other node can protect it`)
	if n := departures(t, c)["n2"]; n != 0 {
		t.Errorf("%d processes have moved to n2", n)
	}
	runScript(t, c, cluster.Root, `printf '[[rule]]\ncommand = "sh"\nprotect = "off"\n' >/tmp/rules.toml`)
	u.await("mosixctl ps", ` n2 +away .* none +sh`)
}

// TestCopiesAndTakeoversAreShown follows a process through its move and its takeover.
func TestCopiesAndTakeoversAreShown(t *testing.T) {
	cluster.Parallel(t)
	need(t, chromium())
	c := cluster.Start(t, lab.Options{Name: "copies", Nodes: 2, Policy: "none", Protect: "on"})
	u := userOn(t, c, "n1")
	pid := u.sleeper("zebra")
	u.expect("mosixctl migrate "+pid+" n2 2>&1 >/dev/null", 0, `^$`)
	u.expect("mosixctl ps", 0, ` n2 +away .* \d\S*s +\./zebra`)
	u.expect("mosixctl ps --json", 0, `"exists":true`)
	u.expect("mosixctl explain "+pid, 0, `copy +\S+ old: if n2 is lost`)
	u.on("n2").expect("mosixctl ps", 0, ` \? `)

	b := u.browser()
	b.open(pageURL)
	b.await(`$("#safety .verdict").textContent + $$("#jobs .row")`+lastCell, `^Your job is safegood:copy [\d.]+ s old$`)
	u.on("n2").root().run("kill -KILL $(pgrep -x zebra)")
	u.await("mosixctl moves", `n2 +n1 +takeover +moved .* repeats \S+ of work`)
	u.expect("mosixctl events", 0, `takeover +`+pid+`@n1 .* repeats [\d.]+ s`)
	b.await(`$("#moves button").textContent`, `takeoverrepeats [\d.]+ s$`)
}
