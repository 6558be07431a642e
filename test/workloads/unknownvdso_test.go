package workloads

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"mosix/lab"
	"mosix/migrator/thaw"
	"mosix/node/api"
	"mosix/test/cluster"
)

// TestUnknownVDSO: a home that could not correct the CPU time of a process keeps it, and says why.
func TestUnknownVDSO(t *testing.T) {
	cluster.Parallel(t)
	w := Workload{Name: "page", Uses: []string{"page"}}
	build(t, w)
	files, _ := programs.BuildAll([]Workload{w})
	c := cluster.Start(t, lab.Options{Name: "unknownvdso", Nodes: 2, CPUs: []float64{0.2}, Bind: files})
	page, err := StartPage(Node{Cluster: c, Name: "n1"}, fmt.Sprint("page-vdso-", os.Getpid()), 0)
	if err != nil {
		t.Fatal(err)
	}
	defer page.Stop()
	if err := c.Arm("n1", thaw.UnknownVDSO.Name()+" error"); err != nil {
		t.Fatal(err)
	}
	r, err := c.Migrate("n1", cluster.User1, page.PID(), "n2")
	if err != nil || r.Result != api.ResultRefused || !strings.Contains(r.Refusals.String(), "CPU time would go back") {
		t.Fatalf("%+v, %v", r, err)
	}
	if err := c.Arm("n1"); err != nil {
		t.Fatal(err)
	}
	moveToN2(t, c, page.PID())
}
