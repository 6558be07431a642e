package workloads

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// TestStanding checks calls by which a guest may lose the right to be away, such as a change of its
// user. After such a call it must come home. If the call changes nothing, it must stay away.
func TestStanding(t *testing.T) {
	cluster.Parallel(t)
	w := Workload{Name: "drop", Uses: []string{"drop"}}
	build(t, w)
	files, _ := programs.BuildAll([]Workload{w})
	c := cluster.Start(t, lab.Options{Name: "standing", Nodes: 2, Bind: files})
	for _, x := range []struct {
		word string
		away bool
		why  string // reason of the refusal after the call; empty if it may move
		as   lab.As
	}{
		{"nothing", true, "", cluster.Root},
		{"id", false, "undumpable", cluster.Root},
		{"hide", false, "undumpable", cluster.User1},
		{"realtime", false, "realtime", cluster.Root},
	} {
		t.Run(x.word, func(t *testing.T) {
			dir := "/tmp/drop-" + x.word
			var says sharedBuffer
			cmd := c.Command("n1", x.as, "sh", "-c", "mkdir "+dir+" && cd "+dir+" && exec work-drop "+x.word)
			cmd.Stdout, cmd.Stderr = &bytes.Buffer{}, &says
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			ended := make(chan struct{})
			go func() { _ = cmd.Wait(); close(ended) }()
			defer func() {
				_, _ = c.Shell("n1", x.as, "touch "+dir+"/go "+dir+"/stop")
				<-ended
			}()
			pid, err := awaitPID(&says, ended)
			if err != nil {
				t.Fatal(err)
			}
			r, err := c.Migrate("n1", cluster.Root, pid, "n2", "--allow-privileged")
			if err != nil || r.Result != api.ResultMoved {
				t.Fatalf("%v: %s %v", err, r.Result, r.Refusals)
			}
			if _, err := c.Shell("n1", x.as, "touch "+dir+"/go"); err != nil {
				t.Fatal(err)
			}
			_, did, _ := strings.Cut(wait.Match(t, `did .*\n`, says.String), "did ")
			did = strings.TrimSpace(did)
			switch {
			case did == "0 0":
			case did != "" && x.word == "realtime":
				t.Logf("this machine allows no real-time policy: %s", did)
			default:
				t.Fatalf("the call returned %q", did)
			}
			away := x.away || x.word == "realtime" && did != "0 0"
			if away {
				time.Sleep(time.Second) // no event shows that it stays
			} else {
				wait.For(t, "the process comes home", func() bool {
					p, err := c.Process("n1", pid)
					return err != nil || p.State == api.ProcessHome
				})
			}
			p, err := c.Process("n1", pid)
			if err != nil || (p.Where == "n2") != away {
				t.Fatalf("after the call the process is on %s (%v); the call returned %q", p.Where, err, did)
			}
			if away {
				return
			}
			r, err = c.Migrate("n1", cluster.Root, pid, "n2", "--allow-privileged")
			if err != nil || r.Result != api.ResultRefused || len(r.Refusals) == 0 || r.Refusals[0].What != x.why {
				t.Errorf("next move: %v, %s %v", err, r.Result, r.Refusals)
			}
		})
	}
}
