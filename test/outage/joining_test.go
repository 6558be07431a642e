package outage

import (
	"encoding/json"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"mosix/internal/admission"
	"mosix/internal/id"
	"mosix/internal/identity"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
)

// own is where the machines of bare keep their files. They share most other directories.
const own = "/run/own"

// bare makes machines that have the programs of mosix, but no agent and no certificate. They find each
// other only by what mosix tells them.
func bare(t *testing.T, name string, n int) *cluster.Cluster {
	t.Helper()
	cluster.Need(t)
	c, err := cluster.Up(lab.Options{Name: fmt.Sprintf("%s-%d", name, os.Getpid()), Nodes: n, NoAgents: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Down(); err != nil {
			t.Error(err)
		}
	})
	for _, x := range c.Nodes() {
		onNode(t, c, x.Name, fmt.Sprintf(`mkdir -p %[1]s && cat >%[1]s/mosixd.toml <<'END'
name = %[2]q
state_dir = "%[1]s/state"
run_dir = "%[1]s/run"
mdns = false
metrics = ""
policy = "none"
END`, own, x.Name))
	}
	return c
}

// onNode runs a shell command as root, and returns what it prints.
func onNode(t *testing.T, c *cluster.Cluster, node id.Node, script string) string {
	t.Helper()
	out, err := tryOnNode(c, node, script)
	if err != nil {
		t.Fatalf("on %s: %s\n%v\n%s", node, script, err, out)
	}
	return out
}

func tryOnNode(c *cluster.Cluster, node id.Node, script string) (string, error) {
	out, err := c.Command(node, cluster.Root, "sh", "-c", "exec 2>&1; "+script).Output()
	return string(out), err
}

// joinLine returns a command that joins with the token that cluster init or token has printed.
func joinLine(t *testing.T, text string) string {
	t.Helper()
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, "  mosix-") {
			return joinWith(api.Token{Token: strings.TrimSpace(line)})
		}
	}
	t.Fatalf("no token on a line of its own in:\n%s", text)
	return ""
}

const ctl = "mosixctl --socket " + own + "/run/control.sock "

// alive returns how many nodes are alive for the agent of a node.
func alive(c *cluster.Cluster, at id.Node) (n int) {
	out, _ := tryOnNode(c, at, ctl+"status --json") // while the agent starts, it answers nothing
	return strings.Count(out, `"state":"`+api.NodeAlive+`"`)
}

// TestJoining makes a cluster of three machines, each by one command.
func TestJoining(t *testing.T) {
	cluster.Parallel(t)
	c := bare(t, "joining", 3)
	line := joinLine(t, onNode(t, c, "n1", "mosixctl cluster init --config "+own+"/mosixd.toml"))
	onNode(t, c, "n2", line)
	onNode(t, c, "n3", line)
	until(t, c, 20*time.Second, "each node knows all three", func() bool { return alive(c, "n1") == 3 && alive(c, "n2") == 3 && alive(c, "n3") == 3 })

	if out, err := tryOnNode(c, "n2", line); err == nil || !strings.Contains(out, "already in a cluster") {
		t.Errorf("n2 joins a second time: %v\n%s", err, out)
	}
	if out, err := tryOnNode(c, "n1", "mosixctl cluster init --config "+own+"/mosixd.toml"); err == nil || !strings.Contains(out, "already in a cluster") {
		t.Errorf("n1 makes a second cluster: %v\n%s", err, out)
	}
	if out, err := tryOnNode(c, "n2", ctl+"cluster token"); err == nil || !strings.Contains(out, "n2 cannot admit or remove machines") {
		t.Errorf("n2 makes a token: %v\n%s", err, out)
	}

	// A node that was off finds the cluster again, also if the node that had admitted it is off.
	until(t, c, 10*time.Second, "n3 has saved the address of n2", func() bool {
		out, _ := tryOnNode(c, "n3", "cat "+own+"/state/members")
		return strings.Contains(out, c.Nodes()[1].Address)
	})
	stopAgent(t, c, "n3")
	stopAgent(t, c, "n1")
	startAgent(t, c, "n3")
	until(t, c, 20*time.Second, "n3 is back", func() bool { return alive(c, "n2") == 2 && alive(c, "n3") == 2 })
}

