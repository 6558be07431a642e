package tracer

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"mosix/internal/abi"
	"mosix/internal/boost"
	"mosix/internal/feature"
	"mosix/internal/kern"
	"mosix/internal/stub"
	"mosix/test/wait"
)

// TestHurry injects a call that takes long. Meanwhile the thread must be boosted, but not for ever.
// After its release it must have its own priority.
func TestHurry(t *testing.T) {
	feature.Need(t, feature.Priorities)
	if err := boost.Check(); errors.Is(err, kern.EPERM) {
		feature.Unless(t, fmt.Errorf("real-time priorities in this control group (CONFIG_RT_GROUP_SCHED): %w", err))
	}
	cmd := exec.Command("sh", "-c", "echo ready; read line")
	if _, err := cmd.StdinPipe(); err != nil { // it waits until the test ends
		t.Fatal(err)
	}
	ready(t, cmd)
	pid := cmd.Process.Pid
	priority := func() string {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		if err != nil {
			t.Error(err)
		}
		_, rest, _ := strings.Cut(string(b), ") ")
		return strings.Fields(rest + strings.Repeat(" ?", 20))[18-3]
	}
	own := priority()
	until := func(want string) {
		if err := wait.Err("the priority becomes "+want, func() bool { return priority() == want }); err != nil {
			t.Errorf("%v; it is %s", err, priority())
		}
	}
	err := Run(func() error {
		p, err := Open(pid, stub.Load())
		if err != nil {
			return err
		}
		defer p.Close()
		p.hurry.most = 2 * time.Second // the test must see the boost, also on a busy machine
		l, err := p.Seize(pid)
		if err != nil {
			return err
		}
		if err := p.Plant(l, stub.Base, 1); err != nil {
			return err
		}
		const off = stub.ScratchOff
		word, wait := kern.Word(p.Region.B, off), [...]uint64{uint64(p.Region.Addr(off)), 0, 0, 0} // FUTEX_WAIT while the word is 0
		seen := make(chan struct{})
		go func() {
			defer close(seen)
			until("-2")
			until(own) // the call takes too long
			atomic.StoreUint32(word, 1)
			kern.FutexWake(word, 1)
		}()
		_, err = l.Call(abi.SysFutex, wait[:]...)
		<-seen
		if err != nil {
			return err
		}
		atomic.StoreUint32(word, 0)
		go func() { // the boost lasts until the release
			until("-2")
			atomic.StoreUint32(word, 1)
			kern.FutexWake(word, 1)
		}()
		if _, err := l.Call(abi.SysFutex, wait[:]...); err != nil {
			return err
		}
		if err := p.Uproot(l); err != nil {
			return err
		}
		err = l.Release()
		if got := priority(); got != own {
			t.Errorf("after its release, its priority is %s, want %s", got, own)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
