package workloads

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"mosix/internal/feature"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/migrator/thaw"
	"mosix/test/cluster"
	"mosix/test/soak"
	"mosix/test/vm"
)

// TestAnotherKernel moves to a node that treats every vDSO as that of another kernel. Programs then
// use the vDSO of their home, and must see no difference.
func TestAnotherKernel(t *testing.T) {
	names := []string{"clocks", "timers", "sleep", "waits", "world", "cputime", "signals", "threads", "children", "areas", "maps", "family", "goruntime", "python"}
	list := slices.DeleteFunc(Table(), func(w Workload) bool { return !slices.Contains(names, w.Name) })
	if len(list) != len(names) {
		t.Fatalf("only %d of %d workloads are in the table", len(list), len(names))
	}
	files, _ := programs.BuildAll(list)
	c := cluster.Start(t, lab.Options{Name: "kernels", Nodes: 2, Bind: files})
	point := thaw.VDSODiffers.Name()
	if err := c.Arm("n2", point+" error"); err != nil {
		t.Fatal(err)
	}
	m := &Mover{Cluster: c, Home: "n1", Others: []id.Node{"n2"}}
	at := Node{Cluster: c, Name: "n1"}
	two := make(chan struct{}, 2)
	for _, w := range list {
		t.Run(w.Name, func(t *testing.T) {
			build(t, w)
			t.Parallel()
			two <- struct{}{}
			defer func() { <-two }()
			native, err := Do(at, w, w.Name+".native", nil)
			if err != nil {
				t.Fatal(err)
			}
			r, err := Do(at, w, w.Name+".another-kernel", m.Again(w, soak.Size(2, 4)))
			if err == nil {
				err = w.Check(r)
			}
			if err != nil {
				t.Fatalf("%v\n%s", err, c.Says(r.PID))
			}
			same(t, "to another kernel and back", native, r)
			if !c.Hit("n2", point) {
				t.Error("no guest has used the vDSO of its home")
			}
		})
	}
}

// TestOlderKernel moves to a host that behaves like one with an old kernel. When the process is
// home again, its guard pages and its rseq area must be as before. System calls must be protected
// from signals.
func TestOlderKernel(t *testing.T) {
	cluster.Parallel(t)
	names := []string{"guards", "records", "disorder"}
	list := slices.DeleteFunc(Table(), func(w Workload) bool { return !slices.Contains(names, w.Name) })
	for _, w := range list {
		build(t, w)
	}
	files, _ := programs.BuildAll(list)
	c := cluster.Start(t, lab.Options{Name: "older", Nodes: 3, Bind: files})
	point := thaw.OlderKernel.Name()
	if err := c.Arm("n2", point+" error"); err != nil {
		t.Fatal(err)
	}
	m := &Mover{Cluster: c, Home: "n1", Others: []id.Node{"n2", "n3"}}
	at := Node{Cluster: c, Name: "n1"}
	for _, w := range list {
		t.Run(w.Name, func(t *testing.T) {
			native, err := Do(at, w, w.Name+".native", nil)
			if err != nil {
				t.Fatal(err)
			}
			r, err := Do(at, w, w.Name+".older", m.Again(w, soak.Size(3, 6)))
			if err == nil {
				err = w.Check(r)
			}
			if err != nil {
				t.Fatalf("%v\n%s", err, c.Says(r.PID))
			}
			same(t, "to an older kernel and back", native, r)
		})
	}
	if !c.Hit("n2", point) {
		t.Error("no guest was treated as if the host had an old kernel")
	}
}

// TestAdoptionOnOlderKernel restarts the host's agent while many threads wait for home. On such a
// kernel the new agent wakes each thread just before it reads its call.
func TestAdoptionOnOlderKernel(t *testing.T) {
	cluster.Parallel(t)
	// A takeover would hide that the guest was lost.
	c := cluster.Start(t, lab.Options{Name: "woken", Nodes: 2, Protect: "off"})
	if err := c.Arm("n2", thaw.OlderKernel.Name()+" error"); err != nil {
		t.Fatal(err)
	}
	out, err := c.Shell("n1", cluster.User1, `mkfifo input ready; /usr/bin/python3 -c '
import os, threading
fd = os.open("input", os.O_RDWR)
all = [threading.Thread(target=os.read, args=(fd, 1)) for _ in range(20)]
for t in all: t.start()
open("ready", "w").close()
for t in all: t.join()
print("read")' >result 2>&1 & cat ready; echo $!`)
	var pid int
	if _, err2 := fmt.Sscan(out, &pid); err != nil || err2 != nil {
		t.Fatal(out, err, err2)
	}
	moveToN2(t, c, pid)
	shell(t, c, fmt.Sprintf("timeout 60 sh -c 'until [ $(cat /proc/%d/task/*/syscall | grep -c ^0) = 20 ]; do sleep 0.1; done'", pid))
	for range 2 {
		_, killed := c.AgentKill("n2")
		_, started := c.AgentStart("n2")
		if err := errors.Join(killed, started, c.WaitAgent("n2", time.Minute)); err != nil {
			t.Fatal(err)
		}
	}
	shell(t, c, "printf %20s x 1<>input")
	if said := awaitResult(t, c, "input"); strings.TrimSpace(said) != "read" {
		t.Errorf("the program says %q\n%s", said, c.Says(pid))
	}
}

