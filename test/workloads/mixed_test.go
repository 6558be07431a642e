package workloads

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"mosix/internal/config"
	"mosix/internal/feature"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/lab"
	"mosix/migrator/libc"
	"mosix/migrator/pages"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/soak"
	"mosix/test/vm"
	"mosix/test/wait"
)

var largeMiB = flag.Int("mib", 0, "size of the job of TestChecksums")

// staged is a command that waits at two stages, as work-staged does.
type staged struct {
	name, line string
	comesHome  bool // between the stages
}

func stagedCase(name string) staged {
	return staged{name: name, line: "work-staged " + name}
}

func (s staged) homeward() staged { return staged{s.name, s.line, true} }

var (
	perlJob = staged{name: "perl", line: `perl -e 'for $n (1, 2) { open F, ">at$n"; print F $$; close F;
		select undef, undef, undef, 0.05 until -e "go$n"; print unpack("%32C*", join "", sort map { sqrt($_) x ($_ % 9) } 1..9999), "\n" }'`}
	xzJob = staged{name: "xz", line: `for n in 1 2; do perl -e 'print 1..99999'; cat pid >at$n; await go$n; done |
		sh -c 'echo $$ >pid; exec xz -0' | perl -0777 -ne 'print unpack "%32N*"'`}
	numpyJob = staged{name: "numpy", line: `/usr/bin/python3 -c 'import os, time
for n in "12":
    with open("at" + n, "w") as f: print(os.getpid(), file=f)
    while not os.path.exists("go" + n): time.sleep(0.05)
    import numpy, zlib
    a = numpy.random.RandomState(1).rand(200, 200)
    print([zlib.crc32(x) for x in (a @ a, numpy.exp(a), numpy.linalg.eigvalsh(a))])'`}
	javaJob = staged{name: "java", line: `echo 'import java.nio.file.*; class J { public static void main(String[] a) throws Exception {
		for (int n = 1; n <= 2; n++) { Files.writeString(Path.of("at" + n), "" + ProcessHandle.current().pid());
			while (!Files.exists(Path.of("go" + n))) Thread.sleep(50);
			long sum = 0;
			for (int i = 0; i < 3000000; i++) try { sum += (i % 99991 == 0 ? null : "" + i).hashCode(); } catch (NullPointerException e) { sum *= 3; }
			System.out.println(sum); } } }' >J.java; java J.java`}
)

// route is a home, and the lab whose node n2 is its host.
type route struct {
	home Place
	c    *cluster.Cluster
	lose func() error // kills the guests of n2
}

// startRoute starts a lab, and arms fault points of n1 and n2 before the nodes know each other's processors.
func startRoute(t *testing.T, o lab.Options, atHome, onHost []string) (route, []string) {
	w := Workload{Name: "staged", Uses: []string{"staged"}}
	build(t, w)
	o.Bind, _ = programs.BuildAll([]Workload{w})
	o.Nodes, o.Policy = max(o.Nodes, 2), cmp.Or(o.Policy, "none")
	c := cluster.Start(t, o)
	for node, points := range map[id.Node][]string{"n1": atHome, "n2": onHost} {
		if len(points) == 0 {
			continue
		}
		if err := c.Arm(node, strings.Join(points, " error\n")+" error"); err != nil {
			t.Fatal(err)
		}
	}
	if slices.ContainsFunc(onHost, func(p string) bool { return strings.HasPrefix(p, "processor") }) {
		time.Sleep(11 * time.Second) // nodes keep an answer for 10 s
	}
	return route{Node{Cluster: c, Name: "n1"}, c, func() error { return c.KillGuests("n2") }}, o.Bind
}

// mixed lets processes move whatever vendor this machine's processor has, and also without CPUID faulting.
func mixed(_ id.Node, c *config.Config) { c.MixedProcessors = true }

