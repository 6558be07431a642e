package usage

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/internal/identity"
	"mosix/lab"
	"mosix/test/cluster"
)

// TestOtherNodes gives commands on n1, which has the authority, and on n2. n3 trusts no node.
func TestOtherNodes(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "remote", Nodes: 3, Configure: func(n id.Node, c *config.Config) {
		if c.Trust = config.Default().Trust; n == "n3" {
			c.Trust = config.TrustNone
		}
	}})
	check(t, os.Link(filepath.Join(c.AuthorityDir(), identity.AuthorityKeyFile), filepath.Join(c.StateDir("n1"), identity.AuthorityKeyFile)))
	n1, n2 := userOn(t, c, "n1"), userOn(t, c, "n2")
	own, far := n1.sleeper("near"), n2.sleeper("far")+"@n2"
	n2.sleeper("far")

	// The name alone gives no rights. The refusal has the line that does.
	const allow = `mkdir -p ~/.config/mosix && echo 'n1' >>~/.config/mosix/trusted_nodes`
	n1.expect("mosixctl ps --node n2 -a | grep 'far 360[0]'", 1, `^$`)
	n1.expect("mosixctl explain "+far+" || :", 0, `(?s)does\s+not\s+trust\s+its\s+namesake`)
	n1.expect("mosixctl migrate "+far+" n3", 3, allow)
	n1.expect("mosixctl stay --node n2", 1, allow)
	n1.expect("mosixctl rehome "+own+" n2", 3, allow)
	n2.run(allow)
	n2.su("user2").run(allow)

	n1.expect("mosixctl migrate near far@n2 n3", 0, `^(.* moved from n[12] to n3.*\n?){3}$`)
	n1.await("mosixctl ps -A", `^.*\n *`+own+`@n1 +n3 +away .*near 3600(\n.*@n2 +n3 .*far 3600){2}$`)
	n1.await("mosixctl lock "+far+"; mosixctl ps -Aq --state locked --on N3 -u user1 -C 'f*'", `^`+far+`$`)
	n1.expect("mosixctl explain "+far, 0, `(?s)you may move it.*It is locked`)
	n1.expect("mosixctl events -A", 0, `(?s)n1: `+own+`@n1 moved.*n2: by command: lock`)
	n1.root().run("mosixctl block --node n2")
	n2.expect("mosixctl owner", 0, `blocked +yes`)
	n1.expect("mosixctl migrate near 99999 n2", 3, `(?s)blocked.*no such process`)

	// Rights.
	n1.expect("mosixctl unblock --node n2", 1, `only root`)
	n1.su("user2").expect("mosixctl migrate "+far+" home", 3, `another user`)
	n1.su("user2").expect("mosixctl ps --node n2", 0, far+` .*\(another user's\)`)
	n1.root().expect("mosixctl migrate --allow-privileged "+n2.root().sleeper("daemon")+"@n2 n1", 3, `only on its own node`)
	n1.root().expect("mosixctl expel --node n3", 1, `does not trust`)
	n2.root().expect("mosixctl block --node n1", 1, `does not trust`)
	n2.expect("mosixctl migrate "+own+"@n1 home", 3, `does not trust`)
	n2.root().await("mosixctl ps -A", own+`@n1 .*\(another user's\)`)
	n3 := n1.on("n3")
	guarded := n3.sleeper("guarded")
	n1.root().run("mosixctl unblock --node n2")
	n3.run("mosixctl migrate guarded n2")
	n1.root().expect("mosixctl migrate --node n2 "+guarded+"@n3 n1", 3, `does not trust`) // n2 trusts n1, but the home does not
	n1.root().expect("mosixctl expel --node n2", 0, `1 process moved`)
	n1.root().run("mosixctl cluster promote n2")
	n2.root().expect("mosixctl bring --node n1", 0, `1 process moved`)

	check(t, c.Link("n1", "n2", true)) // n3 still reaches both, and lists its guests
	n1.await("mosixctl ps -A", far+` +n3 +away .* - `)
}

