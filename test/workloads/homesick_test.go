package workloads

import (
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// TestHomesick checks that a guest goes home by itself when it begins to make many forwarded calls.
// A busy home may try it again, but it comes back, and a process that computes leaves.
func TestHomesick(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "homesick", Nodes: 2, Protect: unprotected, CPUs: []float64{0.5}, Policy: "default"})
	start := func(command string) int {
		t.Helper()
		out, err := c.Shell("n1", cluster.User1, "sh -c '"+command+"' > /dev/null 2>&1 & echo $!")
		pid, err2 := strconv.Atoi(strings.TrimSpace(out))
		if err != nil || err2 != nil {
			t.Fatalf("%q, %v, %v", out, err, err2)
		}
		t.Cleanup(func() { _, _ = c.Shell("n1", cluster.Root, "kill -9 "+strconv.Itoa(pid)) })
		return pid
	}
	row := func(pid int) api.Process {
		p, err := c.Process("n1", pid)
		if err != nil {
			t.Fatalf("the process has ended: %v", err)
		}
		return p
	}
	asRoot := func(command string) {
		t.Helper()
		if out, err := c.Shell("n1", cluster.Root, command); err != nil {
			t.Fatal(err, out)
		}
	}
	asRoot("mosixctl stay") // or the balancer may move the process before the command does
	// It computes until it gets SIGUSR1, and then opens a file in a loop. At home this needs no
	// forwarded call.
	talker := start("trap \"told=1\" USR1; while [ -z \"$told\" ]; do :; done; while :; do : < /etc/passwd; done")
	if r, err := c.Migrate("n1", cluster.User1, talker, "n2"); err != nil || r.Result != api.ResultMoved {
		t.Fatalf("%+v, %v", r, err)
	}
	asRoot("mosixctl nostay; kill -USR1 " + strconv.Itoa(talker))
	var away api.Process
	if _, ok := wait.Until(90*time.Second, func() bool {
		p := row(talker)
		if p.State == api.ProcessAway {
			away = p
		}
		return p.State == api.ProcessHome
	}); !ok {
		t.Fatalf("the guest makes many forwarded calls, but stays away: %+v\n%s", away, c.Says(talker))
	}
	// This reason holds only for some seconds after a stay.
	var out string
	if _, ok := wait.Until(30*time.Second, func() bool {
		out, _ = c.Shell("n1", cluster.User1, "mosixctl why-not "+strconv.Itoa(talker))
		return strings.Contains(out, "away it waited for home")
	}); !ok {
		t.Errorf("mosixctl why-not gives another reason: %q\n%s", out, c.Says(talker))
	}
	// The host has decided, and home knows why.
	out, _ = c.Shell("n1", cluster.User1, "mosixctl explain "+strconv.Itoa(talker))
	if !regexp.MustCompile(`came home from n2, because its (system calls waited|calls and copies cost)`).MatchString(out) {
		t.Errorf("mosixctl explain does not say why the guest came home:\n%s", out)
	}
	var other int
	for range 2 {
		other = start("while :; do :; done")
	}
	// One of the other processes must leave the busy node.
	var gone id.HomePID
	if _, ok := wait.Until(60*time.Second, func() bool {
		var ps api.Processes
		if err := c.Mosixctl("n1", cluster.User1, &ps, "ps"); err != nil {
			t.Fatal(err)
		}
		for _, p := range ps.Processes {
			if p.State == api.ProcessAway && p.Home == "n1" && p.PID != id.HomePID(talker) {
				gone = p.PID
			}
		}
		return gone != 0
	}); !ok {
		out, _ = c.Shell("n1", cluster.User1, "mosixctl status; mosixctl why-not "+strconv.Itoa(other))
		t.Errorf("no process leaves a node with half a processor and three computing processes\n%s\n%s", out, c.Says(talker))
	}
	if _, ok := wait.Until(90*time.Second, func() bool { return row(talker).State == api.ProcessHome }); !ok {
		t.Errorf("the process stays away: %+v\n%s", row(talker), c.Says(talker))
	}
}