// sh runs a script at home, in the directory of test t.
func (r route) sh(t *testing.T, script string) string {
	t.Helper()
	out, err := r.home.Output("sh", "-c", `unset LD_BIND_NOW; mkdir -p "$0"; cd "$0"; exec 2>&1
		await() { until [ -s $1 -o -s status ]; do sleep 0.1; done; }; `+script, t.Name())
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

// travel moves each job to n2 at its first stage. At the second it comes home, or loses its host.
func (r route) travel(t *testing.T, jobs ...staged) {
	for _, job := range jobs {
		for _, end := range []string{"homecoming", "takeover"} {
			if end == "homecoming" || !job.comesHome && r.c.Protects() {
				t.Run(job.name+"/"+end, func(t *testing.T) { r.trip(t, job, end == "takeover") })
			}
		}
	}
}

func (r route) trip(t *testing.T, job staged, lose bool) {
	want := r.sh(t, "echo >go1; echo >go2; "+job.line+" && rm go? at?") + "0\n"
	t.Log(r.sh(t, "("+job.line+"; echo $? >status) >got 2>&1 </dev/null & await at1; mosixctl migrate $(cat at1) n2 && echo >go1 && await at2"))
	state := func() string {
		var e api.Explanation
		if out := r.sh(t, "mosixctl explain --json $(cat at1) || cat got status"); json.NewDecoder(strings.NewReader(out)).Decode(&e) != nil {
			t.Fatal(out)
		}
		return string(e.Process.State)
	}
	if now := state(); (now == api.ProcessAway) == job.comesHome {
		t.Errorf("at its second stage it is %s\n%s", now, r.sh(t, "mosixctl moves"))
	} else if lose {
		if err := r.lose(); err != nil {
			t.Fatal(err)
		}
	} else if !job.comesHome {
		t.Log(r.sh(t, "mosixctl migrate $(cat at1) home"))
	}
	if got := r.sh(t, "echo >go2; await status; cat got status"); got != want {
		t.Errorf("output and status are %q, at home %q", got, want)
	}
}

// TestOtherProcessor: the host claims other registers and CPUID faulting, and glibc does without AVX2.
func TestOtherProcessor(t *testing.T) {
	cluster.Parallel(t)
	r, _ := startRoute(t, lab.Options{Name: "other"}, []string{libc.WithoutAVX2.Name()}, []string{"processor-with-avx512"})
	r.travel(t, stagedCase("lazy"), stagedCase("strings"), stagedCase("handlers"), stagedCase("fence"), stagedCase("blocker"), stagedCase("race"),
		stagedCase("question").homeward(), stagedCase("small_stack").homeward(), perlJob, xzJob)
	if soak.Size(0, 1) > 0 {
		numpyJob.comesHome = kern.TrapsCPUID()
		early := staged{name: "early numpy", line: strings.Replace(numpyJob.line, "import os,", "import numpy, zlib, os,", 1)}
		r.travel(t, numpyJob, early, javaJob)
	}
}

// TestChecksums: neither kernel reports written pages.
func TestChecksums(t *testing.T) {
	t.Parallel()
	t.Run("default", func(t *testing.T) { moveByChecksums(t, byDefault) })
	// Only an unprotected guest sends all its memory home.
	t.Run("unprotected", func(t *testing.T) { moveByChecksums(t, unprotected) })
}

func moveByChecksums(t *testing.T, protect string) {
	cluster.Parallel(t)
	point := []string{pages.ByChecksum.Name()}
	r, _ := startRoute(t, lab.Options{Name: "sums", Protect: protect, Link: "gige"}, point, point)
	r.travel(t, staged{name: "large", line: fmt.Sprintf("MIB=%d work-staged large", max(*largeMiB, soak.Size(100, 500)))})
	if moves := r.sh(t, "mosixctl moves --json"); !strings.Contains(moves, api.Precopy) || !r.c.Hit("n1", point[0]) || !r.c.Hit("n2", point[0]) {
		t.Errorf("want precopy by checksums:\n%s", moves)
	}
}

// TestClosedPairs: n1 is only a home, and keeps its jobs on its own kind of processor. That of n2 differs.
func TestClosedPairs(t *testing.T) {
	cluster.Parallel(t)
	r, _ := startRoute(t, lab.Options{Name: "closed", Nodes: 3, Configure: func(n id.Node, c *config.Config) {
		c.SameProcessor, c.MixedProcessors = n == "n1", n != "n1"
	}},
		[]string{"kernel-without-wait-killable"}, []string{"processor-without-rdrand"})
	out := r.sh(t, "mosixctl status; mosixctl doctor -A; sleep 99 >&- 2>&- & mosixctl migrate $! n2; mosixctl migrate $! n3 && kill $!")
	t.Log(out)
	for _, want := range []string{"alive,home-only", "3 of 6 pairs", "guests.\n  n2 -> n1\n  n3 -> n1\n  Install", "true.\n  n1 -> n2\n", "of another kind"} {
		if !strings.Contains(out, want) {
			t.Errorf("the output lacks %q", want)
		}
	}
	r.home = Node{Cluster: r.c, Name: "n3"}
	if out := r.sh(t, "sleep 99 >&- 2>&- & ! mosixctl migrate $! n1 && kill $!"); !strings.Contains(out, "5.19") {
		t.Errorf("a move to n1: %s", out)
	}
	r.travel(t, staged{"library", "work-staged library", !kern.TrapsCPUID()})
}

// TestSameBits: n2 has another vendor's processor, and n3 another model without CPUID faulting. Neither gets
// or counts for a process, until its user or the configuration allows other results.
func TestSameBits(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "bits", Nodes: 3, Policy: "default", CPUs: []float64{1}})
	for node, point := range map[id.Node]string{"n2": "processor-of-other-vendor", "n3": "processor-without-faulting"} {
		if err := c.Arm(node, point+" error"); err != nil {
			t.Fatal(err)
		}
	}
	r := route{home: Node{Cluster: c, Name: "n1"}, c: c}
	await := func(script, pattern string) {
		t.Helper()
		wait.Match(t, pattern, func() string { return r.sh(t, "sleep 0.2; "+script+" || true") })
	}
	await("mosixctl doctor", "differ on the processors of n2.*n3.*--portable.*mixed_processors")
	await("mosixctl doctor -A", "(?s)another vendor.*n1 -> n2.*mixed_processors")
	await("mosixctl run --portable --wide -- sh -c 'echo $MOSIX_NPROC'; mosixctl nproc", `^[23]\n1\n$`)

	const start = " sleep 999 >&- 2>&- & until grep -qx sleep /proc/$!/comm; do sleep 0.1; done; "
	r.sh(t, start+"echo $! >plain")
	for node, why := range map[string]string{"n2": "another vendor", "n3": "without CPUID faulting"} {
		for _, command := range []string{"! mosixctl migrate $(cat plain) " + node, "mosixctl explain $(cat plain)"} {
			out := r.sh(t, command)
			if !strings.Contains(out, why) || !strings.Contains(out, "--portable") {
				t.Errorf("%s does not name %q and the remedy:\n%s", command, why, out)
			}
		}
		r.sh(t, "mosixctl run --portable --on home --"+start+"mosixctl migrate $! "+node+" && kill $!")
	}

	if out, err := c.Shell("n1", cluster.Root, "sed -i '/^mixed_processors/d; 1i mixed_processors = true' "+lab.Root+"/state/mosixd.toml && mosixctl agent reload"); err != nil {
		t.Fatal(out, err)
	}
	r.sh(t, "mosixctl migrate $(cat plain) n2 && mosixctl migrate $(cat plain) n3 && kill $(cat plain)")
}

