package usage

import (
	"context"
	"fmt"
	"math"
	"net"
	"regexp"
	"sync/atomic"
	"testing"
	"time"

	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	"mosix/node/control"
	"mosix/node/page"
	"mosix/test/cluster"
)

// pageOf serves the live page with the data of source, and returns a browser that can open it.
func pageOf(t testing.TB, name string, source page.Source) *browser {
	need(t, chromium())
	c := cluster.Start(t, lab.Options{Name: name, Nodes: 1, NoAgents: true})
	l, err := inNetwork(c, "n1", func() (net.Listener, error) { return net.Listen("tcp", "127.0.0.1:7953") })
	check(t, err)
	go func() { // the server looks for the browser's socket in its own network namespace
		_, _ = inNetwork(c, "n1", func() (any, error) { return nil, page.New(source).ServeOn(t.Context(), l) })
	}()
	return userOn(t, c, "n1").browser()
}

// scene is a page.Source whose overview a test sets.
type scene struct{ atomic.Pointer[api.Overview] }

func (s *scene) Overview(context.Context, control.Asker, bool) (api.Overview, error) {
	return *s.Load(), nil
}

// show opens a new page with the overview o, and waits until it is drawn.
func (s *scene) show(b *browser, o api.Overview) {
	b.t.Helper()
	s.Store(&o)
	b.eval(`window.old = true`)
	b.open(pageURL)
	b.await(`!window.old && $$("article").length`, fmt.Sprintf("^%d$", len(o.Nodes)))
}

func nodeName(i int) id.Node { return id.Node(fmt.Sprintf("node%03d", i)) }

// madeUpTrend returns five minutes of load. It moves on by one step with each round.
func madeUpTrend(node, round int) api.Trend {
	t := api.Trend{Node: nodeName(node), CPUs: 8, StepSeconds: 3}
	for i := range 101 {
		wave := math.Sin(float64(i+round)/float64(9+node%7) + float64(node))
		t.BusyPercent = append(t.BusyPercent, 25+node*37%70+int(20*wave)+(i+round+node)*(i+round+3*node)%7)
	}
	return t
}

// troubledCluster makes up a cluster in which node007 is dead. It has ten jobs for each node, and every
// fifth job belongs to the browser's user. As with real gossip, the status has the loads of only 64 nodes.
func troubledCluster(nodes int) api.Overview {
	const dead = 7
	now := time.Now().UnixMilli()
	o := api.Overview{UnixMS: now, Missing: []api.Missing{}}
	for i := range nodes {
		n := api.Node{Name: nodeName(i), State: api.NodeAlive, Self: i == 0}
		if i == dead {
			n.State, n.AgeSeconds = api.NodeDead, 42
			o.Nodes = append(o.Nodes, n)
			continue
		}
		if i < 64 {
			n.CPUs, n.Speed, n.MemTotalBytes, n.MemFreeBytes = 8, 1, 1<<35, 1<<34
		}
		day := api.GainPeriod{Gain: api.Gain{SavedSeconds: 300, BorrowedCPUSeconds: 2000, LentCPUSeconds: 2000, MovesSeconds: 2, CallsSeconds: 11, RepeatedSeconds: 1}}
		o.Gains = append(o.Gains, api.Gains{Node: n.Name, Today: day, Week: api.GainPeriod{Gain: api.Gain{SavedSeconds: 1100}}, All: api.GainPeriod{Gain: api.Gain{SavedSeconds: 9000}}})
		o.Nodes, o.Trends = append(o.Nodes, n), append(o.Trends, madeUpTrend(i, 0))
	}
	for i := range 10 * nodes {
		p := api.Process{PID: id.HomePID(4000 + i), Home: nodeName(i % 3), Where: nodeName(i / 10), User: "bob", Hidden: true}
		if i%5 == 0 {
			p.User, p.Hidden, p.Name = "ann", false, []string{"render", "simulate", "python3", "ffmpeg"}[i/5%4]
		}
		if p.Where != p.Home {
			p.Copy = &api.Copy{Exists: i != 70 && i != 120, AgeSeconds: float64(i * 7 % 60)}
		}
		if i/10 == dead && i != 70 && i != 75 { // the others have been taken over
			p.Where = p.Home
		}
		o.Processes = append(o.Processes, p)
		if i%5 == 0 && i < 200 && p.Where != p.Home {
			o.Moves = append(o.Moves, api.Move{PID: p.PID, Home: p.Home, From: p.Home, To: p.Where, Cause: api.CauseBalancer, Result: api.ResultMoved,
				EndedUnixMS: now - int64(200-i)*1500, SavedSeconds: new(float64(i*13%170) - 12)})
		}
	}
	o.Moves = append(o.Moves, api.Move{PID: 4071, Home: nodeName(2), From: nodeName(dead), To: nodeName(2), Cause: api.CauseTakeover, Result: api.ResultMoved, EndedUnixMS: now, RepeatedSeconds: 14})
	o.Queues = []api.Queue{
		{Name: "q1", Node: nodeName(0), State: api.QueueFinished, Command: "./render {}", Total: 50, Done: 50, Failed: 2},
		{Name: "q2", Node: nodeName(0), State: api.QueueRunning, Command: "./simulate --seed {}", Total: 100000, Done: 57210, Running: 12, LeftSeconds: 200},
	}
	return o
}

