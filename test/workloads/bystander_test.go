package workloads

import (
	"fmt"
	"strings"
	"testing"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// hasCounts is a shell command that succeeds if a process has a page of counts (decision 0006).
const hasCounts = `grep -q 'r-xp 00000000 00:00 0 *$' /proc/%d/maps`

// TestParentsAreLeftAlone moves the child of a parent that waits in various ways. Only a parent
// that cannot notice a stop, and that could move itself, may be woken or changed.
func TestParentsAreLeftAlone(t *testing.T) {
	cluster.Parallel(t)
	w := Workload{Name: "bystander", Uses: []string{"bystander"}}
	build(t, w)
	files, _ := programs.BuildAll([]Workload{w})
	c := cluster.Start(t, lab.Options{Name: "bystander", Nodes: 2, Bind: files, Policy: "none", Configure: func(node id.Node, conf *config.Config) {
		conf.Rules, conf.LeaveParents = "/tmp/rules.toml", node == "n2"
	}})
	if out, err := c.Shell("n1", cluster.Root, `printf '[[rule]]\ncommand = "ruled"\nmove = "never"\n' > /tmp/rules.toml`); err != nil {
		t.Fatal(out, err)
	}
	for _, x := range []struct {
		how          string
		patched      bool // while it is in its first wait
		patchedLater bool // when it waits for its child afterwards
	}{
		{"wait4", true, true}, {"waitid", true, true},
		{"read", true, true}, {"write", true, true}, {"sigtimedwait", true, true}, {"sigsuspend", true, true},
		{"epoll", true, true}, {"poll", true, true}, {"select", true, true}, {"sleep", true, true},
		{"thread", true, true}, {"busy", true, true}, {"recvmsg", false, true},
		{"undumpable", false, false}, {"locked", false, false}, {"ruled", false, false}, {"key", false, false},
	} {
		t.Run(x.how, func(t *testing.T) {
			home, host := id.Node("n1"), "n2"
			if x.how == "key" {
				home, host = "n2", "n1"
			}
			await := func(as lab.As, format string, args ...any) (out string) {
				t.Helper()
				line := fmt.Sprintf(format, args...)
				var err error
				if _, ok := wait.Until(patience, func() bool { out, err = c.Shell(home, as, line); return err == nil }); !ok {
					t.Fatalf("%s: %v: %s", line, err, out)
				}
				return out
			}
			move := func(pid int, to string) {
				t.Helper()
				if r, err := c.Migrate(home, cluster.User1, pid, to); err != nil || r.Result != api.ResultMoved {
					t.Fatalf("%v: %s %v %s", err, r.Result, r.Refusals, r.Error)
				}
			}
			await(cluster.User1, `sh -c '%s %s; echo $? > %[2]s.status' > %[2]s.out 2>&1 &`, Program("bystander"), x.how)
			var parent, child, shell int
			if _, err := fmt.Sscan(await(cluster.User1, `read p c < %s.pids && echo $p $c $(cut -d' ' -f4 /proc/$p/stat)`, x.how), &parent, &child, &shell); err != nil {
				t.Fatal(err)
			}
			switch x.how {
			case "locked":
				await(cluster.User1, "mosixctl lock %d && mosixctl unlock %d", parent, child)
			case "ruled":
				await(cluster.User1, "mosixctl explain %d | grep -q 'rule for'", parent)
			}
			// A stop makes a thread sleep once more, and the kernel counts that.
			sleeps := `grep -h ^voluntary /proc/%[1]d/task/*/status`
			if x.how != "busy" {
				sleeps = `! grep -q '^State:.[^S]' /proc/%[1]d/task/*/status && ` + sleeps
			}
			before := await(cluster.Root, sleeps, parent)
			move(child, host)
			if x.how == "key" {
				move(child, api.ToHome)
				move(child, host)
			} else {
				await(cluster.Root, hasCounts, shell) // the agent looks at the parent first
			}
			if x.patched {
				await(cluster.Root, hasCounts, parent)
			}
			_, err := c.Shell(home, cluster.Root, fmt.Sprintf(hasCounts, parent))
			if woken := await(cluster.Root, sleeps, parent) != before; woken != x.patched || (err == nil) != x.patched {
				t.Errorf("the parent was woken: %v, has a page of counts: %v; want %v", woken, err == nil, x.patched)
			}
			await(cluster.User1, "touch %s.go", x.how)
			if x.patchedLater {
				await(cluster.Root, hasCounts, parent)
			}
			if out := await(cluster.User1, "touch %s.end; cat %[1]s.out && grep . %[1]s.status", x.how); strings.TrimSpace(out) != "0" {
				t.Errorf("the parent has ended with: %s", out)
			}
		})
	}
}
