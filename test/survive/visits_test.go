package survive

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"syscall"
	"testing"

	"mosix/internal/fault"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	"mosix/node/ferry"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// TestVisit: a guest that has come home to fork returns with its written pages only. It also returns whole if an
// agent has died in between.
func TestVisit(t *testing.T) {
	s := startTrial(t, `
import subprocess, zlib
memory = bytearray(os.urandom(100 << 20)); print()
for step in "go", "n1", "n2":
    gate(step); memory[5 << 20] ^= 1; subprocess.run("true"); memory[9 << 20] ^= 1; memory[40960:49152] = bytes(8192)
    sum = zlib.crc32(memory); open("forked-" + step, "w"); gate("back-" + step); print(sum == zlib.crc32(memory))
gate("end"); print(sum == zlib.crc32(memory))`)
	for _, step := range []string{"go", "n1", "n2"} {
		must(t, s.touch(step))
		must(t, wait.Err("the fork", func() bool { return s.exists("forked-" + step) }))
		if step != "go" {
			_, err := s.AgentKill(id.Node(step))
			must(t, errors.Join(err, s.StartAgent(id.Node(step)), s.send(t.Context(), s.cmd.PID(), "n2")))
		} else if r, err := s.Migrate("n1", cluster.User1, s.cmd.PID(), "n2"); err != nil || r.Result != api.ResultMoved || r.Bytes > 2<<20 {
			t.Errorf("the return: %+v, %v", r, err)
		} else {
			t.Logf("the return has sent %d KiB in %.0f ms", r.Bytes>>10, r.TotalMS)
		}
		must(t, s.touch("back-"+step))
	}
	if out := s.lose(); out != "True\nTrue\nTrue\nTrue\n" {
		t.Errorf("got %q", out)
	}
}

// TestMoveAfterArrival: a process runs at home before its agent has recorded that. A command can move it at once.
func TestMoveAfterArrival(t *testing.T) {
	s := startTrial(t, `
print(); gate("fork"); os.fork() or os._exit(0); os.wait(); os.mkdir("forked"); gate("end")`)
	must(t, errors.Join(s.Arm("n1", ferry.AtRun.Name()+" delay 500ms once"), s.touch("fork")))
	must(t, wait.Err("the fork", func() bool { return s.exists("forked") }))
	if r, err := s.Migrate("n1", cluster.User1, s.cmd.PID(), "n2"); err != nil || r.Result != api.ResultMoved {
		t.Errorf("%+v, %v", r, err)
	}
	s.lose()
}

// TestCrashDuringAReturn: an agent dies while a guest returns to the pages that its host has kept.
func TestCrashDuringAReturn(t *testing.T) {
	crashes := []struct {
		node  id.Node
		point *fault.Point
	}{{"n1", ferry.AtRound}, {"n2", ferry.AtPages}, {"n2", ferry.AtComplete}, {"n1", ferry.AtPark}}
	s := startTrial(t, fmt.Sprintf(`
import subprocess, zlib
memory = bytearray(os.urandom(8 << 20)); print(); gate("go")
for step in range(%d):
    subprocess.run("true"); memory[step << 20] ^= 1
    sum = zlib.crc32(memory); open(f"forked-{step}", "w"); gate(f"back-{step}"); print(sum == zlib.crc32(memory))
gate("end")`, len(crashes)))
	for step, c := range crashes {
		must(t, wait.Err("the fork", func() bool { return s.exists(fmt.Sprint("forked-", step)) }))
		must(t, s.Arm(c.node, c.point.Name()+" crash once"))
		if r, err := s.Migrate("n1", cluster.User1, s.cmd.PID(), "n2"); r.Result == api.ResultMoved || !s.Hit(c.node, c.point.Name()) {
			t.Fatalf("no crash at %v: %+v, %v", c.point, r, err)
		}
		must(t, errors.Join(s.StartAgent(c.node), s.send(t.Context(), s.cmd.PID(), "n2"), s.touch(fmt.Sprint("back-", step))))
	}
	if out := s.lose(); out != strings.Repeat("True\n", len(crashes)) {
		t.Errorf("got %q", out)
	}
}

