package survive

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// Commands for a disk whose file has the letter a in each byte. While the disk is broken, each read that
// misses the page cache fails with EIO.
const (
	makeDisk = `mkdir files mnt; head -c 8M /dev/zero | tr '\0' a | tee files/private >files/shared; chmod 666 files/*
mkfs.ext4 -q -O ^has_journal -d files image 32M; cp image whole; mount -o loop,noatime,errors=continue image mnt`
	breakDisk = `for f in mnt/private mnt/shared; do dd if=$f iflag=nocache count=0; done; truncate -s 0 image; losetup -c $(findmnt -no SOURCE mnt)`
	mendDisk  = `cp whole image; losetup -c $(findmnt -no SOURCE mnt)`
)

// mapsFile maps the file in its argument. It writes a page after the first SIGHUP, and prints that page's
// first bytes and an untouched byte after the second one.
const mapsFile = `
import mmap, os, signal, sys
shared = sys.argv[1] == "shared"
with open("mnt/" + sys.argv[1], "r+" if shared else "r") as f:
    m = mmap.mmap(f.fileno(), 0, mmap.MAP_SHARED if shared else mmap.MAP_PRIVATE)
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGHUP])
print(flush=True)
signal.sigwait([signal.SIGHUP])
m[1 << 20] = ord("b")
os.fsync(1) # forces a copy, which has the page
print(flush=True)
signal.sigwait([signal.SIGHUP])
print((m[1 << 20:][:2] + m[-1:]).decode())
`

// TestReadErrors: while a mapped file cannot be read, a move and a checkpoint fail. A takeover that
// needs the file waits.
func TestReadErrors(t *testing.T) {
	need(t, Python, "mkfs.ext4", "losetup", "findmnt")
	s, err := Up(lab.Options{Name: "eio"})
	must(t, err)
	defer func() { must(t, s.Down()) }()
	s.ExpectErrors("cannot continue a process from its copy; it waits") // if it needs the broken disk
	dir, err := s.newDir("n1")
	must(t, err)
	disk := func(line string) {
		t.Helper()
		if out, err := s.Shell("n1", cluster.Root, "set -e; exec 2>&1; cd "+dir.as.Dir+"; "+line); err != nil {
			t.Fatalf("%s: %v: %s", line, err, out)
		}
	}
	awaitLines := func(file string, n int64) {
		t.Helper()
		must(t, wait.Err("the output of "+file, func() bool { return dir.size(file+".out") == n }))
	}
	start := func(file string) *lab.Cmd {
		cmd := s.Command("n1", dir.as, "sh", "-c", `exec "$0" -c "$1" $2 </dev/null >$2.out 2>&1`, Python, mapsFile, file)
		must(t, cmd.Start())
		awaitLines(file, 1)
		return cmd
	}
	disk(makeDisk)
	cmd, sharer := start("private"), start("shared")
	disk(breakDisk)
	for _, format := range []string{"migrate %[1]d n2", "checkpoint %[1]d one", "checkpoint %[2]d two"} {
		line := fmt.Sprintf(format, cmd.PID(), sharer.PID())
		if got, err := s.Shell("n1", dir.as, "mosixctl "+line+" 2>&1"); err == nil || !strings.Contains(got, syscall.EIO.Error()) {
			t.Fatalf("%s: %s, %v", line, got, err)
		}
	}
	must(t, sharer.Signal(syscall.SIGKILL))

	disk(mendDisk)
	must(t, s.send(t.Context(), cmd.PID(), "n2"))
	must(t, cmd.Signal(syscall.SIGHUP))
	awaitLines("private", 2)
	disk(breakDisk)
	if !s.killGuest("n2", cmd.PID()) {
		t.Fatalf("the process has left n2\n%s", s.says("n1", cmd.PID()))
	}
	must(t, wait.Err("an attempt to take over", func() bool {
		var events api.Events
		return s.Get("n1", "/v1/events", &events) == nil &&
			slices.ContainsFunc(events.Events, func(e api.Event) bool { return e.Kind == api.EventTakeover })
	}))
	disk(mendDisk)
	must(t, cmd.Signal(syscall.SIGHUP))
	must(t, cmd.Wait())
	if got, err := os.ReadFile(dir.file("private.out")); !strings.HasSuffix(string(got), "\nbaa\n") {
		t.Errorf("after the takeover the mapping has %q, %v; want baa", got, err)
	}
}
