package usage

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"mosix/internal/procfs"
	"mosix/lab"
	"mosix/test/cluster"
)

// startLarge starts the program large in a directory on a disk, and returns its PID.
func startLarge(b *testing.B, mib int) (u login, pid string) {
	need(b, "cc")
	disk, err := os.MkdirTemp("/var/tmp", "mosix-large-")
	check(b, err)
	b.Cleanup(func() { os.RemoveAll(disk) })
	check(b, exec.Command("cc", "-O2", "-o", filepath.Join(disk, "large"), "testdata/large.c").Run())
	check(b, os.Chown(disk, lab.User1ID, lab.User1ID))
	u = userOn(b, cluster.Start(b, lab.Options{Name: "large", Nodes: 1, Policy: "none", Bind: []string{disk}}), "n1")
	u.as.Dir = filepath.Join(lab.Root, "bin", filepath.Base(disk))
	return u, u.begin(fmt.Sprint("setsid ./large ", mib))
}

func (l login) number(line string) float64 {
	n, err := strconv.ParseFloat(l.run(line), 64)
	check(l.t, err)
	return n
}

// seconds returns the time that a command takes, or 0 if it fails.
func (l login) seconds(line string) float64 {
	l.run("sync")
	began := time.Now()
	if out, status := l.try(line); status != 0 {
		l.t.Logf("%s: %s", line, out)
		return 0
	}
	return time.Since(began).Seconds()
}

// BenchmarkCheckpoint saves and restarts 1 GiB, beside cp and CRIU. All three wait for the disk when they save.
func BenchmarkCheckpoint(b *testing.B) {
	u, pid := startLarge(b, 1024)
	gap := func(signal string) float64 {
		return u.number("rm -f gap; kill -" + signal + " " + pid + "; until [ -e gap ]; do sleep 0.01; done; cat gap")
	}
	gap("USR2")
	b.ReportMetric(u.seconds("mosixctl checkpoint "+pid+" saved"), "s-save")
	b.ReportMetric(gap("USR1"), "ms-standstill")
	first := u.number("du -sb saved | cut -f1")
	b.ReportMetric(u.seconds("mosixctl checkpoint --keep 2 "+pid+" saved"), "s-save-again")
	b.ReportMetric(100*(u.number("du -sb saved | cut -f1")/first-1), "%-second")
	b.ReportMetric(u.seconds("mosixctl checkpoint --stop "+pid+" saved"), "s-stop-again") // adds the rehearsal and the end
	u.awaitEnd(pid)
	b.ReportMetric(u.seconds("mosixctl restart --detach saved"), "s-restart")
	b.ReportMetric(u.seconds("cp --reflink=never saved/1.pages copy"), "s-cp")
	b.ReportMetric(u.seconds("cp --reflink=never saved/1.pages synced; sync synced"), "s-cp-sync")
	if dump := u.root().seconds("mkdir criu; criu dump -t " + pid + " -D criu; sync criu/*"); dump > 0 {
		u.awaitEnd(pid)
		b.ReportMetric(dump, "s-criu-save")
		b.ReportMetric(u.root().seconds("criu restore -d -D criu"), "s-criu-restart")
	}
}

// BenchmarkCheckpointMemory reports how much the agent grows while it saves 8 GiB.
func BenchmarkCheckpointMemory(b *testing.B) {
	u, pid := startLarge(b, 8192)
	agent, err := u.c.HostPID("n1", int(u.number("pgrep -xo mosixd")))
	check(b, err)
	before, err := procfs.Default.Status(agent)
	check(b, err)
	u.run("mosixctl checkpoint " + pid + " saved")
	after, err := procfs.Default.Status(agent)
	check(b, err)
	b.ReportMetric(float64(after.VMHWMBytes-before.VMRSSBytes)/(1<<20), "MiB-more")
}