// TestPageWithMadeUpData shows the page what a small lab cannot: many nodes, and names that no agent admits.
func TestPageWithMadeUpData(t *testing.T) {
	cluster.Parallel(t)
	s := &scene{}
	b := pageOf(t, "scenes", s)
	for _, nodes := range []int{20, 200} {
		s.show(b, troubledCluster(nodes))
		b.screenshots(fmt.Sprint("page-", nodes))
		checkTroubledCluster(b, nodes)
	}
	checkSafetyAndLosses(b, s)
	checkNamesStayText(b, s)
}

const (
	verdicts = `$$(".verdict").map(e => e.parentNode.dataset.health + ":" + e.textContent).join("|")`
	lastCell = `.map(e => e.dataset.health + ":" + e.lastChild.textContent).join("|")`
)

func checkTroubledCluster(b *browser, nodes int) {
	b.t.Helper()
	b.await(verdicts, fmt.Sprintf(`^bad:node007 is dead\|bad:3 of your %d jobs are at risk\|:Saved \d+ h \d+ min today$`, 2*nodes))
	b.await(`$$("#jobs .row").slice(0, 4)`+lastCell, `^bad:host dead, no copy\|warn:host dead, has copy\|warn:no copy\|good:`)
	b.await(`$$("#queues .row")`+lastCell, `^:3 min 20 s\|warn:finished$`)
	b.await(`$("#queues .row").innerText`, `^q2@node000 ./simulate --seed \{\}\s+57210 of 100000\s+12\s+0\s`)
	b.await(`$$("article:not([data-health=good])").map(e => e.innerText).join()`, `^node007\s+dead\s`)
	b.await(`$$("article").filter(e => parseInt(e.style.backgroundSize) > 0).length`, fmt.Sprintf("^%d$", nodes-1))
	b.await(`$("#cluster").innerText + $("#cluster polyline").points.length`, `^100 %\s+0\s+5 min ago\s+now\s*101$`)
	for _, size := range [][2]int{{1920, 1080}, {1366, 768}} {
		// All nodes are in the window, reach its lower edge, and show their whole names.
		b.resize(size[0], size[1])
		b.await(`[innerHeight - $("article:last-child").getBoundingClientRect().bottom].map(gap => gap > 0 && gap < 40) + " " +
			$$("html, #nodes, h3").filter(e => e.scrollWidth > e.clientWidth || e.tagName != "H3" && e.scrollHeight > e.clientHeight).length`, `^true 0$`)
	}
}

