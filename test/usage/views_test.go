package usage

import (
	"fmt"
	"strings"
	"testing"

	"mosix/lab"
	"mosix/test/cluster"
)

const pageURL = "http://localhost:7953/"

func TestTop(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "top", Nodes: 3})
	u := userOn(t, c, "n1")
	first, second := u.sleeper("zebra"), u.sleeper("ant\x1b[2J")
	u.run("mosixctl migrate " + first + " " + second + " n2")
	u.expect("mosixctl top", 2, "needs a terminal")

	top := u.terminal("mosixctl top")
	top.press("", `(?s)3 nodes, 2 processes, 2 away.*n3 +[■·]{16}.* n2 +away .* m?s +\S+ +\./ant\?\[2J 3600.*q quit`)
	top.press("ss", `(?s)COMMAND▾.*ant.*zebra`)
	top.press("r", `(?s)COMMAND▴.*zebra.*ant`)
	top.press("/zeb\r", `zebra 3600\s+last move`)
	top.press("l", `away,locked`)
	top.press("e", `It is locked; mosixctl unlock `+first)
	top.press("xl", `n2 +away  `)

	check(t, c.Arm("n1", "source-after-offer block"))
	top.press("m\t\t\t", `move `+first+`@n1 to: n3`)
	top.press("\r", `n1 → n3 +moving`)
	check(t, c.Disarm("n1"))
	top.press("", `(?s)n3 +away.*moved from n2 to n3`)
	top.press("mmoon\r", `"moon": no such node`)

	_, err := c.AgentKill("n1")
	check(t, err)
	top.press("x", `cannot reach the agent`)
	_, err = c.AgentStart("n1")
	check(t, err)
	top.press("", `zebra.*\s+m move`)
	top.quit("q")

	watch := u.terminal("mosixctl ps --watch")
	watch.press("", `zebra`)
	u.run("kill " + first)
	watch.press("", `^ *PID.*\n.*ant.*\s*$`)
	watch.quit("\x03")
}

func TestPage(t *testing.T) {
	cluster.Parallel(t)
	need(t, chromium())
	c := cluster.Start(t, lab.Options{Name: "page", Nodes: 3})
	u := userOn(t, c, "n1")
	pid := u.sleeper("<img src=x>")
	u.su("user2").run("mosixctl migrate " + u.su("user2").sleeper("secret") + " n2")
	u.run("mosixctl migrate " + pid + " n2")

	b := u.browser()
	b.open(pageURL)
	b.await(`$("[data-node=n2] .processes").textContent`, `^<img src=x> `+pid+`@n1user2 \d+@n1$`)
	b.await(`$$("article polyline").filter(e => e.points.length).length + " " + $("#health .verdict").textContent`, `^3 All 3 nodes are healthy$`)
	const overview = `new Promise(done => { const s = new EventSource("` + pageURL + `events"); s.onmessage = s.onerror = e => { s.close(); done(e.data ?? "refused") } })`
	if data := b.eval(overview); strings.Contains(data, "secret") || !strings.Contains(data, "user2") {
		t.Errorf("want the process of user2 without its command: %s", data)
	}

	// Record the last flight of a chip. The process moves by way of home, where the page may see it too.
	b.eval(`new MutationObserver(ms => ms.forEach(m => m.addedNodes.forEach(n => window.travelled = n.textContent))).observe(document.body, {childList: true})`)
	u.run("mosixctl migrate " + pid + " n3")
	b.await(`$("[data-node=n3] .processes").textContent + window.travelled`, `(<img src=x> `+pid+`@n1){2}`)
	b.await(`$("#moves button").textContent`, `n2 → n3by command(saved|lost) `)

	b.press("/", "i", "m", "g")
	b.await(`$$("article h3").map(e => e.textContent).join()`, `^n3$`)
	b.press("Tab", "Enter")
	b.await(`getComputedStyle(document.body).backgroundColor`, `rgb\(20, 23, 28\)`)
	b.press("Tab", "ArrowDown", "ArrowDown", "Enter")
	b.await(`$("dialog[open]").innerText + document.images.length`, `(?s)\./<img src=x> 3600.*0$`)
	b.press("Escape", "Tab", "Tab", "ArrowDown", "Enter")
	b.await(`$("dialog[open]").innerText`, `(?s)from n2 to n3.*A command asked for it.*frozen for`)

	_, err := c.AgentKill("n1")
	check(t, err)
	b.await(`$("#connection").textContent`, `The agent does not answer`)
	_, err = c.AgentStart("n1")
	check(t, err)
	b.await(`document.body.className`, `^$`)

	b.open("http://rebound.localhost:7953/") // another name that leads to loopback
	b.await(`document.body.innerText`, `^Open this page by the name localhost`)
}

// startJob starts a program with this name that computes for ever, and returns its PID.
func (l login) startJob(name string, part int) string {
	l.t.Helper()
	return l.background(fmt.Sprintf(`cp -n $(command -v perl) %s || true; echo '1 while 1' >part%d; ./%[1]s part%[2]d`, name, part))
}

// TestLiveViews lets the balancer spread programs, and looks at them in both views.
func TestLiveViews(t *testing.T) {
	need(t, chromium(), "perl")
	if *pictures != "" || *screens != "" {
		takePictures(t)
		return
	}
	cluster.Parallel(t)
	// The browser needs a node without a quota.
	c := cluster.Start(t, lab.Options{Name: "views", Nodes: 3, Policy: "default", CPUs: []float64{0.2, 0.2, 0}})
	u := userOn(t, c, "n3")
	u.root().run("mosixctl owner here; mosixctl stay")
	for i := range 4 {
		u.on("n1").startJob("render", i)
	}
	u.await("mosixctl ps -A", ` n2 +away`)
	b := u.browser()
	b.open(pageURL)
	b.await(`$$("#moves .row").find(e => /saved \d/.test(e.lastChild.textContent)).click(), $("dialog[open]").innerText`,
		`(?s)Reason\s[^\n]*\d.*The stay on n2 has saved \d`) // the policy's own words have numbers
	b.await(`$("[data-node=n1] .y").textContent`, `^([2-9]|\d\d+)[05]0 %`) // the scale has grown with the load
	u.terminal("mosixctl top").press("", `(?s)BUSY.*n2 +■\S+ +\d+% .*n3 .* owner present.*@n1 +user1 +n2 +away`)
}
