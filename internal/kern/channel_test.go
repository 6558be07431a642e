package kern_test

import (
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"mosix/internal/kern"
)

// connected returns the reading and the writing end of a new channel. Both block.
func connected(t *testing.T, kind string) (r, w *os.File) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	if kind == "pipe" {
		var fds [2]int
		must(syscall.Pipe2(fds[:], syscall.O_CLOEXEC))
		return os.NewFile(uintptr(fds[0]), kind), os.NewFile(uintptr(fds[1]), kind)
	}
	var plain net.ListenConfig
	plain.SetMultipathTCP(false)
	door, err := plain.Listen(t.Context(), kind, map[string]string{"tcp": "127.0.0.1:0", "unix": t.TempDir() + "/s"}[kind])
	must(err)
	defer door.Close()
	fileOf := func(c net.Conn, err error) *os.File {
		must(err)
		defer c.Close()
		f, err := c.(interface{ File() (*os.File, error) }).File()
		must(err)
		must(syscall.SetNonblock(int(f.Fd()), false))
		return f
	}
	w = fileOf(net.Dial(kind, door.Addr().String()))
	return fileOf(door.Accept()), w
}

// TestChannelsOf: the two ends show the same state exactly while the channel is empty and open.
func TestChannelsOf(t *testing.T) {
	for _, kind := range []string{"pipe", "unix", "tcp"} {
		r, w := connected(t, kind)
		other, otherEnd := connected(t, kind)
		agree := func(r *os.File) bool {
			in, _ := kern.ChannelsOf(r)
			_, out := kern.ChannelsOf(w)
			return in.Ready && in == out
		}
		if !agree(r) || agree(other) || agree(w) {
			t.Errorf("%s, new: the ends agree: %t; with another channel: %t; with itself: %t", kind, agree(r), agree(other), agree(w))
		}
		if _, err := w.WriteString("x"); err != nil || agree(r) {
			t.Errorf("%s: the ends agree although a byte is between them; %v", kind, err)
		}
		if _, err := r.Read(make([]byte, 1)); err != nil || !agree(r) {
			t.Errorf("%s: the ends do not agree after the byte was read; %v", kind, err)
		}
		if err := syscall.SetNonblock(int(r.Fd()), true); err != nil || agree(r) {
			t.Errorf("%s: the ends agree although one does not block; %v", kind, err)
		}
		otherEnd.Close()
		for late := time.Now().Add(10 * time.Second); ; time.Sleep(time.Millisecond) {
			if in, _ := kern.ChannelsOf(other); !in.Ready {
				break
			} else if time.Now().After(late) {
				t.Fatalf("%s: a read would wait although the writer has gone", kind)
			}
		}
		for _, f := range []*os.File{r, w, other} {
			f.Close()
		}
	}
}
