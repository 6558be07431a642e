package usage

import (
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/test/cluster"
	"mosix/test/soak"
)

// offering lets n1 offer one processor, and each other node so many.
func offering(processors float64) func(id.Node, *config.Config) {
	return func(node id.Node, c *config.Config) {
		c.CPUs = processors
		if node == "n1" {
			c.CPUs = 1
		}
	}
}

func TestWideFollowsOwners(t *testing.T) {
	cluster.Parallel(t)
	need(t, "make")
	u := userOn(t, cluster.Start(t, lab.Options{Name: "wide", Policy: "default", Configure: offering(2)}), "n1")
	u.await("mosixctl nproc", `^[23]$`) // this command can itself fill n1
	u.root().expect("mosixctl nproc", 0, `root stay at home.*\n1$`)
	u.expect("mosixctl stay; mosixctl nproc; mosixctl nostay", 0, `warning: .* nostay\n1\n`)
	u.write("Makefile", "all: $(shell seq -f %g.job 2000)\n%.job: ; @touch $@; set -- *.job; echo $$# >>widths; sleep 0.5; rm $@\n")
	build := u.background(`mosixctl run --wide -- sh -c 'exec make -j$(nproc)'`)
	const latest = "tail -n 3 widths | xargs"
	u.await(latest, `3`)
	u.root().on("n2").run("mosixctl owner here")
	u.await(latest, `^1 1 1$`)
	u.root().on("n2").run("mosixctl owner gone")
	u.await(latest, `3`)
	u.expect("kill "+build+"; sort -n widths | tail -n 1", 0, `^3$`)
	u.await("pgrep -u user1 -x mosixctl || find /tmp -maxdepth 1 -name 'mosix-wide-*'", `^$`)
}

func TestWhyNoGain(t *testing.T) {
	cluster.Parallel(t)
	u := userOn(t, cluster.Start(t, lab.Options{Name: "nogain", Policy: "default", CPUs: []float64{0.3, 0}, Configure: offering(8)}), "n1")
	asker := u.root().on("n2")          // a command on n1 would overload it
	asker.run("mosixctl setspeed 0.01") // no move pays, whatever else runs on n1
	asker.await("mosixctl status --node n1", ` 8 +0\.01 `)
	pid := fmt.Sprint(startLoop(t, u.c, "n1", ""))
	asker.await("mosixctl status --node n1", `n1 is just full.* start \d workers in place of 1: mosixctl run --wide`)
	asker.await("mosixctl why-not "+pid+"@n1", `to gain .* start \d workers`)
	asker.await("mosixctl doctor --node n1", `start \d workers`)

	u.run("mosixctl lock " + pid + "; mosixctl migrate " + pid + " n2")
	u.expect("mosixctl doctor | grep 'busy and stays: it is'", 1, "")
	u.expect("mosixctl why-not --json "+pid, 0, `"why":"it has moved to n2`)
}

// withNewTools returns o with the tools from conda-forge, which testdata/wide.sh puts on PATH.
func withNewTools(t *testing.T, o lab.Options) lab.Options {
	dir := source(t, "bin/wide-tools")
	if _, err := os.Stat(dir + "/bin/cargo"); err != nil {
		need(t, "micromamba")
		out, err := exec.Command("micromamba", "create", "-qy", "-p", dir, "-c", "conda-forge",
			"make>=4.4", "ninja>=1.13", "cmake", "rust", "python=3.13", "pytest", "pytest-xdist").CombinedOutput()
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	o.Bind = []string{dir, source(t, "test/usage/testdata/wide.sh")}
	return o
}

// startPinned starts a lab of three nodes, in which the programs of n1 see one processor.
func startPinned(t *testing.T, o lab.Options) login {
	o.Nodes = 3
	o.Policy = "default"
	u := userOn(t, cluster.Start(t, withNewTools(t, o)), "n1")
	for node, cpu := range map[id.Node]int{"n1": 0, "n2": 1, "n3": 1} {
		u.root().on(node).run(fmt.Sprintf("for tid in $(ps -eLo tid=); do taskset -pc %d $tid || [ ! -e /proc/$tid ]; done", cpu))
	}
	u.expect("nproc", 0, `^1$`)
	return u
}

// timeWide runs a job of testdata/wide.sh below a prefix, in a new directory.
func (l login) timeWide(prefix, job string) (output string, seconds float64) {
	l.t.Helper()
	began := time.Now()
	output = l.run(fmt.Sprintf("wide.sh start %s %s", job, prefix))
	return output, time.Since(began).Seconds()
}

// TestWideTools runs unchanged commands on three nodes with half a processor each.
func TestWideTools(t *testing.T) {
	soak.Only(t, "wide")
	need(t, "make", "cc", "parallel", "Rscript")
	for _, job := range []string{"make", "make44", "cmake", "ninja", "cargo", "parallel", "xargs", "pytest", "pool", "mclapply"} {
		t.Run(job, func(t *testing.T) {
			u := startPinned(t, lab.Options{Name: "widetools", CPUs: []float64{0.5}})
			u.await("sleep 1; mosixctl nproc", `^3$`)
			got, wide := u.timeWide("mosixctl run --wide --", job)
			moves := departures(t, u.c)
			want, plain := u.timeWide("", job)
			t.Logf("%s: %.1f s without --wide, %.1f s with it; moves with it: %v", job, plain, wide, moves)
			if got != want || got == "" {
				t.Errorf("the output is\n%s\nbut without --wide\n%s", got, want)
			}
			if moves["n2"] == 0 || moves["n3"] == 0 {
				t.Errorf("it has not used both hosts:\n%s", u.root().run("mosixctl events -n 12"))
			}
		})
	}
}

// TestWideMemory has processors for nine compilers, which together need three times home's memory.
func TestWideMemory(t *testing.T) {
	soak.Only(t, "wide")
	need(t, "make", "cc")
	const job = "large"
	o := lab.Options{Name: "widememory", Memory: 512 << 20, Configure: offering(4)}
	u := startPinned(t, o)
	u.await("sleep 1; mosixctl nproc", `^9$`)
	got, wide := u.timeWide("mosixctl run --wide --", job)
	most := u.run(`awk '(n += $1) > m { m = n } END { print m }' job/marks`)
	want, plain := u.timeWide("", job)
	var bytes uint64
	_, err := fmt.Sscan(u.run(`awk '{ kib += $2 } END { printf "%.0f", 1024 * kib }' job/marks`), &bytes)
	check(t, err)
	t.Logf("%s: %.1f s without --wide, %.1f s with it; the compilers need %d MiB, and %s ran at once", job, plain, wide, bytes>>20, most)
	if got != want {
		t.Errorf("the output is\n%s\nbut without --wide\n%s", got, want)
	}
	if bytes < 3*o.Memory {
		t.Error("the compilers are too small for this test")
	}
}
