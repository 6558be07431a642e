package usage

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	"mosix/node/control"
	"mosix/test/cluster"
)

// largeCluster makes up 200 nodes and 2,000 processes. In each overview, all loads have changed and 20
// processes have moved.
type largeCluster struct{ round atomic.Int64 }

func (l *largeCluster) Overview(context.Context, control.Asker, bool) (api.Overview, error) {
	round := int(l.round.Add(1))
	name := func(i int) id.Node { return nodeName(i % 200) }
	o := api.Overview{UnixMS: int64(round) * 2000, Missing: []api.Missing{}}
	for i := range 200 {
		o.Nodes = append(o.Nodes, api.Node{Name: name(i), State: api.NodeAlive, Load: float64((i+round)*37%200) / 100, CPUs: 8, Speed: 1, MemTotalBytes: 1 << 35, MemFreeBytes: 1 << 34})
		o.Trends = append(o.Trends, madeUpTrend(i, round))
	}
	for i := range 2000 {
		moves, age := (round+i/20)/100, (round+i/20)%100
		p := api.Process{PID: id.HomePID(1000 + i), Home: name(i * 7), Where: name(i*7 + moves), User: "ann", Name: "simulate", Command: fmt.Sprint("./simulate --seed ", i), CPUSeconds: float64(round)}
		if o.Processes = append(o.Processes, p); age < 5 && moves > 0 {
			o.Moves = append([]api.Move{{PID: p.PID, Home: p.Home, From: p.Home, To: p.Where, Cause: api.CauseBalancer, Result: api.ResultMoved, EndedUnixMS: int64(round-age) * 2000}}, o.Moves...)
		}
	}
	return o, nil
}

// BenchmarkPage reports the browser's time for 30 updates: script, layout and paint.
func BenchmarkPage(b *testing.B) {
	browser := pageOf(b, "large", &largeCluster{})
	browser.resize(1920, 1080)
	browser.open(pageURL)
	browser.await(`$$("#moves button").length + " " + $$("article").length`, `^100 200$`)
	browser.eval(`times = []; new PerformanceObserver(l => times.push(l.getEntries()[0].duration)).observe({type: "measure"})`)
	browser.call("Performance.enable", object{"timeDomain": "threadTicks"})
	browser.await(`times.length >= 30`, `true`)
	for _, m := range browser.call("Performance.getMetrics", object{}).Metrics { // other load does not disturb CPU times
		if part, ok := map[string]string{"ScriptDuration": "script", "RecalcStyleDuration": "style", "LayoutDuration": "layout", "TaskOtherDuration": "other"}[m.Name]; ok {
			b.ReportMetric(m.Value*1000/30, "cpu-ms-"+part)
		}
	}
	for unit, index := range map[string]int{"ms-median": 15, "ms-longest": 29} {
		ms, err := strconv.ParseFloat(browser.eval(fmt.Sprintf(`times.slice(0, 30).sort((a, b) => a - b)[%d]`, index)), 64)
		check(b, err)
		b.ReportMetric(ms, unit)
	}
}

var (
	queueJobs = flag.Int("jobs", 200, "number of jobs of BenchmarkQueue")
	queueCPUs = flag.Float64("quota", 0.05, "processors of each node of BenchmarkQueue")
)

// BenchmarkQueue runs jobs of 5 to 60 s on four nodes, by the queue and by GNU parallel over ssh. Each has a
// lab of its own, and both run at the same time, so other load on the machine disturbs both.
func BenchmarkQueue(b *testing.B) {
	need(b, "cc", "parallel", "ssh", "/usr/sbin/sshd")
	start := func(name, policy string) login {
		return userOn(b, cluster.Start(b, lab.Options{Name: name, Nodes: 4, CPUs: []float64{*queueCPUs}, Policy: policy, NoAgents: policy == ""}), "n1")
	}
	mosix, ssh := start("by-queue", "default"), start("by-ssh", "")
	var inputs strings.Builder
	random, ideal := rand.New(rand.NewPCG(1, 8)), 0.0
	for range *queueJobs {
		seconds := 5 + 55*random.Float64()
		ideal += seconds / 4
		fmt.Fprintf(&inputs, "%.2f\n", seconds**queueCPUs)
	}
	install := func(u login) {
		u.write("inputs", inputs.String())
		u.write("job.c", readSource(b, "test/usage/testdata/job.c"))
		u.run("cc -o job job.c")
	}
	install(mosix)
	key := ssh.run("ssh-keygen -q -t ed25519 -N '' -f key; cat key")
	for _, n := range ssh.c.Nodes() {
		u := ssh.on(n.Name)
		install(u)
		u.write("key", key+"\n")
		u.run(`chmod 600 key; mkdir .ssh; ssh-keygen -y -f key >.ssh/authorized_keys
			printf 'Port 2222\nIdentityFile ~/key\nStrictHostKeyChecking accept-new\nLogLevel error\n' >.ssh/config
			/usr/sbin/sshd -f /dev/null -p 2222 -h ~/key -o PidFile=none -E ~/sshd.log || { cat sshd.log; false; }`)
	}
	seconds := func(u login, line string) <-chan float64 {
		took := make(chan float64, 1)
		go func() {
			began := time.Now()
			if out, err := u.c.Shell("n1", u.as, line); err != nil || out+"\n" != inputs.String() {
				b.Errorf("%s: %v\n%s", line, err, out)
			}
			took <- time.Since(began).Seconds()
		}()
		return took
	}
	byQueue := seconds(mosix, "mosixctl run --queue -a inputs ./job")
	bySSH := <-seconds(ssh, "parallel -k --controlmaster -S 1/:,1/10.77.0.2,1/10.77.0.3,1/10.77.0.4 -a inputs ./job")
	queue := <-byQueue
	b.ReportMetric(ideal, "s-ideal")
	b.ReportMetric(queue, "s-queue")
	b.ReportMetric(bySSH, "s-parallel")
	b.ReportMetric(queue/bySSH, "queue/parallel")
}
