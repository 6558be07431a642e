package outage

import (
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"mosix/internal/feature"
	"mosix/internal/id"
	"mosix/node/api"
	"mosix/test/cluster"
)

const (
	ownConfig    = " --config " + own + "/mosixd.toml"
	initIfNeeded = "mosixctl cluster init --if-needed" + ownConfig
)

// script runs the commands of an administrator's script on the machines of bare.
type script struct {
	t *testing.T
	c *cluster.Cluster
}

// expect runs a command as root. Its exit status must be code, and its output must match pattern.
func (s script) expect(node id.Node, command string, code int, pattern string) string {
	s.t.Helper()
	out := onNode(s.t, s.c, node, "("+command+"); echo \"status $?\"")
	out, ok := strings.CutSuffix(out, fmt.Sprintf("status %d\n", code))
	if !ok || !regexp.MustCompile("(?s)"+pattern).MatchString(out) {
		s.t.Fatalf("on %s: %s\n%s\nwant status %d and %q", node, command, out, code, pattern)
	}
	return out
}

// token runs a command that prints an api.Token in its last line.
func (s script) token(node id.Node, command, pattern string) (k api.Token) {
	s.t.Helper()
	out := s.expect(node, command+" --json", 0, pattern)
	if err := json.Unmarshal([]byte(out[strings.Index(out, "{"):]), &k); err != nil {
		s.t.Fatal(err)
	}
	return k
}

func joinWith(k api.Token) string { return "echo " + k.Token + " | mosixctl cluster join" + ownConfig }

// TestRepeating runs init, join and leave with --if-needed: twice, and after interruptions.
func TestRepeating(t *testing.T) {
	cluster.Parallel(t)
	const (
		stop  = "mosixctl agent stop" + ownConfig
		leave = "mosixctl cluster leave" + ownConfig
		state = own + "/state"
	)
	s := script{t, bare(t, "repeating", 2)}
	// This init was interrupted before the certificate.
	authority := s.expect("n1", "mosixctl cluster init "+state+" >/dev/null && cat "+state+"/authority.key", 0, "")
	first := s.token("n1", initIfNeeded, `"unchanged":false`)
	s.expect("n1", "cat "+state+"/authority.key", 0, regexp.QuoteMeta(authority))
	second := s.token("n1", initIfNeeded, `"unchanged":true`)
	s.expect("n1", initIfNeeded, 0, `(?s)^unchanged.*cluster join\n.*\n  mosix-`)
	s.expect("n1", joinWith(first)+" --if-needed", 0, `unchanged`)

	// n2 has made a cluster of its own by mistake. Its agent runs.
	join := joinWith(second) + " --if-needed"
	foreign := s.token("n2", initIfNeeded, "")
	s.expect("n2", join, 1, `another cluster.*--replace`)
	s.expect("n2", join+" --replace --json", 0, `"by":"n1".*"peers":1,"unchanged":false`)
	s.expect("n2", joinWith(foreign)+" --if-needed", 1, `another cluster`)
	s.expect("n1", ctl+"cluster token revoke "+second.ID, 0, "")
	pid := s.expect("n2", "pgrep -x mosixd", 0, "")
	s.expect("n2", join, 0, `^unchanged`)
	s.expect("n2", join+" --replace --json", 0, `"peers":1,"unchanged":true`)
	s.expect("n2", initIfNeeded, 0, `no token.*unchanged`)
	s.expect("n2", join+" --name other", 1, `"n2", not "other"`)
	s.expect("n2", joinWith(second), 1, `already in a cluster`)
	s.expect("n2", "pgrep -x mosixd", 0, "^"+pid+"$")
	s.expect("n2", ctl+"cluster nodes", 0, `LAST SEEN  VERSION\n +n1 [^\n]* now +[v(]\S+\n\* +n2 [^\n]* now +[v(]\S+\n$`)

	s.expect("n2", stop, 0, "")
	until(t, s.c, time.Minute, "n1 knows that the agent of n2 has stopped", func() bool { return stateAt(s.c, "n1", "n2") == api.NodeLeft })
	s.expect("n1", ctl+"cluster nodes", 0, `n2 +left [^\n]* -\n.*still in the cluster: n2`)
	// This join was interrupted before it had saved the name.
	s.expect("n2", "sed -i 's/^name.*/name = \"host\"/' "+own+"/mosixd.toml", 0, "")
	s.expect("n2", join+" --name n2 --json", 0, `"by":"".*"peers":1,"unchanged":false`)

	// A script does not undo a removal, also if the machine was off and has not heard of it.
	s.expect("n2", stop, 0, "")
	s.expect("n1", ctl+"cluster remove n2", 0, "")
	join = joinWith(s.token("n1", initIfNeeded, `"unchanged":true`)) + " --if-needed"
	s.expect("n2", join, 1, `was removed.*--replace`)
	s.expect("n2", join, 1, `was removed.*--replace`)
	s.expect("n2", stop+" && rm "+state+"/removed && "+join+" --replace --json", 0, `"by":"n1".*"peers":1,`)

	s.expect("n2", stop+" && "+leave, 1, `no agent answers`)
	s.expect("n2", leave+" --if-needed --json", 0, `"told":true,"unchanged":false`)
	s.expect("n2", leave+" --if-needed --json", 0, `"unchanged":true`)
	s.expect("n2", leave+" --if-needed", 0, `^unchanged`)
	s.expect("n2", leave, 1, `not in a cluster`)

	// A lost key is no sign of a leave. An interrupted leave has deleted the members first.
	s.expect("n1", stop+" && echo 10.77.0.2:7946 >"+state+"/members && rm "+state+"/cluster.key", 0, "")
	s.expect("n1", initIfNeeded, 1, `cluster.key is missing`)
	s.expect("n1", leave+" --if-needed", 1, `cannot start the agent.*--force`)
	s.expect("n1", "rm "+state+"/members && "+leave+" --if-needed && ls "+state+"/authority-*/authority.key && test ! -e "+state+"/node.cert", 0, `n1 has left`)
}

