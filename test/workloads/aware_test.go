package workloads

import (
	"strings"
	"testing"

	"mosix/lab"
	"mosix/test/cluster"
)

// TestAware runs a program that uses package self. It finds out where it is, moves itself to
// another node, to a third one and home, and asks not to be moved.
func TestAware(t *testing.T) {
	cluster.Parallel(t)
	file, err := programs.Build("aware")
	if err != nil {
		t.Fatal(err)
	}
	// On a busy machine, a protected Go program can go home for "a call that no copy reaches".
	c := cluster.Start(t, lab.Options{Name: "aware", Nodes: 3, Protect: unprotected, Policy: "none", Bind: []string{file}})
	out, err := c.Shell("n1", cluster.User1, Program("aware")+" n2 n2 n3 moon home")
	const want = `n1 n1 <nil>
to n2 true false false
moved to n2 <nil>
n2 n1 <nil>
to n2 true false false
n2 n1 <nil>
to n3 true false false
n3 n1 <nil>
to moon false false false
n3 n1 <nil>
to home true false false
n1 n1 <nil>
stay <nil>
go <nil>
`
	if err != nil || strings.TrimSpace(out) != strings.TrimSpace(want) {
		t.Errorf("%v\n%s\nwant\n%s", err, out, want)
	}
	if out, err := c.Shell("n1", cluster.User1, "MOSIX_SOCKET=/none "+Program("aware")+" n2"); err == nil && out == "" {
		t.Error("the program reports nothing if there is no agent")
	}
}
