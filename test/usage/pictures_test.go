package usage

import (
	"context"
	"flag"
	"net/url"
	"path/filepath"
	"testing"
	"time"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	"mosix/node/control"
	"mosix/test/cluster"
)

var (
	pictures = flag.String("pictures", "", "directory for the pictures of the manual")
	screens  = flag.String("screens", "", "directory for pictures of the live page with a dead node, in two sizes")
)

// screenshots takes the pictures NAME.png and NAME-small.png, if -screens asks for them.
func (b *browser) screenshots(name string) {
	if *screens == "" {
		return
	}
	for suffix, size := range map[string][2]int{"": {1920, 1080}, "-small": {1366, 768}} {
		b.resize(size[0], size[1])
		b.picture(filepath.Join(*screens, name+suffix+".png"))
	}
}

// agentOfN1 is a page.Source that asks the agent of n1.
type agentOfN1 struct{ c *cluster.Cluster }

func (a agentOfN1) Overview(context.Context, control.Asker, bool) (o api.Overview, err error) {
	err = a.c.Get("n1", "/v1/overview", &o)
	return o, err
}

// takePictures runs jobs for two minutes on nodes with whole processors. The browser has a lab of its
// own, because its load would fill the curves.
func takePictures(t *testing.T) {
	c := cluster.Start(t, lab.Options{Name: "pictures", Nodes: 3, Policy: "default", CPUs: []float64{1}, Protect: "on",
		Configure: func(_ id.Node, conf *config.Config) { conf.Rules = "/tmp/rules.toml" }})
	b, u := pageOf(t, "camera", agentOfN1{c}), userOn(t, c, "n1")
	for i, name := range []string{"render", "render", "simulate", "simulate", "fold"} {
		time.Sleep(15 * time.Second) // each job is a step in the curves
		u.startJob(name, i+1)
	}
	u.write("fit", "sleep 5\n")
	u.run("mosixctl run --queue --detach -j 1 sh fit --seed {} ::: $(seq 50)")
	time.Sleep(50 * time.Second)
	if *pictures != "" {
		top := u.terminal("mosixctl top")
		top.press("", `(?s)n2 +■.*n3 +■.*@n1 +user1 +n[23] +away +\d.*q quit`) // %CPU needs a second look
		screen := top.html()
		top.quit("q")
		b.resize(1280, 760)
		b.open(pageURL)
		b.await(verdicts, `^good:.*\|good:.*\|:Saved \d`)
		b.picture(filepath.Join(*pictures, "page.png"))
		b.open("data:text/html," + url.PathEscape(screen))
		b.await(`location.protocol + document.readyState`, `data:complete`)
		b.resize(748, 482)
		b.picture(filepath.Join(*pictures, "top.png"))
	}
	if *screens != "" { // n2 dies with a job that has no copy
		u.root().write("/tmp/rules.toml", "[[rule]]\ncommand = \"encode\"\nprotect = \"off\"\n")
		pid := u.startJob("encode", 6)
		u.run("mosixctl lock " + pid + "; mosixctl migrate " + pid + " n2")
		check(t, c.Link("n2", "n1", true))
		check(t, c.Link("n2", "n3", true))
		b.open(pageURL)
		b.await(verdicts, `^bad:n2 is dead\|bad:1 of your`)
		b.screenshots("page-3")
	}
}
