package workloads

import (
	"fmt"
	"strings"
	"testing"

	"mosix/lab"
	"mosix/node/api"
	"mosix/node/ferry"
	"mosix/test/cluster"
)

// TestPassedOn lets root of a host move a guest to a third node. The guest moves by way of its
// home. If the third node refuses it, the command must say why.
func TestPassedOn(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "passed", Nodes: 3})
	pid := startAway(t, c, "bash -c 'while :; do :; done'")
	guest := fmt.Sprintf("%d@n1", pid)
	var r api.MigrateResult
	if err := c.Mosixctl("n2", cluster.Root, &r, "migrate", guest, "n3"); err != nil || r.Result != api.ResultMoved || r.From != "n2" || r.To != "n3" {
		t.Fatalf("%+v, %v", r, err)
	}
	if p, err := c.Process("n1", pid); err != nil || p.Where != "n3" {
		t.Fatalf("home reports it at %s: %v", p.Where, err)
	}
	if _, err := c.Shell("n2", cluster.Root, "mosixctl block"); err != nil {
		t.Fatal(err)
	}
	r = api.MigrateResult{}
	if err := c.Mosixctl("n3", cluster.Root, &r, "migrate", guest, "n2"); err != nil || r.Result != api.ResultRefused || len(r.Refusals) != 1 || r.Refusals[0].What != "blocked" {
		t.Errorf("to a blocked node: %+v, %v", r, err)
	}
	if p, err := c.Process("n1", pid); err != nil || p.Where != "n3" {
		t.Errorf("after the refusal, home reports it at %s: %v", p.Where, err)
	}
	// If the third node refuses a process that has already gone home, the command must say that it
	// is there.
	if _, err := c.Shell("n2", cluster.Root, "mosixctl unblock"); err != nil {
		t.Fatal(err)
	}
	if err := c.Arm("n2", ferry.AtBuild.Name()+" error"); err != nil {
		t.Fatal(err)
	}
	text, err := c.Shell("n3", cluster.Root, "mosixctl migrate "+guest+" n2 2>&1")
	if err == nil || !strings.Contains(text, "it moved to its home n1, but not on to n2") {
		t.Errorf("%v: %s", err, text)
	}
	if p, err := c.Process("n1", pid); err != nil || p.Where != "n1" {
		t.Errorf("home reports it at %s: %v", p.Where, err)
	}
}
