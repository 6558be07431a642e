package outage

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"mosix/internal/id"
	"mosix/node/api"
	"mosix/test/cluster"
)

// admitted returns the rows of cluster nodes on a node of bare.
func admitted(t *testing.T, c *cluster.Cluster, at id.Node) map[id.Node]api.Node {
	t.Helper()
	var st api.Status
	if err := json.Unmarshal([]byte(onNode(t, c, at, ctl+"cluster nodes --json")), &st); err != nil {
		t.Fatal(err)
	}
	rows := map[id.Node]api.Node{}
	for _, n := range st.Nodes {
		rows[n.Name] = n
	}
	return rows
}

// TestLeaving lets the first machine leave while processes are away, and join again.
func TestLeaving(t *testing.T) {
	cluster.Parallel(t)
	const conf = " --config " + own + "/mosixd.toml"
	c := bare(t, "leaving", 2)
	onNode(t, c, "n2", joinLine(t, onNode(t, c, "n1", "mosixctl cluster init"+conf)))
	until(t, c, time.Minute, "each node knows both", func() bool { return alive(c, "n1") == 2 && alive(c, "n2") == 2 })
	if out, err := tryOnNode(c, "n1", "mosixctl cluster leave"+conf); err == nil || !strings.Contains(out, "cluster promote") {
		t.Fatalf("the only node that admits machines leaves: %v\n%s", err, out)
	}
	onNode(t, c, "n1", ctl+"cluster promote n2")
	until(t, c, time.Minute, "n1 knows that n2 can admit machines", func() bool { return admitted(t, c, "n1")["n2"].AdmitsWith == api.WithWarrant })
	pids := map[id.Node]int{}
	for home, host := range map[id.Node]id.Node{"n1": "n2", "n2": "n1"} {
		pids[home] = sleeper(t, c, home)
		onNode(t, c, home, fmt.Sprintf("until grep -q '^sleep$' /proc/%[2]d/comm; do sleep 0.01; done; %[1]s migrate %[2]d %[3]s", ctl, pids[home], host))
	}

	if out := onNode(t, c, "n1", "mosixctl cluster leave"+conf); !strings.Contains(out, "2 processes went home") || strings.Contains(out, "not told") {
		t.Error(out)
	}
	for home, pid := range pids {
		onNode(t, c, home, fmt.Sprint("kill -0 ", pid))
	}
	onNode(t, c, "n1", "! "+ctl+"status && cd "+own+"/state && test -s authority-*/authority.key -a ! -e cluster.key -a ! -e node.key")
	until(t, c, time.Minute, "n2 lists n1 no more", func() bool { return len(admitted(t, c, "n2")) == 1 && stateAt(c, "n2", "n1") == "" })

	onNode(t, c, "n1", joinLine(t, onNode(t, c, "n2", ctl+"cluster token")))
	until(t, c, time.Minute, "n1 is back", func() bool { return alive(c, "n1") == 2 && alive(c, "n2") == 2 })

	// n1 remembers n2 while that is off, and cannot tell it.
	before := time.Now().UnixMilli()
	admitted(t, c, "n1")
	stopAgent(t, c, "n2")
	stopAgent(t, c, "n1")
	after := time.Now().UnixMilli()
	startAgent(t, c, "n1")
	if n2 := admitted(t, c, "n1")["n2"]; n2.State != api.NodeOff || !n2.Admits || n2.LastSeenUnixMS < before || n2.LastSeenUnixMS > after {
		t.Errorf("n2 ended between %d and %d: %+v", before, after, n2)
	}
	if out := onNode(t, c, "n1", "mosixctl cluster leave"+conf); !strings.Contains(out, "sudo mosixctl cluster remove n1\n") {
		t.Error(out)
	}
}