// TestKernels boots Debian's kernels one after the other, each as a node of a lab. There it runs
// the tests of packages that depend on the kernel, and moves programs to this machine's kernel and
// home again. Only one emulated machine runs at a time. With two, each would sometimes consider the
// other one dead. Each takes minutes.
// They lack everything that the others lack.
func TestKernels(t *testing.T) {
	soak.Only(t, "qemu")
	cluster.Need(t)
	kernels, err := vm.Kernels()
	feature.Unless(t, err)
	// Leave out workloads that measure delays, because an emulated machine takes seconds for a
	// move.
	names := []string{"holes", "guards", "records", "threads", "mapped"}
	list := slices.DeleteFunc(Table(), func(w Workload) bool { return !slices.Contains(names, w.Name) })
	if len(list) != len(names) {
		t.Fatalf("only %d of %d workloads are in the table", len(list), len(names))
	}
	for _, w := range list {
		build(t, w)
	}
	files, _ := programs.BuildAll(list)
	files = append(files, compileTests(t, "internal/feature", "migrator/pages", "internal/kern")...)
	// An emulated machine can stand still for so long that its processes would continue from their copies.
	c, err := cluster.Up(lab.Options{Name: fmt.Sprintf("kernels-%d", os.Getpid()), Nodes: 1 + len(kernels), Policy: "none", Protect: unprotected, Configure: mixed})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := c.Down(); err != nil {
			t.Error(err)
		}
	}()
	// The emulated processor has fewer registers than a real one, so no program could move to it.
	if err := c.Arm("n1", "processor-without-avx error"); err != nil {
		t.Fatal(err)
	}
	for i, k := range kernels {
		o := &other{c: c, kernel: k, node: id.Node(fmt.Sprintf("n%d", i+2))}
		if _, err := c.AgentStop(o.node); err != nil {
			t.Fatal(err)
		}
		t.Run(k.Name, func(t *testing.T) { o.test(t, list, files) })
	}
}

// other is a virtual machine with another kernel, and the node of the lab that it replaces.
type other struct {
	c      *cluster.Cluster
	kernel vm.Kernel
	node   id.Node
	machine
}

// test runs the package tests and the workloads on one machine.
func (o *other) test(t *testing.T, list []Workload, files []string) {
	began := time.Now()
	v, err := boot(o.c, o.node, o.kernel, vm.Emulated, files, []id.Node{"n1"})
	if err != nil {
		t.Fatal(err)
	}
	o.machine = machine{v}
	defer func() {
		if t.Failed() {
			t.Logf("the console of %s, Linux %s:\n%s", o.node, o.kernel.Name, o.Console())
		}
		if err := o.Down(); err != nil {
			t.Error(err)
		}
	}()
	root := func(args ...string) vm.Request {
		return vm.Request{Args: append([]string{"/bin/" + args[0]}, args[1:]...), Env: []string{"PATH=/bin", "HOME=/tmp", "LD_BIND_NOW=1"}, Dir: "/tmp"}
	}
	release, err := o.VM.Output(root("cat", "/proc/sys/kernel/osrelease"))
	if err != nil {
		t.Fatal(err)
	}
	tests, lacks := 0, []string{}
	t.Run("check", func(t *testing.T) {
		out, err := o.VM.Output(root("mosixctl", "check", "--json"))
		var r struct {
			OK     bool
			Probes []struct{ Name, Verdict string }
		}
		if jerr := json.Unmarshal(out, &r); jerr != nil || err != nil || !r.OK {
			t.Errorf("mosixctl check: %v %v\n%s", err, jerr, out)
		}
		for _, p := range r.Probes {
			if p.Verdict != "ok" {
				lacks = append(lacks, p.Name)
			}
		}
		for _, name := range o.kernel.Lacks {
			if !slices.Contains(lacks, name) {
				t.Errorf("mosixctl check says that this kernel has %s", name)
			}
		}
	})
	for name, run := range map[string]string{"feature.test": ".", "pages.test": "TestRounds/(.*given_back.*|writes|a_storm)$", "kern.test": "TestNameWatch|TestWatchMounts|TestUnwritten"} {
		t.Run(name, func(t *testing.T) {
			out, err := o.VM.Output(root(name, "-test.v", "-test.timeout=20m", "-test.run="+run))
			if err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
			tests += bytes.Count(out, []byte("--- PASS"))
		})
	}
	for _, w := range list {
		t.Run(w.Name, func(t *testing.T) {
			native, err := Do(o, w, w.Name+".native", nil)
			if err != nil {
				t.Fatal(err)
			}
			r, err := Do(o, w, w.Name+".moved", func(pid int) error {
				for _, to := range []id.Node{"n1", o.node} {
					time.Sleep(between)
					if err := moveOf(o.machine, pid, to, o.node); err != nil {
						return err
					}
				}
				return nil
			})
			if err == nil {
				err = w.Check(r)
			}
			if err != nil {
				t.Fatalf("%v\n%s", err, o.c.Says(r.PID))
			}
			same(t, "moved to another kernel and back", native, r)
		})
	}
	t.Attr("ran", fmt.Sprintf("Linux %s, which lacks %v: %d tests of packages, %d programs moved from there and back, %.0f s",
		bytes.TrimSpace(release), lacks, tests, len(list), time.Since(began).Seconds()))
}

// compileTests compiles the tests of packages, to run them on a machine without Go.
func compileTests(t *testing.T, dirs ...string) (files []string) {
	t.Helper()
	root, err := cluster.ModuleRoot()
	if err != nil {
		t.Fatal(err)
	}
	args := []string{"test", "-c", "-o", programs.Dir + "/"}
	for _, dir := range dirs {
		args = append(args, "./"+dir)
		files = append(files, filepath.Join(programs.Dir, filepath.Base(dir)+".test"))
	}
	c := exec.Command("go", args...)
	c.Dir, c.Env = root, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("go %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return files
}
