package home

import (
	"context"
	"log/slog"
	"math"
	"net"
	"testing"
	"time"

	"mosix/balancer/budget"
	"mosix/gossip/peer"
	"mosix/internal/id"
	"mosix/internal/region"
	"mosix/internal/wire"
	"mosix/migrator/stay"
	"mosix/node/api"
	"mosix/node/ferry"
	"mosix/node/history"
)

// testHome returns a Home on node n1 that knows of no other nodes.
func testHome() *Home {
	return New(Options{Env: &ferry.Env{Node: "n1", Log: slog.New(slog.DiscardHandler), Lease: time.Minute, MoveLease: time.Second}, Context: context.Background(), Watcher: unwatched{}, Kind: func(id.Process) budget.Kind { return budget.Kind{} },
		Member: func(id.Node) peer.State { return peer.Alive }, Spawn: func(f func()) { go f() }, Event: func(api.Event) {}, Price: func(id.Node, time.Duration) {}})
}

// attached returns a connection that has got its lease.
func attached(a *away, c net.Conn, heard uint64) *toHost {
	conn, _ := a.h.newOrder()
	a.note(stay.Attach{Conn: conn, Host: a.where, Epoch: a.epoch})
	return newToHost(a, ferry.NewStream(c), conn, heard)
}

// TestUnconfirmedSignals: a host that connects again gets the signals that it has not confirmed. As
// long as it does not read them, nothing waits for it but its own guest.
func TestUnconfirmedSignals(t *testing.T) {
	h := testHome()
	p, _ := sleeper(t, h)
	a := h.find(p)
	sh := a.shadow()
	for range 3 {
		sh.KeepSignal(region.Signal{TID: 7}, 0)
	}
	here, host := net.Pipe() // a write waits until the other end reads
	defer here.Close()
	out := attached(a, here, 1)
	free := make(chan struct{})
	go func() {
		defer close(free)
		if !a.connect(out) {
			t.Error("the host was refused")
		}
		for begun := false; !begun; time.Sleep(time.Millisecond) { // the shadow sends them
			out.mu.Lock()
			begun = len(out.waiting) == 0
			out.mu.Unlock()
		}
		if s, ok := h.State(p); !ok || s.Where != a.where || sh.HasEnded() {
			t.Errorf("%+v", s)
		}
	}()
	select {
	case <-free:
	case <-time.After(10 * time.Second):
		t.Fatal("a lock is held while a host does not read")
	}
	s := ferry.NewStream(host)
	for want := uint64(2); want <= 3; want++ {
		f, err := s.Recv(10 * time.Second)
		var b wire.SignalBody
		if err != nil || f.Type != wire.Signal || wire.Decode(f.Payload, &b) != nil || b.Number != want {
			t.Fatalf("instead of signal %d: frame of type %d, signal %d, %v", want, f.Type, b.Number, err)
		}
	}
}

// TestHostThatOnlyWrites: a host that reads nothing until home has taken all its frames. Home must take
// them.
func TestHostThatOnlyWrites(t *testing.T) {
	here, host := net.Pipe()
	defer here.Close()
	h := testHome()
	p, _ := sleeper(t, h)
	a := h.find(p)
	out := attached(a, here, 0)
	if !a.connect(out) {
		t.Fatal("the host was refused")
	}
	taken := make(chan error)
	go func() {
		for range 3 {
			err := a.handle(out, wire.Frame{Type: wire.Lease, Payload: wire.Encode(wire.LeaseBody{})})
			out.FlushLater()
			taken <- err
		}
	}()
	for range 3 {
		select {
		case err := <-taken:
			if err != nil {
				t.Fatal(err)
			}
		case <-time.After(10 * time.Second):
			t.Fatal("home waits until the host reads")
		}
	}
	s := ferry.NewStream(host)
	for _, want := range []wire.Type{wire.Stop, wire.Grant, wire.Grant, wire.Grant} {
		if f, err := s.Recv(10 * time.Second); err != nil || f.Type != want {
			t.Fatalf("frame of type %d, %v; want %d", f.Type, err, want)
		}
	}
}

// Whatever traffic a host reports, Talk is a number that can be compared.
func TestReportedTraffic(t *testing.T) {
	sane := wire.TrafficBody{Calls: 7, Bytes: 8, Births: 9, Talk: 0.25, Price: 90000, Resident: 1 << 30}
	with := func(talk float64, price int64) wire.TrafficBody {
		b := sane
		b.Talk, b.Price = talk, price
		return b
	}
	for _, tt := range []struct {
		name       string
		said, want wire.TrafficBody
	}{
		{"as it is", sane, sane},
		{"not a number", with(math.NaN(), 1), with(0, 1)},
		{"below zero", with(-3, 1), with(0, 1)},
		{"without end", with(math.Inf(1), 1), with(1000, 1)},
		{"calls that cost nothing", with(1, 0), wire.TrafficBody{}},
		{"calls that cost less", with(1, -1), wire.TrafficBody{}},
	} {
		a := &away{h: testHome(), where: "n2"}
		if a.noteTraffic(tt.said); a.lastTraffic() != tt.want {
			t.Errorf("%s: %+v, want %+v", tt.name, a.lastTraffic(), tt.want)
		}
	}
	a := &away{h: testHome()}
	a.leftWith(5 << 20)
	if a.noteTraffic(wire.TrafficBody{Price: 1}); a.lastTraffic().Resident != 5<<20 {
		t.Errorf("after a report without memory the process has %d bytes", a.lastTraffic().Resident)
	}
}

type unwatched struct{}

func (unwatched) Left(history.Stay, string)                         {}
func (unwatched) Returned(history.Stay)                             {}
func (unwatched) Noted(id.Process, string)                          {}
func (unwatched) Ended(history.Stay, history.Ending, time.Duration) {}
func (unwatched) Worked(history.Stay, history.Work)                 {}
func (unwatched) Moved(id.Process, uint32, api.Move)                {}