// TestOnlyHomeTakesWorkBack: a node that takes no guests because of its kernel still takes its own processes.
func TestOnlyHomeTakesWorkBack(t *testing.T) {
	cluster.Parallel(t)
	r, _ := startRoute(t, lab.Options{Name: "onlyhome", Policy: "default", CPUs: []float64{0.1}}, []string{"kernel-without-wait-killable"}, nil)
	if out, err := r.c.Shell("n1", cluster.Root, "mosixctl stay"); err != nil {
		t.Fatal(out, err)
	}
	r.sh(t, "for i in 1 2 3 4 5; do (while :; do :; done) >&- 2>&- & all=\"$all $!\"; done; mosixctl migrate $all n2")
	if _, ok := wait.Until(2*time.Minute, func() bool {
		return regexp.MustCompile(`n2 +n1 +balancer +moved`).MatchString(r.sh(t, "sleep 2; mosixctl moves"))
	}); !ok {
		t.Error("no guest returns to its idle home")
	}
}

const avx2 = "Haswell-noTSX,-cx16,-aes,-pclmulqdq" // qemu is faster without the last two

// TestEmulatedHost moves protected jobs from this machine, which may have AVX-512, to AVX2 in qemu.
func TestEmulatedHost(t *testing.T) {
	soak.Only(t, "qemu")
	kernels, err := vm.Kernels()
	feature.Unless(t, err)
	// An emulated machine may be silent for seconds.
	r, _ := startRoute(t, lab.Options{Name: "downward", Configure: func(n id.Node, c *config.Config) {
		mixed(n, c)
		c.MoveLease = config.Duration(time.Minute)
	}}, nil, nil)
	if _, err := r.c.AgentStop("n2"); err != nil {
		t.Fatal(err)
	}
	v, err := boot(r.c, "n2", kernels[len(kernels)-1], "Haswell-noTSX", nil, []id.Node{"n1"})
	if err != nil {
		t.Fatal(err)
	}
	defer v.Down()
	asRoot := func(script string) error {
		_, err := v.Output(vm.Request{Args: []string{"/bin/sh", "-c", script}, Dir: "/"})
		return err
	}
	if err := asRoot("echo processor-like-skylake error >" + lab.Root + "/state/faults"); err != nil {
		t.Fatal(err)
	}
	r.lose = func() error {
		return asRoot(`for p in /proc/[0-9]*; do [ $p/ns/pid -ef /proc/1/ns/pid ] || kill -9 ${p#/proc/}; done; :`)
	}
	time.Sleep(11 * time.Second) // see startRoute
	for _, job := range []staged{stagedCase("lazy"), stagedCase("strings"), stagedCase("fence"), perlJob, xzJob} {
		job.line = "export GLIBC_TUNABLES=glibc.cpu.hwcaps=-XSAVEC; " + job.line
		r.travel(t, job)
	}
}

