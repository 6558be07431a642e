package home

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/procfs"
	"mosix/internal/wire"
	"mosix/migrator/freeze"
	"mosix/migrator/stay"
	"mosix/node/ferry"
)

// hostConn is a connection with the node n2.
type hostConn struct{ net.Conn }

func (hostConn) Peer() id.Node { return "n2" }

// connected returns both ends of a connection.
func connected(t *testing.T) (here, host net.Conn) {
	t.Helper()
	l, err := net.Listen("unix", filepath.Join(t.TempDir(), "socket"))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if host, err = net.Dial("unix", l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	if here, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	return here, host
}

// sleeper makes a process that is away on n2, with epoch 3.
func sleeper(t *testing.T, h *Home) (id.Process, *exec.Cmd) {
	t.Helper()
	c := exec.Command("sleep", "60")
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Process.Kill(); _ = c.Wait() })
	start, err := freeze.StartTime(c.Process.Pid)
	if err != nil {
		t.Fatal(err)
	}
	p := id.Process{Home: "n1", PID: id.HomePID(c.Process.Pid), Start: start}
	g := page(t, there, 0, time.Minute)
	limits, err := procfs.Default.Limits(c.Process.Pid)
	if err != nil {
		t.Fatal(err)
	}
	member := image.Process{PID: p.PID}
	for i, l := range limits { // otherwise home recalls it
		member.Limits[i] = [2]uint64{l.Soft, l.Hard}
	}
	a, err := h.openShadow(&image.Family{Process: p, Epoch: 3, Members: []image.Process{member}}, g, "n2", protection{})
	if err != nil {
		t.Fatal(err)
	}
	if err := a.begin(stay.Adopt{Park: a.parked(""), State: stay.StateAway, LeaseEnd: uptime() + time.Minute}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(a.end)
	return p, c
}

// TestEndOfConnection: a connection ends with its guest, after Kill.
func TestEndOfConnection(t *testing.T) {
	h := testHome()
	here, host := connected(t)
	go h.Serve(hostConn{here})
	s := ferry.NewStream(host)
	defer s.Close()
	p, c := sleeper(t, h)
	if err := errors.Join(s.Hello(), s.Send(wire.Attach, 3, wire.Encode(wire.AttachBody{PID: p.PID, Start: p.Start}))); err != nil {
		t.Fatal(err)
	}
	var b wire.AttachedBody
	if f, err := s.Expect(wire.Attached, 10*time.Second); err != nil || wire.Decode(f.Payload, &b) != nil {
		t.Fatalf("%+v, %v", b, err)
	}
	if err := errors.Join(s.Send(wire.Lease, 3, wire.Encode(wire.LeaseBody{})), c.Process.Kill()); err != nil {
		t.Fatal(err)
	}
	killed := false
	f, err := s.Recv(10 * time.Second)
	for ; err == nil; f, err = s.Recv(10 * time.Second) {
		killed = killed || f.Type == wire.Kill
	}
	if !killed || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("Kill was sent: %t; then %v", killed, err)
	}
}
