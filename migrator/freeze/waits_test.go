package freeze

import (
	"encoding/binary"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/stub"
	"mosix/internal/tracer"
)

// childEnv makes the test binary a program that waits, or one that only computes.
const childEnv = "FREEZE_TEST_CHILD"

const waitFor = 60 * time.Millisecond

// computed is the counter of the program that only computes.
var computed atomic.Uint64

func TestMain(m *testing.M) {
	switch name, path, _ := strings.Cut(os.Getenv(childEnv), " "); name {
	case "waits":
		runtime.LockOSThread()
		waitsAndSays(path)
	case "writes":
		writesOnce()
	case "computes":
		for n := uint64(0); ; n++ {
			computed.Store(n)
		}
	}
	os.Exit(m.Run())
}

// shared maps the file into which the program writes the CLOCK_MONOTONIC time at which its wait
// began, or 0 while it computes.
func shared(path string) ([]byte, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if err := f.Truncate(8); err != nil {
		return nil, err
	}
	return syscall.Mmap(int(f.Fd()), 0, 8, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
}

func waitsAndSays(path string) {
	b, err := shared(path)
	if err != nil {
		panic(err)
	}
	ep, err := syscall.EpollCreate1(0)
	if err != nil {
		panic(err)
	}
	var ev [1]syscall.EpollEvent
	for {
		for end := time.Now().Add(15 * time.Millisecond); time.Now().Before(end); {
		}
		binary.LittleEndian.PutUint64(b, uint64(kern.Now(kern.ClockMonotonic)))
		_, _ = syscall.EpollWait(ep, ev[:], int(waitFor/time.Millisecond))
		binary.LittleEndian.PutUint64(b, 0)
	}
}

// TestWaitsNeverEndEarly: Waiting never returns a time before the real end of a wait. Since Linux
// 6.12 the kernel can lose the time at which a thread fell asleep: on a busy machine it may move
// the thread to another processor before its time slice on the old one has ended.
func TestWaitsNeverEndEarly(t *testing.T) {
	path := filepath.Join(t.TempDir(), "began")
	b, err := shared(path)
	if err != nil {
		t.Fatal(err)
	}
	victim, hog := startChild(t, "waits "+path), startChild(t, "computes")
	var cpus []int // on which it may run
	for cpu := 0; cpu < 1024 && len(cpus) < 2; cpu++ {
		if kern.Pin(hog.Process.Pid, cpu) == nil {
			cpus = append(cpus, cpu)
		}
	}
	pin := func(pid, cpu int) {
		if err := kern.Pin(pid, cpu); err != nil {
			t.Fatal(err)
		}
	}
	pin(hog.Process.Pid, cpus[0])
	p, err := tracer.Open(victim.Process.Pid, stub.Load())
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	found, forgotten := 0, 0
	for end := time.Now().Add(5 * time.Second); time.Now().Before(end) && !(testing.Short() && found >= 10); {
		pin(p.PID, cpus[0])
		for range 200 { // until it computes
			if binary.LittleEndian.Uint64(b) == 0 {
				break
			}
			time.Sleep(time.Millisecond)
		}
		for range 2000 {
			if binary.LittleEndian.Uint64(b) != 0 {
				break
			}
			time.Sleep(50 * time.Microsecond)
		}
		pin(p.PID, cpus[len(cpus)-1])
		time.Sleep(5 * time.Millisecond)
		began := binary.LittleEndian.Uint64(b)
		s, err := procfs.Default.Sleep(p.PID, p.PID)
		if err != nil {
			t.Fatal(err)
		}
		w, ok := Waiting(p, []int{p.PID})[p.PID]
		if !ok || began == 0 || binary.LittleEndian.Uint64(b) != began {
			continue
		}
		found++
		if s.Began == 0 {
			forgotten++
		}
		if early := int64(began) + int64(waitFor) - w.until; early > int64(time.Millisecond) {
			t.Errorf("a wait that ends in %v was found to end %v before (the kernel says that it began at %v)",
				time.Duration(int64(began)+int64(waitFor)-kern.Now(kern.ClockMonotonic)), time.Duration(early), s.Began)
		}
	}
	t.Logf("%d waits; of %d the kernel had forgotten when they began", found, forgotten)
	if found == 0 {
		t.Error("no wait was found")
	}
}

// TestLaterWaitKeepsItsTime: between Waiting and the stop, a wait can end, and another with the same
// arguments can begin. That one must not get the deadline of the first.
func TestLaterWaitKeepsItsTime(t *testing.T) {
	path := filepath.Join(t.TempDir(), "began")
	b, err := shared(path)
	if err != nil {
		t.Fatal(err)
	}
	victim := startChild(t, "waits "+path)
	began := func() int64 { return int64(binary.LittleEndian.Uint64(b)) }
	err = tracer.Run(func() error {
		p, err := tracer.Open(victim.Process.Pid, stub.Load())
		if err != nil {
			return err
		}
		defer p.Close()
		for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(time.Millisecond) {
			waits := Waiting(p, []int{p.PID})
			if len(waits) == 0 {
				continue
			}
			for first := began(); (began() == first || began() == 0 || len(Waiting(p, []int{p.PID})) == 0) && time.Now().Before(end); {
				time.Sleep(time.Millisecond)
			}
			l, err := p.Seize(p.PID)
			if err != nil {
				return err
			}
			waits.Confirm(p)
			Mend(p, waits)
			until, due := l.Until, began()+int64(waitFor)
			if err := l.Release(); err != nil {
				return err
			}
			if until != 0 { // otherwise the stop has missed the wait
				if until < due {
					t.Errorf("the later wait would end %v early", time.Duration(due-until))
				}
				return nil
			}
		}
		return errors.New("no stop has hit a wait")
	})
	if err != nil {
		t.Fatal(err)
	}
}

// startChild starts one of the programs of TestMain, which ends with the test.
func startChild(t *testing.T, what string) *exec.Cmd {
	c := exec.Command("/proc/self/exe")
	c.Env = append(os.Environ(), childEnv+"="+what)
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = c.Process.Kill()
		_ = c.Wait()
	})
	return c
}
