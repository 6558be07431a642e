package guest

import (
	"fmt"
	"os"
	ossignal "os/signal"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"mosix/internal/abi"
	"mosix/internal/region"
	"mosix/internal/stub"
)

// TestSignalState reads what /proc says of this very process.
func TestSignalState(t *testing.T) {
	ossignal.Ignore(syscall.SIGUSR2)
	defer ossignal.Reset(syscall.SIGUSR2)
	ch := make(chan os.Signal, 1)
	ossignal.Notify(ch, syscall.SIGUSR1)
	defer ossignal.Stop(ch)
	g := &Guest{PID: os.Getpid(), Region: &region.Region{B: make([]byte, stub.TableOff)}}
	st := g.signalState(os.Getpid())
	if st.caught&abi.SigBit(int(syscall.SIGUSR1)) == 0 || st.caught&abi.SigBit(int(syscall.SIGUSR2)) != 0 {
		t.Errorf("caught %#x", st.caught)
	}
	if st.ignored&abi.SigBit(int(syscall.SIGUSR2)) == 0 || st.ignored&abi.SigBit(abi.SIGKILL) != 0 {
		t.Errorf("ignored %#x", st.ignored)
	}
	if st = g.signalState(1 << 22); st != (signalState{}) {
		t.Errorf("a thread that does not exist has %+v", st)
	}
}

// TestTimersDoNotPileUp: a program that is slower than its timer finds one signal of it and a count, not all that it has missed.
func TestTimersDoNotPileUp(t *testing.T) {
	of := func(timer, sig int) abi.Siginfo {
		si := signalOf(sig, abi.SITimer)
		si[16] = byte(timer)
		return si
	}
	g := threadsOf(100, 101)
	for range 5 {
		g.Signal(101, of(1, 34), true)
	}
	g.Signal(101, of(2, 34), true)
	g.Signal(100, of(1, 34), true)
	for range 3 {
		g.Signal(101, signalOf(int(syscall.SIGUSR2), 0), false)
		g.Signal(101, signalOf(35, abi.SIQueue), true)
	}
	var got []string
	for _, s := range g.signals.waiting {
		got = append(got, fmt.Sprintf("%d to %d, overruns %d", s.info.Signo(), s.tid, s.info.Overruns()))
	}
	want := []string{"34 to 101, overruns 4", "34 to 101, overruns 0", "34 to 100, overruns 0", "12 to 101, overruns 0",
		"35 to 101, overruns 0", "35 to 101, overruns 0", "35 to 101, overruns 0"}
	if !slices.Equal(got, want) {
		t.Errorf("waiting signals are\n%q, want\n%q", got, want)
	}
}

// TestLateSignalIsAwaited: a call is still watched for a signal whose sender has waited a minute for
// a processor. Nothing else would wake its thread.
func TestLateSignalIsAwaited(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	g := threadsOf(100, 101)
	g.PID = os.Getpid()
	c := &call{tid: 101, host: syscall.Gettid(), seq: 1, sent: abi.SigBit(int(syscall.SIGUSR1)), sentAt: time.Now().Add(-time.Minute)}
	g.calls[c.tid] = c
	if _, done := g.pollOnce(c); done {
		t.Error("the call is not watched any more")
	}
	delete(g.calls, c.tid)
	if _, done := g.pollOnce(c); !done {
		t.Error("a call that has ended is still watched")
	}
}

// TestSignalsStopAThreadOnce: signals that come while a thread waits to be stopped are queued with
// that one stop. Answers to calls wait for their turn as well: with a stop for each signal it would
// never come.
func TestSignalsStopAThreadOnce(t *testing.T) {
	g := threadsOf(100, 101)
	g.running = true
	g.traceMu.Lock()
	before := runtime.NumGoroutine()
	for range 100 {
		g.Signal(101, signalOf(35, abi.SITkill), true)
	}
	if n := runtime.NumGoroutine() - before; n > 1 {
		t.Errorf("%d goroutines wait to stop the thread", n)
	}
	g.traceMu.Unlock()
	g.mu.Lock()
	close(g.done)
	g.mu.Unlock()
	g.wg.Wait()
}

func TestStatusFileIsFresh(t *testing.T) {
	var s statusFiles
	defer s.close()
	defer syscall.Umask(syscall.Umask(0))
	for _, mask := range []int{0o22, 0o27} {
		syscall.Umask(mask)
		if text := string(s.read(os.Getpid(), os.Getpid(), make([]byte, 8))); !strings.Contains(text, fmt.Sprintf("Umask:\t%04o", mask)) || !strings.Contains(text, "SigCgt") {
			t.Errorf("with umask %o:\n%s", mask, text)
		}
	}
}