func TestJobsOfTheShell(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "jobs", Bind: []string{source(t, "packaging/profile.sh")}})
	shell := userOn(t, c, "n1").terminal("bash --norc")
	shell.press("sleep 1001 & mosixctl lock %1; mosixctl ps\r", `home,locked .*sleep 1001`)
	shell.press("sleep 1002 | sleep 1003 & mosixctl lock %1\r", `only your shell knows`)
	shell.press(". profile.sh; mosixctl migrate %2 n2; mosixctl ps --on n2\r", `COMMAND *\n.*sleep 1002 *\n.*sleep 1003`)
	shell.press("mosixctl lock %7; echo status $?\r", `(?s)no such job.*status 2`)
	shell.press("mosixctl checkpoint %2 saved\r", `Saved 2 processes`)
	for name, line := range map[string]string{"bash": "bash --norc", "zsh": "zsh -f"} {
		t.Run(name, func(t *testing.T) {
			need(t, name)
			shell := userOn(t, c, "n1").terminal(line)
			shell.press(". profile.sh; mkdir "+name+"; cd "+name+"; sleep 1004 & (sleep 1005 | sleep 1006; :) & echo $((6*7))\r", `42`)
			shell.press("until [ $(pgrep -cP $! -x sleep) = 2 ]; do sleep 0.02; done; mosixctl --json=false checkpoint %2 saved\r", `Saved 3 processes`)
			shell.press("mosixctl migrate %sleep n2 >/dev/null; mosixctl events --pid=%1 | wc -l | sed 's/^[1-9].*/some&/'\r", `some\d`)
			shell.press("clear; mosixctl run --on home -- sh -c 'echo \"<$0 $1 $MOSIX_JOBS>\"' %1 %9\r", `<%1 %9 >`)
			shell.press(". ../profile.sh; alias env='env '\r", ``)
			shell.press("clear; env mosixctl version; mosixctl why-not %1 | wc -l | sed 's/^[1-9].*/more&/'\r", `(?s)mosixctl \S+.*more\d`)
			shell.press("mosixctl attach %9; echo status $?\r", `(?s)no such job.*status 2`)
		})
	}
}

// TestDoctor causes problems. It types the doctor's advice where a lab can follow it.
func TestDoctor(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "doctor", Policy: "default", Clock: map[id.Node]time.Duration{"n2": time.Hour}})
	u := userOn(t, c, "n1")
	const problems = "mosixctl doctor | grep -A1 PROBLEM"
	const onlyClock = `^PROBLEM +The clock .* n2 \(by (1h|59m).*\n.*timedatectl.*$`
	u.await(problems, onlyClock)
	u.root().run("mosixctl block; mosixctl stay; mosixctl owner here")
	u.expect("mosixctl doctor", 1, `(?s)is blocked.*owner present.*at home`)
	u.on("n2").await(problems, `cannot go to n1.\s+\$ mosixctl doctor --node n1`)
	u.on("n2").expect("mosixctl doctor --node n1", 1, `is blocked`)
	u.root().run(problems + ` | sed -n 's/.*\$ sudo mosixctl/mosixctl/p' | sh -e`)
	u.await(problems, onlyClock)

	check(t, c.Link("n1", "n2", true))
	u.await("mosixctl status", `n2 +(dead|suspect)`)
	u.await("mosixctl doctor", `(?s)No other node is alive.*firewall may close the ports 7946 to 7948`)

	const stopped = "mosixctl --socket /none doctor --config test.toml"
	r := u.root()
	r.expect("echo 'prot = 1' >test.toml; "+stopped, 1, `key "prot"`)
	r.expect(`echo 'state_dir = "/tmp/new"' >test.toml; `+stopped, 1, `not in a cluster.\s+\$ sudo mosixctl cluster init`)
	r.expect(`sed 's/^name = .*/name = "x"/' `+lab.Root+`/state/mosixd.toml >test.toml; `+stopped, 1, `(?s)Set name = "n1".*uses the TCP port 7946.*agent start`)
}
