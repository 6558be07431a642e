package guest

import (
	"fmt"
	"os"
	ossignal "os/signal"
	"strings"
	"syscall"
	"testing"

	"mosix/homeproxy/hostend"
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
	g := &Guest{PID: os.Getpid(), memory: memory{pid: os.Getpid()}, Region: &region.Region{B: make([]byte, stub.TableOff)}}
	st := g.signalsLocked(os.Getpid())
	if st.Caught&abi.SigBit(int(syscall.SIGUSR1)) == 0 || st.Caught&abi.SigBit(int(syscall.SIGUSR2)) != 0 {
		t.Errorf("caught %#x", st.Caught)
	}
	if st.Ignored&abi.SigBit(int(syscall.SIGUSR2)) == 0 || st.Ignored&abi.SigBit(abi.SIGKILL) != 0 {
		t.Errorf("ignored %#x", st.Ignored)
	}
	if st = g.signalsLocked(1 << 22); st != (hostend.SignalState{}) {
		t.Errorf("a thread that does not exist has %+v", st)
	}
	if g.PID, g.pid = nowhere, nowhere; g.signalsLocked(nowhere).Blocked != ^uint64(0) {
		t.Error("a killed guest unblocks signals in its shadow")
	}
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