// stopAgent ends the agent of a node of bare.
func stopAgent(t *testing.T, c *cluster.Cluster, node id.Node) {
	t.Helper()
	onNode(t, c, node, "pid=$(pgrep -f '^[^ ]*mosixd --config "+own+"') && kill $pid && while kill -0 $pid; do sleep 0.05; done")
}

// startAgent starts the agent of a node, and waits until it answers.
func startAgent(t *testing.T, c *cluster.Cluster, node id.Node) {
	t.Helper()
	onNode(t, c, node, "(setsid mosixd --config "+own+"/mosixd.toml >>"+own+"/state/mosixd.log 2>&1 &)")
	until(t, c, 20*time.Second, "the agent answers", func() bool { return stateAt(c, node, node) != "" })
}

// stateAt returns the state of a node for the agent of another one.
func stateAt(c *cluster.Cluster, at, node id.Node) string {
	out, _ := tryOnNode(c, at, ctl+"status --json")
	var st api.Status
	_ = json.Unmarshal([]byte(out), &st) // while the agent starts, it answers nothing
	for _, n := range st.Nodes {
		if n.Name == node {
			return n.State
		}
	}
	return ""
}

// TestRemoving removes a node that is on, and one that is off. Another node than the first may do it.
func TestRemoving(t *testing.T) {
	cluster.Parallel(t)
	c := bare(t, "removing", 4)
	line := joinLine(t, onNode(t, c, "n1", "mosixctl cluster init --config "+own+"/mosixd.toml"))
	for _, n := range []id.Node{"n2", "n3"} {
		onNode(t, c, n, line)
	}
	until(t, c, 20*time.Second, "each node knows all three", func() bool { return alive(c, "n1") == 3 && alive(c, "n2") == 3 && alive(c, "n3") == 3 })
	if out, err := tryOnNode(c, "n2", ctl+"cluster remove n3"); err == nil || !strings.Contains(out, "n2 cannot admit or remove machines") {
		t.Errorf("n2 removes n3 without a warrant: %v\n%s", err, out)
	}
	onNode(t, c, "n1", ctl+"cluster promote n2")
	until(t, c, 20*time.Second, "n3 knows that n2 can admit machines", func() bool {
		out, _ := tryOnNode(c, "n3", ctl+"cluster nodes")
		return strings.Count(out, " yes ") == 2
	})

	stopAgent(t, c, "n1") // the cluster does not depend on it
	onNode(t, c, "n4", joinLine(t, onNode(t, c, "n2", ctl+"cluster token")))
	until(t, c, 20*time.Second, "n4 has joined", func() bool { return alive(c, "n3") == 3 && alive(c, "n4") == 3 })
	stopAgent(t, c, "n3")
	onNode(t, c, "n2", ctl+"cluster remove n3")
	onNode(t, c, "n2", ctl+"cluster remove n4")
	until(t, c, 20*time.Second, "n2 refuses both, and n4 knows that it was removed", func() bool {
		out, _ := tryOnNode(c, "n4", ctl+"status")
		return stateAt(c, "n2", "n4") == api.NodeRemoved && alive(c, "n2") == 1 && strings.Contains(out, "This node was removed from the cluster")
	})

	// n1 was off when that happened, and n3 when it was removed.
	startAgent(t, c, "n1")
	startAgent(t, c, "n3")
	until(t, c, 30*time.Second, "n1 and n2 are the cluster, and n3 knows that it was removed", func() bool {
		out, _ := tryOnNode(c, "n3", ctl+"status")
		return alive(c, "n1") == 2 && alive(c, "n2") == 2 && strings.Contains(out, "This node was removed from the cluster")
	})
	time.Sleep(3 * time.Second) // n3 tries to join every 2 s
	if alive(c, "n1") != 2 || alive(c, "n2") != 2 {
		t.Errorf("a removed node is a member again:\n%s", onNode(t, c, "n1", ctl+"status"))
	}

	// With a new token, it may come back, but not with the old one.
	stopAgent(t, c, "n3")
	if out, err := tryOnNode(c, "n3", line+" --replace"); err == nil || !strings.Contains(out, "the token is not valid") {
		t.Errorf("n3 joins with its old token: %v\n%s", err, out)
	}
	onNode(t, c, "n3", joinLine(t, onNode(t, c, "n1", ctl+"cluster token"))+" --replace")
	until(t, c, 20*time.Second, "n3 is a member again", func() bool { return alive(c, "n1") == 3 && alive(c, "n2") == 3 })

	// A machine that was installed again has a new key. It may take the name of the removed node.
	stopAgent(t, c, "n4")
	onNode(t, c, "n4", "rm -r "+own+"/state && "+joinLine(t, onNode(t, c, "n2", ctl+"cluster token")))
	until(t, c, time.Minute, "the new n4 is a member", func() bool { return alive(c, "n2") == 4 && alive(c, "n4") == 4 })
}

