package survive

import (
	"fmt"
	"testing"

	"mosix/test/cluster"
	"mosix/test/wait"
)

// manySmallCopies changes memory and areas between effects. The semaphore counts these, so a takeover from an
// older copy shows. At the end the script repeats its work at home, and compares.
const manySmallCopies = `
import multiprocessing, random
count = multiprocessing.Semaphore(0)
if os.fork() == 0: gate("end"); os._exit(0)
def work(effect):
    r, table, maps = random.Random(1), {}, [mmap.mmap(-1, 1 << 16, mmap.MAP_PRIVATE) for _ in range(4)]
    for n in range(120):
        table[r.randrange(50)] = r.randbytes(r.randrange(3 << 20 if n == 40 else 60000))
        for m in maps: m[r.randrange(len(m))] = n
        if n % 7 == 0: maps[n % 4].close(); maps[n % 4] = mmap.mmap(-1, 1 << 16, mmap.MAP_PRIVATE)
        if n % 5 == 0: r.choice(maps).madvise(mmap.MADV_DONTNEED, 0, 1 << 15)
        effect()
    return table, maps
def content(table, maps): return table, [m[:] for m in maps]
def effect(): began = time.monotonic(); count.release(); time.sleep((time.monotonic() - began) / 2)
print(); gate("go"); got = work(effect); os.getppid(); gate("end")
print(count.get_value(), content(*got) == content(*work(int)))`

func TestAfterManySmallCopies(t *testing.T) {
	for name, end := range map[string]func(trial) string{
		"takeover": trial.lose,
		"homecoming": func(s trial) string {
			_, err := s.Shell("n1", cluster.Root, fmt.Sprintf("mosixctl migrate %d home", s.cmd.PID()))
			must(s.t, err)
			must(s.t, s.touch("end"))
			return s.rest()
		},
		"death of home's agent": func(s trial) string {
			_, err := s.AgentKill("n1")
			must(s.t, err)
			if !s.killGuest("n2", s.cmd.PID()) {
				s.t.Error("the process has left n2")
			}
			must(s.t, s.StartAgent("n1"))
			must(s.t, s.touch("end"))
			return s.rest()
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := startTrial(t, manySmallCopies)
			s.awaitMark(1)
			got := end(s)
			if got != "120 True\n" {
				t.Errorf("effects, and whether the memory is right: %q", got)
			}
		})
	}
}

// TestSmallCopiesAreSmall: a copy has the changed bytes, and not their pages.
func TestSmallCopiesAreSmall(t *testing.T) {
	s := startTrial(t, `
m = bytearray(os.urandom(40 << 12))
def work(steps):
    for n in range(steps): m[::4096] = bytes([n]) * 40; os.mkdir(f"{steps}-{n}"); time.sleep(0.005)
    os.getppid()
print(); gate("go"); work(5); gate("more"); work(30); gate("end"); print(set(m[::4096]))`)
	s.awaitMark(1)
	before := s.metric("n2", `mosix_copy_bytes_total{kind="forced"}`)
	must(t, s.touch("more"))
	s.awaitMark(2)
	each := (s.metric("n2", `mosix_copy_bytes_total{kind="forced"}`) - before) / 30
	if each == 0 || each > 20<<10 {
		t.Errorf("a copy has %.0f bytes", each)
	}
	got := s.lose()
	if got != "{29}\n" {
		t.Errorf("after the takeover the pages have %q", got)
	}
}

// TestLoadsNeedNoCopy: a load from anchored memory forces no copy. But it does not overtake a write, and a
// store that follows it through another register is still made once.
func TestLoadsNeedNoCopy(t *testing.T) {
	s := startTrial(t, `
import multiprocessing
count, shared = multiprocessing.Semaphore(7), mmap.mmap(-1, 4096)
if os.fork() == 0: gate("end"); os._exit(0)
code = mmap.mmap(-1, 4096, mmap.MAP_PRIVATE, 7); code.write(bytes.fromhex("8b07 ffc0 8906 c3"))  # *rsi = *rdi + 1
def at(m): return ctypes.addressof(ctypes.c_char.from_buffer(m))
add, log = ctypes.CFUNCTYPE(None, ctypes.c_void_p, ctypes.c_void_p)(at(code)), open("log", "ab", 0)
print(); gate("go"); got = sum(count.get_value() for _ in range(50)); os.getppid(); gate("more")
log.write(b"x"); count.get_value(); os.getppid()
for _ in range(9): add(at(shared), at(shared))
os.getppid(); gate("end"); print(got, shared[0])`)
	s.awaitMark(1)
	const copies = `mosix_copy_stop_seconds_count{kind="forced"}`
	forced := s.metric("n2", copies)
	if forced > 5 {
		t.Errorf("50 loads have forced %g copies", forced)
	}
	must(t, s.Arm("n2", "copy-after-stop block"))
	must(t, s.touch("more"))
	must(t, wait.Err("a copy", func() bool { return s.Hit("n2", "copy-after-stop") }))
	if s.metric("n2", `_count{call="getppid"}`) > 1 {
		t.Error("a load has overtaken a write")
	}
	must(t, s.Disarm("n2"))
	s.awaitMark(3)
	got := s.lose()
	if got != "350 9\n" {
		t.Errorf("the sum of the loads, and the number of stores: %q", got)
	}
}

// TestTitleAfterSmallCopies: home shows a new command line after the next copy.
func TestTitleAfterSmallCopies(t *testing.T) {
	s := startTrial(t, `
title = int(open("/proc/self/stat").read().split()[47])
print(); gate("go"); os.mkdir("a"); os.mkdir("b"); ctypes.memmove(title, b"busy", 4); os.mkdir("c"); os.getppid(); gate("end")`)
	s.awaitMark(1)
	got, err := s.Shell("n1", cluster.Root, fmt.Sprintf("head -c4 /proc/%d/cmdline", s.cmd.PID()))
	if err != nil || got != "busy" {
		t.Errorf("the command line begins with %q, %v", got, err)
	}
	s.lose()
}