// TestEmulatedHomes moves protected jobs from processors and kernels in qemu to this machine.
func TestEmulatedHomes(t *testing.T) {
	soak.Only(t, "qemu")
	kernels, err := vm.Kernels()
	feature.Unless(t, err)
	eigen := filepath.Join(t.TempDir(), "eigen")
	if out, err := exec.Command("c++", "-o", eigen, "testdata/eigen.cc").CombinedOutput(); err != nil {
		feature.Unless(t, fmt.Errorf("a C++ compiler with Eigen: %w\n%s", err, out))
	}
	usual := []staged{stagedCase("lazy"), stagedCase("handlers"), stagedCase("strings"), perlJob, xzJob}
	for _, x := range []struct {
		name, kernel, cpu string
		onHost            []string
		jobs              []staged
	}{
		{"mpx", "6.17", avx2 + ",+mpx,+pku", nil, append(usual, stagedCase("far"), stagedCase("fence"), staged{"eigen", "eigen", true}, staged{"early eigen", "eigen early", false})},
		{"no keys", "6.1", avx2, nil, append(usual[:2:2], staged{name: "large", line: "MIB=500 work-staged large"})},
		// The host's AVX stands for AVX-512: the loader has no room for it.
		{"narrow", "6.17", vm.Emulated, []string{"processor-without-avx", "processor-with-avx512"}, []staged{usual[0], stagedCase("question").homeward(), perlJob}},
	} {
		t.Run(x.name, func(t *testing.T) {
			r, files := startRoute(t, lab.Options{Name: "emulated", Configure: mixed}, nil, x.onHost)
			for _, name := range []string{"sleep", "perl", "xz", eigen} {
				path, err := exec.LookPath(name)
				feature.Unless(t, err)
				files = append(files, path)
			}
			if _, err := r.c.AgentStop("n1"); err != nil {
				t.Fatal(err)
			}
			v, err := boot(r.c, "n1", kernels[slices.IndexFunc(kernels, func(k vm.Kernel) bool { return k.Name == x.kernel })], x.cpu, files, []id.Node{"n2"})
			if err != nil {
				t.Fatal(err)
			}
			r.home = machine{v}
			if r.travel(t, x.jobs...); t.Failed() {
				t.Log(v.Console())
			}
			if err := v.Down(); err != nil {
				t.Error(err)
			}
		})
	}
}
