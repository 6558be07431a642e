package node

import (
	"context"
	"log/slog"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"mosix/internal/config"
	"mosix/internal/transport"
)

// memory is a connection that accepts everything.
type memory struct{ transport.Conn }

func (memory) Write(b []byte) (int, error) { return len(b), nil }

// TestPatience: the agent waits as long as moves send memory, and no longer. Heartbeats are no
// progress.
func TestPatience(t *testing.T) { synctest.Test(t, testPatience) }

func testPatience(t *testing.T) {
	var f flow
	c := f.moves(memory{})
	progress := make(chan struct{}, 1000)
	ctx, cancel := f.patient(t.Context(), 300*time.Millisecond, time.Millisecond, func() { progress <- struct{}{} })
	defer cancel()
	page := make([]byte, 64<<10)
	for began := time.Now(); time.Since(began) < time.Second; {
		if _, err := c.Write(page); err != nil {
			t.Fatal(err)
		}
		select {
		case <-progress: // a slow machine must not look like a slow move
		case <-ctx.Done():
			t.Fatal("it gave up while memory travelled")
		}
	}
	for {
		select {
		case <-ctx.Done():
			if why := context.Cause(ctx).Error(); !strings.Contains(why, "no move has made progress") {
				t.Error(why)
			}
			return
		case <-time.After(time.Millisecond):
			if _, err := c.Write(page[:16]); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// TestWaitsForItsAddress: with bind the agent may start before the network, and systemd does not
// wait for it.
func TestWaitsForItsAddress(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "notify")
	l, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	t.Setenv("NOTIFY_SOCKET", socket)
	// TEST-NET-1: no machine has it
	n := &Node{base: &base{conf: config.Config{Bind: "192.0.2.77"}, log: slog.New(slog.DiscardHandler)}}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan bool, 1)
	go func() { ended <- n.awaitAddress(ctx) }()
	b := make([]byte, 200)
	k, err := l.Read(b)
	if err != nil || !strings.HasPrefix(string(b[:k]), "READY=1\nSTATUS=waiting for the address 192.0.2.77") {
		t.Errorf("systemd hears %q, %v", b[:k], err)
	}
	stop()
	if <-ended {
		t.Error("it found an address that no machine has")
	}
	n.conf.Bind = "127.0.0.1"
	if !n.awaitAddress(t.Context()) {
		t.Error("it waits for an address that is there")
	}
}
