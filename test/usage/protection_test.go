package usage

import (
	"fmt"
	"testing"

	"mosix/lab"
	"mosix/test/cluster"
	"mosix/test/wait"
)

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
	u.on("n2").root().run("pkill -KILL -x mosix-guest")
	u.await("mosixctl moves", `n2 +n1 +takeover +moved .* repeats \S+ of work`)
	u.expect("mosixctl events", 0, `takeover +`+pid+`@n1 .* repeats [\d.]+ s`)
	b.await(`$("#moves button").textContent`, `takeoverrepeats [\d.]+ s$`)
}

// TestLimitIsShown fills home's link with the copies of a guest that rewrites its memory between two messages.
func TestLimitIsShown(t *testing.T) {
	cluster.Parallel(t)
	need(t, "python3")
	c := cluster.Start(t, lab.Options{Name: "limit", Nodes: 2, Policy: "none", Protect: "on", Link: "vpn"})
	u := userOn(t, c, "n1")
	u.expect("mosixctl status --json | grep '\"limit\"'", 1, `^$`)
	u.write("writer.py", `import os, socket, time
a, b = socket.socketpair()
data = os.urandom(4 << 20)
open("ready", "w").close()
while not os.path.exists("go"):
    time.sleep(0.1)
while True:
    data = os.urandom(4 << 20)
    a.send(b"x")
    b.recv(1)
`)
	u.run("python3 writer.py </dev/null >/dev/null 2>&1 &")
	pid := u.await("test -e ready && pgrep -x python3", `^\d+$`)
	u.run("mosixctl lock " + pid + " && mosixctl migrate " + pid + " n2 && touch go")
	u.await("mosixctl status", `n1 is at its limit as a home: copies fill \d+ % of its link`)
	u.await("mosixctl why-not "+pid, `limit +.*--protect off it could run roughly [\d.]+ times as fast, but .* lost`)
}

// TestRunProtect checks that the flag reaches descendants, also after a restart of the agent, and no other process.
func TestRunProtect(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "runprotect", Nodes: 2, Protect: "on"})
	u := userOn(t, c, "n1")
	cases := []struct{ line, want string }{
		{`mosixctl run --protect off -- sh -c 'setsid sleep 1000 &'`, `"exists":false.*--protect off`},
		{`mosixctl run --protect strict -- sleep 1001`, `"exists":true`},
		{`mosixctl run --protect off -- mosixctl run --protect on -- sleep 1002`, `"exists":true`},
		{`sleep 1003`, `"exists":true`},
	}
	var pids []string
	for i, x := range cases {
		u.run(x.line + " </dev/null >/dev/null 2>&1 &")
		pids = append(pids, u.await(fmt.Sprintf("pgrep -xf 'sleep %d'", 1000+i), `^\d+$`))
	}
	_, err := c.AgentStop("n1")
	check(t, err)
	u.expect("mosixctl run --protect strict -- true", 125, `was not started`)
	u.expect("mosixctl run --protect off --dry-run echo ::: 1", 0, `^echo 1$`)
	_, err = c.AgentStart("n1")
	check(t, err)
	check(t, c.WaitReady(wait.Patience, nil))
	for i, x := range cases {
		u.expect("mosixctl migrate "+pids[i]+" n2 2>&1 >/dev/null", 0, `^$`)
		u.expect("mosixctl ps --json", 0, x.want)
		u.run("mosixctl migrate " + pids[i] + " home")
	}
	u.expect("mosixctl run --protect of -- true", 125, `want on, strict or off`)
}