func checkSafetyAndLosses(b *browser, s *scene) {
	b.t.Helper()
	o := api.Overview{Missing: []api.Missing{}, Status: api.Status{Nodes: []api.Node{
		{Name: "a", State: api.NodeAlive}, {Name: "b", State: api.NodeAlive}, {Name: "c", State: api.NodeSuspect}, {Name: "d", State: api.NodeLeft}}}}
	o.Processes = []api.Process{
		{PID: 1, Home: "a", Where: "a"},
		{PID: 2, Home: "a", Where: "b", Copy: &api.Copy{Exists: true, AgeSeconds: 12}},
		{PID: 3, Home: "a", Where: "b"},
		{PID: 4, Home: "a", Where: "c", Copy: &api.Copy{Exists: true}},
		{PID: 5, Home: "a", Where: "b", Copy: &api.Copy{}, SilentSinceUnixMS: 1},
		{PID: 6, Home: "a", Where: "forgotten", Copy: &api.Copy{}},
		{PID: 7, Home: "c", Where: "a", Guest: true},
	}
	o.Moves = []api.Move{
		{PID: 1, Home: "a", To: "b", Result: api.ResultMoved, SavedSeconds: new(75.0)},
		{PID: 2, Home: "a", To: "b", Result: api.ResultMoved, SavedSeconds: new(-4.0)},
		{PID: 8, Home: "a", To: "b", Result: api.ResultMoved, Name: "render"}, // it has ended
		{PID: 8, Home: "a", To: "a", Result: api.ResultFailed, Cause: api.CauseLost},
	}
	o.Gains = []api.Gains{{Node: "a", Today: api.GainPeriod{Gain: api.Gain{SavedSeconds: -100}}}, {Node: "b", Today: api.GainPeriod{Gain: api.Gain{SavedSeconds: 10}}}}
	o.Warnings, o.Nodes[1].Unreachable = []api.Warning{{What: api.WarnCluster, Text: "Another cluster runs."}}, true
	o.Limits = []api.Limit{{Node: "a", Text: "a is at its limit."}}
	o.Widen = &api.Widen{Text: "Start 6 workers."}
	s.show(b, o)
	b.await(`$("#warnings").textContent + $$("article")[1].dataset.health`, `^warn$`)
	b.await(`$("#limits").innerText`, `^a is at its limit\. Start 6 workers\.$`)
	b.await(verdicts, `^warn:c is suspect\|bad:5 of your 7 jobs are at risk\|warn:Lost 1 min 30 s today$`)
	b.await(`$$("#jobs .row")`+lastCell, "^"+regexp.QuoteMeta(
		"bad:host silent, no copy|bad:host gone, no copy|bad:home is suspect|warn:no copy|warn:host suspect, has copy|good:at home|good:copy 12 s old")+"$")
	b.await(`$$("#moves .row")`+lastCell, `^bad:job lost\|:moved\|warn:lost 4.0 s\|:saved 1 min 15 s$`)
	b.await(`$$("#moves .row").filter(e => e.textContent.includes("render 8")).length`, `^2$`)
}

func checkNamesStayText(b *browser, s *scene) {
	b.t.Helper()
	const (
		odd   = `"'><img src=x onerror=window.ran=1>&amp;</span>` + "\x1b[2J\n\u202e"
		shown = `"'><img src=x onerror=window.ran=1>&amp;</span>?[2J??`
		node  = "node" + odd
	)
	o := api.Overview{Missing: []api.Missing{{Node: node, Error: "error" + odd}}}
	o.Nodes = []api.Node{{Name: "__proto__", State: api.NodeAlive}, {Name: node, State: api.NodeSuspect}}
	o.Processes = []api.Process{{PID: 1, Home: node, Where: node, Name: "program" + odd, Command: "command" + odd, Container: "container" + odd, Unit: "unit" + odd, User: "user" + odd}}
	o.Moves = []api.Move{{PID: 1, Home: node, From: node, To: node, Cause: api.CauseBalancer, Reason: "reason" + odd, Result: api.ResultMoved}}
	o.Queues = []api.Queue{{Name: "queue" + odd, Node: node, User: "user" + odd, State: "state" + odd, Command: "command" + odd}}
	s.show(b, o)
	for _, c := range []struct {
		click, in string
		names     []string
	}{
		{"h1", "#health .verdict", []string{"node"}},
		{"h1", "#safety .detail", []string{"node"}},
		{"h1", "#warnings", []string{"node", "error"}},
		{"h1", "article:last-child h3", []string{"node"}},
		{"h1", ".process", []string{"program", "node"}},
		{"h1", "#jobs", []string{"program", "container", "node"}},
		{"h1", "#queues", []string{"queue", "node", "state", "command"}},
		{"#queues .row", "dialog[open]", []string{"queue", "user", "state", "command"}},
		{"h1", "#moves", []string{"program", "node"}},
		{"article:last-child", "dialog[open]", []string{"node", "error"}},
		{"#jobs .row", "dialog[open]", []string{"command", "container", "unit", "user", "node"}},
		{"#moves .row", "dialog[open]", []string{"node", "reason"}},
	} {
		for _, name := range c.names {
			b.await(fmt.Sprintf(`$("dialog").close(), $(%q).click(), $(%q).textContent`, c.click, c.in), regexp.QuoteMeta(name+shown))
		}
		b.await(`[document.images.length, "ran" in window, /[\x1b\u202e]/.test(document.body.textContent)].join()`, `^0,false,false$`)
	}
}
