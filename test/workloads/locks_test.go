package workloads

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// TestWhatTheUserSaidHolds: locks, --select and rules hold for later children, at home and away, and
// after a crash and a restart of the agent.
func TestWhatTheUserSaidHolds(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "holds", Nodes: 2, Policy: "none", Configure: func(_ id.Node, conf *config.Config) {
		conf.Rules = "/tmp/rules.toml" // path inside the node
	}})
	prints := func(line string) (out string) {
		t.Helper()
		if _, ok := wait.Until(time.Minute, func() bool { out, _ = c.Shell("n1", cluster.User1, line); return out != "" }); !ok {
			t.Fatalf("%s prints nothing", line)
		}
		return out
	}
	says := func(pid, want string) {
		t.Helper()
		if out := prints("mosixctl explain " + pid); !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
			t.Errorf("want %q in\n%s", want, out)
		}
	}
	agent := func(_ lab.Agent, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	prints(`printf '[[rule]]\ncommand = "the_nightly_job.py"\nrequire = "cpus > 9999"\n' >/tmp/rules.toml; cat >job.py <<'E'
import os, sys, time
while not os.path.exists(sys.argv[1]): time.sleep(0.05)
if os.fork() == 0:
    os.setsid()
    if os.fork() != 0: os._exit(0)
    open(sys.argv[1] + ".pid", "w").write(str(os.getpid()))
time.sleep(600)
E
cp job.py the_nightly_job.py; echo done`)
	start := func(line string) string { return prints(line + " >/dev/null 2>&1 </dev/null & echo $!") }
	daemonOf := func(name string) string { return prints(fmt.Sprintf("touch %s; cat %[1]s.pid", name)) }
	here, away, ruled := start("python3 job.py here"), start("python3 job.py away"), start("python3 -u the_nightly_job.py ruled")
	start(`mosixctl run --select 'name == "n1"' -- python3 job.py chosen`)
	chosen := daemonOf("chosen")
	prints("mosixctl lock " + here + " " + away + " && mosixctl migrate " + away + " n2 && mosixctl migrate " + ruled + " n2 && echo done")
	locked := []string{here, away, daemonOf("away")}
	if p, err := c.Process("n1", number(locked[2])); err != nil || !p.Pinned {
		t.Errorf("the grandchild of a locked guest: %+v, %v", p, err)
	}
	prints("mosixctl lock " + start("sleep 600") + " && echo saved") // the children are now in the file

	for i, end := range []func(id.Node) (lab.Agent, error){c.AgentKill, c.AgentStop} {
		agent(end("n1"))
		agent(c.AgentStart("n1"))
		prints("mosixctl status | grep 'n2 .*alive'")
		if i == 0 {
			locked = append(locked, daemonOf("here"))
		}
		for _, pid := range locked {
			says(pid, "It is locked")
		}
		prints("mosixctl explain " + chosen + " | tr -s ' \n' ' ' | grep -e 'not fit --select'")
		prints("mosixctl explain " + ruled + " | tr -s ' \n' ' ' | grep 'the_nightly_job.py\" requires'")
	}
	prints("mosixctl unlock " + here + " && echo done")
	if p, err := c.Process("n1", number(locked[3])); err != nil || p.Pinned {
		t.Errorf("the grandchild of an unlocked process: %+v, %v", p, err)
	}
	says(locked[2], "descends from the locked process "+away)
}

// TestLockedGuestsStay: the balancer of a busy host does not send locked guests to their idle home.
func TestLockedGuestsStay(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "lockedguests", Nodes: 2, CPUs: []float64{0.3}, Policy: "default"})
	out, err := c.Shell("n1", cluster.User1, `mosixctl lock $$; for i in 1 2 3 4 5 6; do sh -c 'while :; do :; done' >/dev/null 2>&1 </dev/null & echo $!; done`)
	pids := strings.Fields(out)
	if err != nil || len(pids) != 6 {
		t.Fatal(out, err)
	}
	for _, pid := range pids {
		if r, err := c.Migrate("n1", cluster.User1, number(pid), "n2"); err != nil || r.Result != api.ResultMoved {
			t.Fatalf("%+v, %v", r, err)
		}
	}
	oneIsHome := func() bool { // asks without a command, which would be load on the node
		var st api.Status
		return c.Get("n2", "/v1/status", &st) == nil && slices.ContainsFunc(st.Nodes, func(n api.Node) bool { return n.Self && n.Guests < len(pids) })
	}
	if _, ok := wait.Until(2*time.Minute, func() bool {
		log, _ := c.AgentLog("n2")
		return strings.Contains(log, "a locked guest stays") || oneIsHome()
	}); !ok || oneIsHome() {
		events, _ := c.Shell("n2", cluster.Root, "mosixctl events")
		t.Fatalf("the balancer has not tried to move a guest, or has moved it\n%s\n%s", events, c.Says(number(pids[0])))
	}
	if out, err := c.Shell("n1", cluster.User1, "mosixctl unlock "+strings.Join(pids, " ")); err != nil {
		t.Fatal(out, err)
	}
	if _, ok := wait.Until(3*time.Minute, oneIsHome); !ok {
		t.Errorf("all guests stay without their locks\n%s", c.Says(number(pids[0])))
	}
}
