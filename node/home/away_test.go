package home

import (
	"context"
	"log/slog"
	"math"
	"net"
	"os"
	"testing"
	"time"

	"mosix/gossip/peer"
	"mosix/homeproxy/shadow"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/region"
	"mosix/internal/wire"
	"mosix/node/api"
	"mosix/node/ferry"
	"mosix/node/history"
)

// testHome returns a Home on node n1 that knows of no other nodes.
func testHome() *Home {
	return New(Options{Env: &ferry.Env{Node: "n1", Log: slog.New(slog.DiscardHandler), Lease: time.Minute, MoveLease: time.Second}, Context: context.Background(), Watcher: unwatched{}, Kind: func(id.Process) string { return "" },
		Spawn: func(f func()) { go f() }, Event: func(api.Event) {}, Price: func(id.Node, time.Duration) {}})
}

// TestUnconfirmedSignals: a host that connects again gets the signals that it has not confirmed. As
// long as it does not read them, nothing waits for it but its own guest.
func TestUnconfirmedSignals(t *testing.T) {
	g := page(t, there, 0, time.Minute)
	p := id.Process{Home: "n1", PID: id.HomePID(os.Getpid())}
	sh, err := shadow.Open(os.Getpid(), g, &image.Family{Process: p, Members: []image.Process{{PID: p.PID}}}, slog.New(slog.DiscardHandler), nil)
	if err != nil {
		t.Fatal(err)
	}
	h := testHome()
	a := &away{h: h, r: h.record(p), region: g, sh: sh, ended: make(chan struct{})}
	a.r.away = a
	for range 3 {
		sh.KeepSignal(region.Signal{TID: 7}, 0)
	}
	here, host := net.Pipe() // a write waits until the other end reads
	out := &toHost{a: a, s: ferry.NewStream(here)}
	free := make(chan struct{})
	go func() {
		defer close(free)
		if !a.connect(out, 1) {
			t.Error("the host was refused")
		}
		for begun := false; !begun; time.Sleep(time.Millisecond) { // the shadow sends them
			out.mu.Lock()
			begun = len(out.waiting) == 0
			out.mu.Unlock()
		}
		if s, ok := h.State(p); !ok || s.Where != a.where || sh.HasEnded() || a.endedUnheard() {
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
	a.end()
}

// TestHostThatOnlyWrites: a host that reads nothing until home has taken all its frames. Home must take
// them.
func TestHostThatOnlyWrites(t *testing.T) {
	here, host := net.Pipe()
	defer here.Close()
	a := &away{h: testHome(), r: &record{}, sh: &shadow.Shadow{}, region: page(t, there, 0, time.Minute), ended: make(chan struct{})}
	out := &toHost{a: a, s: ferry.NewStream(here)}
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
	for range 3 {
		if f, err := s.Recv(10 * time.Second); err != nil || f.Type != wire.Grant {
			t.Fatalf("frame of type %d, %v; want Grant", f.Type, err)
		}
	}
}

// TestOutageEndsWithAFrame: gossip finds a silent host alive before its guest has connected again.
func TestOutageEndsWithAFrame(t *testing.T) {
	h, state := testHome(), peer.Dead
	h.Member = func(id.Node) peer.State { return state }
	a := &away{h: h, r: &record{}, region: page(t, there, 0, time.Minute), heard: time.Now().Add(-silentWhenDead)}
	if a.outage() == nil {
		t.Fatal("a dead and silent host has no outage")
	}
	if state = peer.Alive; a.outage() == nil {
		t.Error("the outage has ended before the host was heard")
	}
	if a.heard = time.Now(); a.outage() != nil {
		t.Error("the outage lasts after the host was heard")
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

// TestSilenceOfTheWholeHost: one stalled connection is no outage while its host speaks of other guests.
func TestSilenceOfTheWholeHost(t *testing.T) {
	for _, c := range []struct {
		speaker id.Node
		quiet   time.Duration
		silent  bool
	}{{"n2", silentAnyway, false}, {"n3", silentAnyway, true}, {"n2", silentAlone, true}} {
		h := testHome()
		h.Member = func(id.Node) peer.State { return peer.Alive }
		a := &away{h: h, where: "n2", heard: time.Now().Add(-c.quiet)}
		h.voices.hear(c.speaker)
		_, silent := a.silentSince()
		if silent != c.silent {
			t.Errorf("%+v: silent is %t", c, silent)
		}
	}
}

// TestReturnsShareTheMemory: two returns cannot count on the same free bytes, nor take the last ones.
func TestReturnsShareTheMemory(t *testing.T) {
	g := page(t, there, 0, time.Minute)
	p := id.Process{Home: "n1", PID: id.HomePID(os.Getpid())}
	h := testHome()
	sh, err := shadow.Open(os.Getpid(), g, &image.Family{Process: p, Members: []image.Process{{PID: p.PID}}}, h.Log, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer sh.Close()
	h.Room = func() uint64 { return 200 << 20 }
	a := &away{h: h, region: g, sh: sh}
	for _, c := range []struct {
		mib uint64
		ok  bool
	}{{120, true}, {120, false}, {80, false}, {60, true}, {0, true}} {
		if _, ok := a.promise(c.mib << 20); ok != c.ok {
			t.Errorf("%+v: got %t", c, ok)
		}
	}
}
