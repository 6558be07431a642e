package freeze

import (
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"mosix/internal/feature"
	"mosix/internal/kern"
	"mosix/internal/stub"
	"mosix/internal/tracer"
)

func counting() []byte {
	b := make([]byte, 2<<20)
	for i := range b {
		b[i] = byte(i % 251)
	}
	return b
}

// writesOnce ends with status 0 if a single write takes all data.
func writesOnce() {
	b := counting()
	if n, _ := syscall.Write(1, b); n != len(b) {
		os.Exit(1)
	}
	os.Exit(0)
}

// TestStopsCutNoWrite stops a writer again and again, as moves do that are given up.
func TestStopsCutNoWrite(t *testing.T) {
	feature.Need(t, feature.Unfiltered)
	c := exec.Command("/proc/self/exe")
	c.Env = append(os.Environ(), childEnv+"=writes")
	out, err := c.StdoutPipe()
	if err = errors.Join(err, c.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Process.Kill() })
	var got bytes.Buffer
	for range 15 {
		if _, err := io.CopyN(&got, out, 100_000); err != nil {
			t.Fatalf("after %d bytes: %v", got.Len(), err)
		}
		if err := tracer.Run(func() error {
			p, err := tracer.Open(c.Process.Pid, stub.Load())
			if err != nil {
				return err
			}
			defer p.Close()
			return errors.Join(p.SeizeAll(), CarryOn(p), p.ReleaseAll())
		}); err != nil {
			t.Fatal(err)
		}
	}
	_, err = io.Copy(&got, out)
	if err = errors.Join(err, c.Wait()); err != nil || !bytes.Equal(got.Bytes(), counting()) {
		t.Errorf("the writer ended with %v; %d bytes have come", err, got.Len())
	}
}

// TestOwnErrorOfSocketStays: a recvmmsg that does not wait is short by itself, so its socket's error is the program's.
func TestOwnErrorOfSocketStays(t *testing.T) {
	for flags, want := range map[uint64]bool{0: true, syscall.MSG_DONTWAIT: false, syscall.MSG_WAITFORONE: false} {
		if got := Shortened(1, [6]uint64{2: 8, 3: flags}); got != want {
			t.Errorf("with flags %#x, a stop may have ended the call: %v", flags, got)
		}
	}
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_SEQPACKET|syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	own, peer := os.NewFile(uintptr(fds[0]), "own"), os.NewFile(uintptr(fds[1]), "peer")
	defer own.Close()
	_, err = own.WriteString("unread")
	self, err2 := kern.PidfdOpen(os.Getpid())
	if err := errors.Join(err, err2, peer.Close()); err != nil {
		t.Fatal(err)
	}
	defer self.Close()
	_, err = Forgive(self, fds[0])
	pending, err2 := kern.PendingError(own)
	if err := errors.Join(err, err2); err != nil || pending != syscall.ECONNRESET {
		t.Errorf("the pending error is %v: %v", pending, err)
	}
}
