package workloads

import (
	"strings"
	"testing"
	"time"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// TestUsersDecide follows two users. n1 moves all programs, and n2 only offered ones.
func TestUsersDecide(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "users", Nodes: 2, Configure: func(node id.Node, conf *config.Config) {
		if node == "n2" {
			conf.Move = config.MoveOffered
		}
	}})
	one, two := cluster.User1, lab.As{User: "user2"}
	// says runs a line once. Its output must have each of want, except those that begin with !.
	says := func(node id.Node, as lab.As, line string, want ...string) string {
		t.Helper()
		out, err := c.Shell(node, as, line)
		for _, w := range want {
			if text, not := strings.CutPrefix(w, "!"); strings.Contains(out, text) == not {
				t.Errorf("%s: want %q in\n%s", line, w, out)
			}
		}
		if err != nil {
			t.Fatalf("%s: %v: %s", line, err, out)
		}
		return out
	}
	start := func(node id.Node, as lab.As, prefix string) string {
		return says(node, as, prefix+" sleep 600 >/dev/null 2>&1 & until grep -q '(sleep) S' /proc/$!/stat; do sleep 0.01; done; echo $!")
	}
	runsOn := func(pid string) id.Node {
		p, _ := c.Process("n1", number(pid))
		return p.Where
	}
	const file, never = "~/.config/mosix/rules.toml", `printf '[[rule]]\ncommand = "sl*p"\nmove = "never"\n' >new; mkdir -p .config/mosix; mv new `
	mine, theirs := start("n1", one, ""), start("n1", two, "")
	says("n1", one, "mosixctl migrate "+mine+" n2")
	says("n1", two, "mosixctl migrate "+theirs+" n2")

	says("n1", one, "mosixctl stay", "user1 on n1 stay at home", "1 process came home")
	says("n1", one, "mosixctl explain "+mine, "keeps all programs at home", "because its user keeps it at home")
	says("n1", one, "! mosixctl stay --system 2>&1", "only root")
	says("n1", one, "mosixctl migrate "+mine+" n2; mosixctl nostay", "may move")

	says("n1", one, never+file)
	if _, ok := wait.Until(time.Minute, func() bool { return runsOn(mine) == "n1" }); !ok || runsOn(theirs) != "n2" {
		t.Errorf("after user1's rule, its process runs on %s, and that of user2 on %s", runsOn(mine), runsOn(theirs))
	}
	// After a plain mosixctl run, this asks for the move. The placement may have seen another program.
	placed := func(as lab.As, pid string, want id.Node) {
		t.Helper()
		if out := says("n1", as, "mosixctl run-mover "+pid+" n2 nice 3</dev/null 2>&1"); runsOn(pid) != want || want == "n1" && out != "" {
			t.Errorf("the placed process %s runs on %s, want %s: %s", pid, runsOn(pid), want, out)
		}
	}
	placed(one, mine, "n1")
	other := start("n1", two, "")
	says("n1", cluster.Root, "mosixctl stay")
	placed(two, other, "n1")
	says("n1", cluster.Root, "mosixctl nostay")
	placed(two, other, "n2")
	says("n1", one, "mosixctl why-not "+mine, `the rule for "sl*p" in /home/user1/.config/mosix/rules.toml`)
	says("n1", two, "mosixctl why-not "+mine, "A rule of its user", "!sl*p")
	says("n1", one, "echo 'hunter2 = 1' >>"+file+"; ! mosixctl rules 2>&1", "stay at home", `line 4: key "rule.hunter2"`)
	says("n1", two, "mosixctl explain "+mine+"; mosixctl events", "cannot be read", "!hunter2")
	says("n1", two, "mosixctl migrate "+theirs+" home; mosixctl explain "+theirs, "!its user")
	says("n1", two, "mosixctl explain "+start("n1", two, "mosixctl run --stay --"), "run --stay has started it")

	const notOffered = "only programs that their users offer"
	plain := start("n2", one, "")
	says("n2", one, "mosixctl explain "+plain, notOffered)
	for _, run := range []string{"", "--on home"} {
		says("n2", one, "mosixctl run "+run+" -- sh -c 'sleep 600 >/dev/null 2>&1 & mosixctl explain $!'", "balancer", "!"+notOffered)
	}
	says("n2", one, "mosixctl run --queue 'mosixctl explain $$; : {}' ::: 1", "balancer", "!"+notOffered)
	says("n2", one, "mosixctl offer; mosixctl explain "+plain, "are offered", "!"+notOffered)
	says("n2", one, "mosixctl nooffer; mosixctl explain "+plain, notOffered)
	says("n2", one, "mosixctl migrate "+plain+" n1; mosixctl migrate "+plain+" home; mosixctl explain "+plain, "!"+notOffered)
}