// TestJoinWaitsForAPeer closes the port for membership, but not the one that admits machines.
func TestJoinWaitsForAPeer(t *testing.T) {
	cluster.Parallel(t)
	_, err := exec.LookPath("ip")
	feature.Unless(t, err)
	const rule = " ipproto tcp dport 7946 prohibit"
	s := script{t, bare(t, "waiting", 2)}
	join := joinWith(s.token("n1", initIfNeeded, ""))
	s.expect("n2", "ip rule add"+rule, 0, "")
	s.expect("n2", join+" --wait 200ms --json", 0, `found no other node.*no contact with `+s.c.Nodes()[0].Address+`:7946.*"peers":0`)

	s.expect("n2", "mosixctl agent stop"+ownConfig, 0, "")
	joined := make(chan error, 1)
	go func() {
		out, err := tryOnNode(s.c, "n2", join+" --replace --wait 2m && "+ctl+"status")
		if strings.Count(out, " alive") != 2 {
			err = errors.Join(err, errors.New(out))
		}
		joined <- err
	}()
	until(t, s.c, time.Minute, "the agent of n2 runs", func() bool { return alive(s.c, "n2") == 1 })
	s.expect("n2", "ip rule del"+rule, 0, "")
	if err := <-joined; err != nil {
		t.Errorf("status after join: %v", err)
	}
}