// TestAreasKeepTheirFlags: a guest stays away for mbind, MAP_DROPPABLE and a shared mapping of a user's large file. At home
// the areas behave as without a move.
func TestAreasKeepTheirFlags(t *testing.T) {
	s := startTrial(t, `
libc, L = ctypes.CDLL(None), ctypes.c_long; libc.syscall.restype = L
def call(*args): return libc.syscall(*map(L, args))
large = b"x" * (80 << 20); open("data", "wb").write(large + b"data"); time.sleep(2); print(); gate("go"); os.umask(0)
data = mmap.mmap(os.open("data", os.O_RDONLY), 0, mmap.MAP_SHARED, mmap.PROT_READ)
bound, droppable, mode = call(9, 0, 4096, 3, 0x22, -1, 0), call(9, 0, 4096, 3, 0x28, -1, 0), ctypes.c_int()
numa = call(237, bound, 4096, 1, 0, 0, 0) == 0
if droppable > 0: ctypes.memset(droppable, 1, 1)
open("mapped", "w"); gate("end"); call(239, ctypes.addressof(mode), 0, 0, bound, 2)
if os.fork() == 0: print(data[-4:], not numa or mode.value == 4, droppable < 0 or ctypes.string_at(droppable) == b"")`)
	must(t, wait.Err("the areas", func() bool { return s.exists("mapped") }))
	if out := s.lose(); out != "b'data' True True\n" {
		t.Errorf("got %q", out)
	}
}

// TestDroppableIsReplaced: ordinary memory at the address of a droppable area keeps its content in a child. One such
// area is from home, and the guest maps the other.
func TestDroppableIsReplaced(t *testing.T) {
	s := startTrial(t, `
libc, L = ctypes.CDLL(None), ctypes.c_long; libc.syscall.restype = L
def call(*args): return libc.syscall(*map(L, args))
def copy(): os.umask(0)
def replace(at, flags): call(11, at, 4096); at = call(9, max(at, 0), 4096, 3, flags, -1, 0); ctypes.memset(at, 42, 1); return at
old = call(9, 0, 4096, 3, 0x28, -1, 0); print(); gate("go")
old = replace(old, 0x4022); new = call(9, 0, 4096, 3, 0x28, -1, 0); copy(); new = replace(new, 0x22); copy()
open("mapped", "w"); gate("end")
if os.fork() == 0: print(ctypes.string_at(old), ctypes.string_at(new))`)
	must(t, wait.Err("the areas", func() bool { return s.exists("mapped") }))
	if out := s.lose(); out != "b'*' b'*'\n" {
		t.Errorf("got %q", out)
	}
}

func TestChildrenFollow(t *testing.T) {
	need(t, Python)
	s, err := Up(lab.Options{Name: "follow", CPUs: []float64{0.3}})
	must(t, err)
	defer func() { must(t, s.Down()) }()
	for _, wish := range [][]string{{"--on", "n2"}, {"--select", `name == "n2"`}} {
		cmd := s.Command("n1", cluster.User1, "mosixctl", "run", wish[0], wish[1], "--", "sh", "-c", "while :; do :; done & echo $!; wait")
		out, err := cmd.StdoutPipe()
		must(t, errors.Join(err, cmd.Start()))
		var child int
		_, err = fmt.Fscan(out, &child)
		must(t, err)
		must(t, wait.Err("the child on n2", func() bool { return s.where(child) == "n2" }))
		must(t, cmd.Signal(syscall.SIGKILL))
	}
}

// TestVisitWithoutACopy: an unprotected guest comes home to fork too, and returns with its written pages only.
func TestVisitWithoutACopy(t *testing.T) {
	need(t, "perl")
	s, err := Up(lab.Options{Name: "barevisit", Protect: "off"})
	must(t, err)
	defer func() { must(t, s.Down()) }()
	cmd, out := startPerl(t, s, `$SIG{USR1} = sub { $go++ }; open R, "/dev/urandom"; sysread R, $memory, 16 << 20; print "\n";
		sleep 1 until $go; $sum = unpack "%32N*", $memory; fork or exit($sum != unpack "%32N*", $memory); wait; print "$?\n";
		sleep 1 until $go == 2; print $sum == unpack "%32N*", $memory`)
	must(t, cmd.Signal(syscall.SIGUSR1))
	if status, err := out.ReadString('\n'); status != "0\n" {
		t.Fatalf("the child has ended with %q, %v; its parent is on %s", status, err, s.where(cmd.PID()))
	}
	if r, err := s.Migrate("n1", cluster.User1, cmd.PID(), "n2"); err != nil || r.Result != api.ResultMoved || r.Bytes > 2<<20 {
		t.Errorf("the return: %+v, %v", r, err)
	}
	must(t, cmd.Signal(syscall.SIGUSR1))
	if same, _ := io.ReadAll(out); cmd.Wait() != nil || string(same) != "1" {
		t.Errorf("the memory is the same: %q", same)
	}
}
