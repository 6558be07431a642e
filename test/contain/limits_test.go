package contain

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"mosix/internal/cgroup"
	"mosix/internal/config"
	"mosix/internal/feature"
	"mosix/internal/id"
	"mosix/internal/procfs"
	"mosix/lab"
	"mosix/migrator/eligible"
	"mosix/node/api"
	"mosix/test/cluster"
)

// enter puts b into a new group with this controller, which the lab removes. "" means any group of v2.
func (b *box) enter(controller string) cgroup.Dir {
	b.t.Helper()
	roots, err := cgroup.Find()
	must(b.t, err)
	root, ok := roots[controller]
	if !ok {
		feature.Unless(b.t, fmt.Errorf("a hierarchy of control groups for %q", controller))
	}
	top := root.Join("mosix-lab." + b.c.Name())
	d := top.Join("job")
	must(b.t, os.MkdirAll(d.Path, 0o755))
	if controller != "" {
		must(b.t, errors.Join(root.Enable(controller), top.Enable(controller)))
	}
	pid, err := b.c.HostPID("n1", b.pid)
	must(b.t, errors.Join(err, d.Write("cgroup.procs", fmt.Sprint(pid))))
	return d
}

// share returns how many processors the process pid uses.
func share(pid int) float64 {
	began, before := time.Now(), cluster.Measure(pid).CPU
	time.Sleep(2 * time.Second)
	return float64(cluster.Measure(pid).CPU-before) / float64(time.Since(began))
}

// hasThread reports whether a thread of the process pid is in this state of /proc.
func hasThread(pid int, state byte) bool {
	tids, _ := procfs.Default.Tasks(pid) // none if it has ended
	return slices.ContainsFunc(tids, func(tid int) bool { return cluster.Measure(tid).State == state })
}

func TestQuota(t *testing.T) {
	b := start(t, up(t, lab.Options{}))
	group := b.enter("cpu")
	must(t, group.LimitCPUs(0.2))
	b.move("n2")
	b.want("spin", "ok")
	if used := share(b.guest()); used > 0.22 || used == 0 {
		t.Errorf("with a quota of 0.2 the guest uses %.2f processors", used)
	}
	must(t, group.LimitCPUs(0.05))
	b.await("the new quota to act", func() bool { return share(b.guest()) < 0.06 })

	second := start(t, b.c)
	second.enter("cpu")
	b.awaitHome()
	b.refused(eligible.CgroupLimit, group.Path)
}

// TestFreezer: the program cannot tell a frozen group from a slow machine.
func TestFreezer(t *testing.T) {
	for name, x := range map[string]struct{ controller, file, frozen, thawed string }{
		"v1": {"freezer", "freezer.state", "FROZEN", "THAWED"},
		"v2": {"", "cgroup.freeze", "1", "0"},
	} {
		t.Run(name, func(t *testing.T) {
			b := start(t, up(t, lab.Options{}))
			group := b.enter(x.controller)
			defer group.Write(x.file, x.thawed) // lets the lab end it after a failure
			must(t, group.Write(x.file, x.frozen))
			b.refused(eligible.Frozen, "thaw")
			must(t, group.Write(x.file, x.thawed))
			b.want("catch 18", "ok")
			b.move("n2")
			b.want("spin", "ok")
			guest := b.guest()
			for range 2 {
				must(t, group.Write(x.file, x.frozen))
				b.await("the guest to stop", func() bool { return hasThread(guest, 'T') })
				if used := share(guest); used > 0.02 {
					t.Errorf("the frozen guest uses %.2f processors", used)
				}
				must(t, group.Write(x.file, x.thawed))
				b.await("the guest to run", func() bool { return hasThread(guest, 'R') })
				b.want("handled", "handled 0")
			}
			b.isOn("n2")
			b.move(api.ToHome)
			b.want("handled", "handled 0")

			b.move("n2") // and its host dies during a freeze
			must(t, group.Write(x.file, x.frozen))
			guest = b.guest()
			b.await("the guest to stop", func() bool { return hasThread(guest, 'T') })
			time.Sleep(time.Second)
			must(t, syscall.Kill(guest, syscall.SIGKILL))
			time.Sleep(time.Second)
			must(t, group.Write(x.file, x.thawed))
			b.want("handled", "handled 0")
		})
	}
}

// TestLongFreeze: a frozen process outlives its host and its lease. It gets its own signals, and no others.
func TestLongFreeze(t *testing.T) {
	const lease = 5 * time.Second
	b := start(t, up(t, lab.Options{Configure: func(_ id.Node, c *config.Config) {
		c.Lease, c.MoveLease = config.Duration(lease), config.Duration(lease)
	}}))
	group := b.enter("")
	defer group.Write("cgroup.freeze", "0") // lets the lab end it after a failure
	b.want("block 18", "ok")
	b.want("spin", "ok")
	b.move("n2")
	guest := b.guest()
	freeze := func() {
		must(t, group.Write("cgroup.freeze", "1"))
		b.await("the guest to stop", func() bool { return hasThread(guest, 'T') })
	}
	freeze()
	must(t, group.Write("cgroup.freeze", "0"))
	b.want("waiting", "waiting 0")

	freeze()
	must(t, b.c.Link("n1", "n2", true))
	time.Sleep(2 * lease)
	must(t, group.Write("cgroup.freeze", "0"))
	b.want("waiting", "waiting 0")
}

// TestMemoryLimit also runs without protection, where home has freed the memory of the process.
func TestMemoryLimit(t *testing.T) {
	for _, protect := range []string{"on", "off"} {
		t.Run(protect, func(t *testing.T) {
			b := start(t, up(t, lab.Options{Memory: 2 << 30, Protect: protect}))
			group := b.enter("memory")
			if group.V2 {
				must(t, errors.Join(group.Write("memory.max", "100M"), group.Write("memory.swap.max", "0")))
			} else {
				must(t, group.Write("memory.limit_in_bytes", "100M"))
			}
			b.move("n2")
			b.want("grow 60", "ok")
			b.awaitHome()
			b.refused(eligible.CgroupLimit, "raise the limit")
			b.dies("grow 400", 137)

			b = start(t, b.c)
			b.enter("memory")
			b.move("n2")
			b.dies("grow 400", 137)
		})
	}
}