// TestRevokingTokens also kills the agent right after a revocation.
func TestRevokingTokens(t *testing.T) {
	cluster.Parallel(t)
	const token = ctl + "cluster token "
	s := script{t, bare(t, "tokens", 2)}
	a, b, kept := s.token("n1", initIfNeeded, ""), s.token("n1", token, ""), s.token("n1", token+"--machines 3", "")
	s.expect("n1", token+"list", 0, fmt.Sprintf(`^ID +MACHINES +MADE +EXPIRES\n%s +any [-0-9: ]+\n%s +any [-0-9: ]+\n%s +3 [-0-9: ]+\n$`, a.ID, b.ID, kept.ID))
	for _, command := range []string{"list", "revoke " + kept.ID} {
		if out, err := s.c.Command("n1", cluster.User1, "sh", "-c", token+command+" 2>&1").Output(); err == nil || !strings.Contains(string(out), "only root") {
			t.Errorf("a user runs token %s: %v\n%s", command, err, out)
		}
	}
	s.expect("n1", token+"revoke "+a.ID[1:], 2, `12 hexadecimal digits`)
	s.expect("n1", token+"revoke "+a.ID, 0, a.ID+` is revoked`)
	s.expect("n1", token+"revoke "+a.Token, 1, `no such token on n1`)
	s.expect("n1", "pid=$(pgrep -x mosixd) && echo "+b.Token+" | "+token+"revoke - --json && kill -9 $pid && while kill -0 $pid; do sleep 0.05; done", 0, `"id":"`+b.ID)
	s.token("n1", initIfNeeded, `"unchanged":false`)
	s.expect("n2", joinWith(a), 1, `token is not valid`)
	s.expect("n2", joinWith(b), 1, `token is not valid`)
	s.expect("n2", joinWith(kept), 0, "")
	s.expect("n1", token+"list --json", 0, `^{"tokens":\[{"id":"`+kept.ID+`","made_unix_ms":\d+,"expires_unix_ms":\d+,"machines":2},`)
	s.expect("n2", token+"list --json", 0, `^{"tokens":\[\]}`)
}

// TestTokenAsArgument checks that a token which ps could show admits no further machine.
func TestTokenAsArgument(t *testing.T) {
	cluster.Parallel(t)
	const token, join = ctl + "cluster token ", "mosixctl cluster join" + ownConfig + " "
	s := script{t, bare(t, "shown", 3)}
	shown := s.token("n1", initIfNeeded, "")
	s.expect("n2", join+shown.Token, 0, `it is revoked now.*n2 is a node`)
	s.expect("n3", joinWith(shown), 1, `token is not valid`)
	s.expect("n2", join+s.token("n1", token, "").Token+" --if-needed", 0, `unchanged.*it is revoked now`)
	s.expect("n2", join+s.token("n1", token, "").Token, 1, `it is revoked now.*already in a cluster`)
	s.expect("n1", token+"list --json", 0, `^{"tokens":\[\]}`)

	single := s.expect("n1", token+"--valid 10m --machines 1 | sed -n 's/.*cluster join //p'", 0, `^mosix-\S+\n$`)
	s.expect("n3", "echo "+strings.TrimSpace(single)+" | "+join+"-", 0, `n3 is a node`)
}

// TestRestoringTheFirstMachine follows docs/cluster.md. The machine n3 takes the place of n1, which dies.
func TestRestoringTheFirstMachine(t *testing.T) {
	cluster.Parallel(t)
	s := script{t, bare(t, "restoring", 3)}
	old := s.token("n1", initIfNeeded, "")
	s.expect("n2", joinWith(old), 0, "")
	s.expect("n1", "until test -s "+own+"/state/members; do sleep 0.05; done", 0, "")
	backup := s.expect("n1", "tar -C "+own+" -cz --exclude=tokens.json --exclude=copies --exclude=speed mosixd.toml state 2>/dev/null | base64 -w0", 0, "")
	s.expect("n1", ctl+"cluster remove --unseen n9 && kill -9 $(pgrep -x mosixd)", 0, "")

	s.expect("n3", "echo "+backup+" | base64 -d | tar -C "+own+" -xz", 0, "")
	s.expect("n3", "mosixctl cluster admit --authority "+own+"/state --state-dir "+own+"/state n1", 0, "")
	next := s.token("n3", initIfNeeded, `"unchanged":false`)
	until(t, s.c, 2*time.Minute, "n2 knows n1 at its new address", func() bool {
		n1 := admitted(t, s.c, "n2")["n1"]
		return n1.State == api.NodeAlive && strings.HasPrefix(n1.Address, s.c.Nodes()[2].Address) && alive(s.c, "n3") == 2
	})
	until(t, s.c, time.Minute, "n1 knows the removal that came after the backup", func() bool {
		_, err := tryOnNode(s.c, "n3", "test -s "+own+"/state/removed")
		return err == nil
	})
	s.expect("n3", ctl+"cluster promote n2 && "+ctl+"cluster token list", 0, `EXPIRES\n`+next.ID+`[^\n]*\n$`)
}