// A machine with the authority's key could admit itself again. It is removed only without that key.
func TestRemovingTheFirstMachine(t *testing.T) {
	cluster.Parallel(t)
	c := bare(t, "first", 2)
	onNode(t, c, "n2", joinLine(t, onNode(t, c, "n1", "mosixctl cluster init --config "+own+"/mosixd.toml")))
	until(t, c, 20*time.Second, "each node knows both", func() bool { return alive(c, "n1") == 2 && alive(c, "n2") == 2 })
	onNode(t, c, "n1", ctl+"cluster promote n2")
	refused := func(when, args string) {
		t.Helper()
		if out, err := tryOnNode(c, "n2", ctl+"cluster remove "+args); err == nil || !strings.Contains(out, "key of the cluster's authority") {
			t.Fatalf("n2 removes n1 %s: %v\n%s", when, err, out)
		}
	}
	refused("while it runs", "n1")
	stopAgent(t, c, "n1")
	refused("while it is off", "n1")
	stopAgent(t, c, "n2")
	startAgent(t, c, "n2")
	refused("without having seen it", "--unseen n1")
	onNode(t, c, "n2", ctl+"cluster remove --unseen --key-destroyed n9")

	startAgent(t, c, "n1")
	until(t, c, 30*time.Second, "n1 is back", func() bool { return alive(c, "n2") == 2 })
	key := own + "/state/" + identity.AuthorityKeyFile
	onNode(t, c, "n2", fmt.Sprintf("umask 77; cat >%s <<'END'\n%s\nEND", key, onNode(t, c, "n1", "cat "+key)))
	refused("while both have the key", "n1")
	onNode(t, c, "n1", "rm "+key)
	until(t, c, 30*time.Second, "n1 admits no machines", func() bool {
		return strings.Count(onNode(t, c, "n2", ctl+"cluster nodes"), " yes ") == 1
	})
	onNode(t, c, "n2", ctl+"cluster remove n1")
}

// TestRenewal lets the certificate of a node nearly end. It gets a new one by itself.
func TestRenewal(t *testing.T) {
	cluster.Parallel(t)
	c := bare(t, "renewal", 2)
	onNode(t, c, "n2", joinLine(t, onNode(t, c, "n1", "mosixctl cluster init --config "+own+"/mosixd.toml")))
	stopAgent(t, c, "n2")
	stopAgent(t, c, "n1")
	dir := t.TempDir()
	for node, file := range map[id.Node]string{"n1": identity.AuthorityKeyFile, "n2": identity.NodeCertFile} {
		if err := os.WriteFile(filepath.Join(dir, file), []byte(onNode(t, c, node, "cat "+own+"/state/"+file)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	authority, err := identity.LoadAuthority(dir)
	cert, err2 := identity.Admitted(dir)
	if err != nil || err2 != nil {
		t.Fatal(err, err2)
	}
	cert.Serial -= uint64(admission.Validity) // n2 was admitted a year ago
	if cert, err = authority.Renew(cert, time.Hour); err != nil {
		t.Fatal(err)
	}
	block, _ := pem.Decode([]byte(onNode(t, c, "n2", "cat "+own+"/state/node.cert")))
	block.Bytes = cert.Encode()
	onNode(t, c, "n2", fmt.Sprintf("echo '%s' >%s/state/node.cert", pem.EncodeToMemory(block), own))
	soon := func() bool {
		out, _ := tryOnNode(c, "n2", ctl+"status")
		return strings.Contains(out, "The certificate of n2 ends in")
	}
	startAgent(t, c, "n2")
	until(t, c, 30*time.Second, "n2 uses the certificate that ends soon", soon)
	startAgent(t, c, "n1")
	until(t, c, 120*time.Second, "n2 has a new certificate", func() bool { return !soon() && stateAt(c, "n1", "n2") == api.NodeAlive })
	if out := onNode(t, c, "n2", ctl+"status"); strings.Contains(out, "certificate") {
		t.Error(out)
	}
}
