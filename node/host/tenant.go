package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"mosix/balancer/agent"
	"mosix/homeproxy"
	"mosix/homeproxy/guest"
	"mosix/homeproxy/hostend"
	"mosix/internal/cgroup"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/tracer"
	"mosix/internal/transport"
	"mosix/internal/wire"
	"mosix/node/api"
	"mosix/node/ferry"
	"mosix/node/metrics"
)

// Tenant is a guest of this node.
type Tenant struct {
	Guest   *guest.Guest
	Command string
	Before  time.Duration // CPU time of the process when it arrived
	Came    time.Time
	Relief  bool // it came because its last node was short of memory

	h        *Host
	uid      uint32       // UID of the process at home
	family   *family      // nil: it came alone
	calls    int          // number of forwarded close calls; guarded by Guest.mu
	ahead    sentAhead    // guarded by Guest.mu
	lowered  bool         // a thread has less than the ordinary priority
	limit    cgroup.Limit // that its control groups have
	copier   copier
	lent     atomic.Int64                 // CPU time here that is already counted, ns
	wants    atomic.Pointer[string]       // the call for which it must go home
	written  atomic.Pointer[agent.Writes] // as measured by the last attempt to go home
	bill     atomic.Pointer[wire.Bill]    // from the last Grant frame, or nil
	overdue  atomic.Uint32                // how often in a row isOverdue has reported true
	returned atomic.Bool                  // see HasReturned
	done     chan struct{}                // closed by forget
	trip     chan struct{}                // closed at the end of its move home, or nil; guarded by Host.mu
	once     sync.Once                    // makes forget run only once

	mu     sync.Mutex
	conn   *ferry.Stream
	cancel context.CancelCauseFunc // gives the copy under way up, or is nil
	doomed bool                    // the process may run at home: the lease is not renewed
	frozen chan struct{}           // while the last of its memory is being sent home, and it must not attach; else nil
	paused bool                    // its last image is being sent home: the lease is not renewed either
}

// Receive handles an incoming move from another node. admit decides whether to accept it.
func (h *Host) Receive(from id.Node, s *ferry.Stream, offer ferry.Offer, admit ferry.Admit) {
	t0 := time.Now()
	if offer.Process.Home != from {
		_ = s.Send(wire.Refuse, offer.Epoch, nil)
		return
	}
	var ts []*Tenant
	var reap func()
	err := ferry.Receive(h.Env, s, offer, h.Cgroup, admit, func(as []*ferry.Arrived) {
		if ts = h.newTenants(as); ts != nil {
			reap = as[0].Guest.Reap
		}
	})
	// Start reap only after ferry.Receive: while the keeper is traced, its wait would steal ptrace
	// stops from the tracer.
	if reap != nil {
		go reap() // not awaited: the keeper may outlive this agent
	}
	v := metrics.Move{Direction: metrics.In, Cause: offer.Cause, Total: time.Since(t0), Result: api.ResultMoved, Bytes: s.Bytes()}
	if err != nil {
		v.Result = api.ResultFailed
		h.Log.Warn("a guest did not arrive", "process", offer.Process, "from", from, "err", err)
		for _, t := range ts {
			t.forget()
		}
	} else if ts == nil {
		v.Result = api.ResultRefused
	}
	if err == nil {
		for _, t := range ts {
			t.Guest.Step((*hostend.Machine).Begin)
			t.copier.retry()
		}
	}
	h.Metrics.MoveDone(v)
}

// newTenants takes charge of guests that are about to run.
func (h *Host) newTenants(as []*ferry.Arrived) []*Tenant {
	first := as[0].Guest
	den := &guest.Den{Keeper: first.Region(), KeeperID: first.KeeperPID(), Cgroups: first.Cgroups, Log: h.Log, Filter: as[0].Filter, Nested: as[0].Nested}
	var together *family
	if len(as) > 1 {
		together = &family{}
	}
	var ts []*Tenant
	for entry, a := range as {
		t := &Tenant{h: h, uid: a.Image.UID, Command: a.Image.Command, Before: time.Duration(a.Image.CPUTime + a.Image.Away.Run), Came: time.Now(),
			done: make(chan struct{}), family: together, Relief: a.Offer.Relief}
		t.copier.open(t)
		g, err := guest.New(guest.Options{Process: a.Process, Epoch: a.Offer.Epoch, PID: a.PID, Den: den, Entry: entry, Region: a.Guest.P.Region,
			Listener: a.Guest.Listener, Clocks: a.Guest.Plan.Clocks, Restarts: a.Restarts, Until: a.Until, Begun: a.Begun, Image: a.Image, Link: t,
			Events: h.Recorder("host", a.Process, a.Offer.Epoch), Log: h.Log, Code: h.Code, Spare: &h.Spare})
		if err != nil {
			level := slog.LevelError
			if tracer.IsKilled(den.KeeperID) {
				level = slog.LevelWarn
			}
			h.Log.Log(h.Context, level, "a guest cannot be served", "process", a.Process, "err", err)
			if first.Discard(); a.Tracker != nil {
				a.Tracker.Close()
			}
			return nil
		}
		t.Guest = g
		den.Keeper.Member(entry).UID = t.uid // for the next agent
		ts = append(ts, t)
	}
	if together != nil { // fill the family only when all tenants exist: they go home together
		together.all = append(together.all, ts...)
	}
	for i, t := range ts {
		if t.copier.tracker = as[i].Tracker; t.copier.tracker != nil {
			t.protect(as[i].Image)
		}
		t.followLimit(as[i].Offer.Limit)
		t.register()
	}
	return ts
}

// register registers a guest and begins to serve its system calls.
func (t *Tenant) register() {
	g := t.Guest
	g.OnComeHome, g.OnCall = t.h.Metrics.ComeHome, t.called
	t.rankForOOM()
	go t.copier.run() // forget waits for it, and Spawn does nothing at the end of the agent
	t.h.mu.Lock()
	t.h.guests[g.Process] = t
	t.h.mu.Unlock()
	g.KeepNames(t.h.Answers)
	g.Serve()
	t.h.Spawn(t.serve)
}

// called counts a forwarded call, and reports every 16th close call as a round trip to home. Lease
// frames alone would overestimate the round trip: they are rare, so both agents must first wake up.
func (t *Tenant) called(name string, took time.Duration) {
	const every = 16
	if t.h.Metrics.Call(name, took); name != "close" {
		return
	}
	if t.calls++; t.calls%every == 0 {
		t.h.Spawn(func() { t.h.RoundTrip(t.Guest.Process.Home, took) })
	}
}

// forget kills a guest, if it still runs, and releases everything that belongs to it.
func (t *Tenant) forget() {
	t.once.Do(func() {
		t.h.mu.Lock()
		close(t.done)
		if t.h.guests[t.Guest.Process] == t {
			delete(t.h.guests, t.Guest.Process)
		}
		t.h.leaving[t.Guest.Process]++
		t.h.mu.Unlock()
		if s := t.connection(); s != nil {
			s.Close()
		}
		t.giveUpCopy(errors.New("the guest has ended"))
		t.lend()
		t.Guest.Kill()
		t.Guest.AwaitEnd(time.Second)
		t.Guest.Stop()
		<-t.copier.ended // a copy or a homecoming may still use the guest's files
		t.Guest.Close()
		t.h.left(t.Guest.Process)
	})
}

// sleep waits for the time d or, if over is not nil, until that is closed. It returns false if the guest or the
// agent has ended.
func (t *Tenant) sleep(d time.Duration, over <-chan struct{}) bool {
	var late <-chan time.Time
	if over == nil {
		late = time.After(d)
	}
	select {
	case <-t.done:
	case <-t.h.Context.Done():
	case <-over:
	case <-late:
	}
	return !isClosed(t.done) && t.h.Context.Err() == nil
}

// serve keeps a connection with home for as long as the guest lives.
func (t *Tenant) serve() {
	var frozen <-chan struct{}
	for wait := time.Duration(0); t.sleep(wait, frozen); {
		began := time.Now()
		if err := t.attach(); err != nil {
			t.h.Log.Debug("home is out of reach", "process", t.Guest.Process, "err", err)
		}
		if wait = min(2*wait, 300*time.Millisecond); wait == 0 || time.Since(began) > time.Second {
			wait = 20 * time.Millisecond
		}
		t.mu.Lock()
		frozen = t.frozen
		t.mu.Unlock()
	}
	if !isClosed(t.done) {
		t.Guest.Stop()
	}
	<-t.copier.ended // the agent must not end during a copy
}

// attach connects with home and handles its frames until the connection ends.
func (t *Tenant) attach() error {
	if !t.mayAttach() {
		return errors.New("the guest is moving home, or its lease is about to expire")
	}
	s, err := t.h.connect(t.Guest.Process.Home)
	if err != nil {
		return err
	}
	defer s.Close()
	at, err := t.sendAttach(s)
	if err != nil {
		return err
	}
	f, err := s.Recv(10 * time.Second)
	if err != nil {
		return err
	}
	if f.Type == wire.Kill {
		t.h.Log.Warn("home no longer accepts this guest: killing the guest", "process", t.Guest.Process, "epoch", t.Guest.Epoch)
		t.h.Spawn(t.forget)
		return nil
	}
	if f.Type != wire.Attached {
		return fmt.Errorf("home answered the Attach frame with a frame of type %d", f.Type)
	}
	var b wire.AttachedBody
	if err := wire.Decode(f.Payload, &b); err != nil {
		return err
	}
	t.Guest.Step(func(m *hostend.Machine) { m.Attached(b.SignalFDs) })
	t.followHome(b.Protected)
	lease := b.Lease
	if b.Short {
		if at, lease, err = t.firstLease(s, at+lease); err != nil {
			return err
		}
	}
	t.mu.Lock()
	if err = t.extendLocked(at + lease); err != nil {
		t.mu.Unlock()
		return err
	}
	err = t.askLease(s) // confirms the lease to home before the first call is sent
	t.conn = s
	t.mu.Unlock()
	defer func() {
		t.mu.Lock()
		if t.conn == s {
			t.conn = nil
		}
		t.mu.Unlock()
		t.giveUpCopy(errors.New("the connection to home has ended"))
		t.Guest.Disconnected()
	}()
	if err != nil {
		return err
	}
	t.Guest.Resend()
	t.copier.retry()
	stop := make(chan struct{})
	defer close(stop)
	t.h.Spawn(func() { t.renew(s, stop) })
	for {
		f, err := s.Recv(ferry.ServiceSilence)
		if err != nil {
			return err
		}
		if f.Epoch == t.Guest.Epoch {
			if err := t.handle(f); err != nil {
				return err
			}
		}
	}
}

// connect opens a service connection to home.
func (h *Host) connect(home id.Node) (*ferry.Stream, error) {
	s, err := h.Dial(h.Context, home, transport.ProtoService)
	if err != nil {
		return nil, err
	}
	if err := s.Hello(); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// firstLease sets the end of the short lease, and asks home for the long lease. It returns the
// start and the length of the long lease, in ns.
func (t *Tenant) firstLease(s *ferry.Stream, end uint64) (at, lease uint64, err error) {
	t.mu.Lock()
	if t.staysLocked() { // otherwise its region may be unmapped
		end = max(end, t.Guest.Deadline())
	}
	err = t.extendLocked(end)
	t.mu.Unlock()
	if err != nil {
		return 0, 0, err
	}
	if err := t.askLease(s); err != nil {
		return 0, 0, err
	}
	f, err := s.Expect(wire.Grant, ferry.ServiceSilence)
	if err != nil {
		return 0, 0, err
	}
	var b wire.GrantBody
	if err := wire.Decode(f.Payload, &b); err != nil {
		return 0, 0, err
	}
	t.followClock(b)
	t.followPriorities(b.Priorities)
	t.extendFamily(b.Family, b.At+b.Lease)
	return b.At, b.Lease, nil
}

// extendFamily lets the leases of the guests pids, which arrived with t, last at least until end.
func (t *Tenant) extendFamily(pids []id.HomePID, end uint64) {
	if t.family == nil {
		return
	}
	for _, x := range t.family.all {
		x.mu.Lock()
		if slices.Contains(pids, x.Guest.Process.PID) && x.staysLocked() {
			_ = x.extendLocked(max(end, x.Guest.Deadline())) // an expired lease stays so
		}
		x.mu.Unlock()
	}
}

// staysLocked reports whether the guest has neither ended nor begun to move home. forget cannot close a
// connection that is still attaching. If that one got a lease, home would wait for the guest for ever.
func (t *Tenant) staysLocked() bool { return !isClosed(t.done) && !t.doomed && t.frozen == nil }

// extendLocked sets the end of the guest's lease, unless the guest is moving home or its lease is
// about to expire.
func (t *Tenant) extendLocked(end uint64) error {
	if !t.staysLocked() || t.Guest.Expires() < lastMoment/4 {
		return errors.New("cannot extend the lease: it has expired, or the guest has ended or is moving home")
	}
	t.Guest.SetDeadline(end)
	return nil
}

// mayAttach reports whether the guest may connect with home: it is not moving there, and its lease
// lasts for more than lastMoment.
func (t *Tenant) mayAttach() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.staysLocked() && t.Guest.Expires() > lastMoment
}

// lastMoment is the remaining lease that a guest needs in order to attach. Each attach makes home
// wait longer, which is useless if the guest is killed a moment later.
const lastMoment = time.Second

// sendAttach sends the Attach frame, which names the guest and the last signal that it received. It
// returns the start time of the lease.
func (t *Tenant) sendAttach(s *ferry.Stream) (at uint64, err error) {
	heard := t.heard()
	t.mu.Lock()
	defer t.mu.Unlock() // held during Send, so that no guest attaches after its last image was sent
	if !t.staysLocked() {
		return 0, errors.New("the guest has ended, or is moving home")
	}
	at = uint64(kern.Now(kern.ClockBoottime))
	return at, s.Send(wire.Attach, t.Guest.Epoch, wire.Encode(wire.AttachBody{PID: t.Guest.Process.PID, Start: t.Guest.Process.Start, At: at, Heard: heard, Keeps: t.h.Answers.Keeps(t.Guest.Process.Home)}))
}

// freeze prevents a new attach, after which home would send signals again. The present connection
// keeps renewing the lease, however long the memory takes.
func (t *Tenant) freeze() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.frozen == nil {
		t.frozen = make(chan struct{})
	}
}

// pause closes the service connection. It is called after freeze, before the guest's last image is sent.
func (t *Tenant) pause() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.paused = true
	if t.conn != nil {
		t.conn.Close()
		t.conn = nil
	}
}

// resume lets the guest attach again after a failed homecoming.
func (t *Tenant) resume() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.frozen != nil {
		close(t.frozen)
	}
	t.frozen, t.paused = nil, false
}

// renew asks home to renew the lease and reports usage, at once and then periodically, until stop
// is closed. If an answer is overdue it closes s: the next connection repeats all requests.
func (t *Tenant) renew(s *ferry.Stream, stop chan struct{}) {
	every := max(min(t.h.Lease/4, 2*time.Second), 50*time.Millisecond)
	due := map[wire.CancelBody]time.Time{}
	report := func() error { return s.Send(wire.Usage, t.Guest.Epoch, wire.Encode(t.usage())) }
	err := cmp.Or(t.askLease(s), report()) // home expects Lease first
	for err == nil && !t.isOverdue(due) {
		select {
		case <-stop:
			return
		case <-t.h.Tick.After(every):
		}
		err = cmp.Or(report(), t.askLease(s)) // so the bill in home's answer includes the report
	}
	s.Close()
}

// isOverdue logs and reports a request that home has left unanswered for too long on this connection.
// since has the time at which each request was first seen. The limit doubles after each report,
// because the call may wait for a file server.
func (t *Tenant) isOverdue(since map[wire.CancelBody]time.Time) bool {
	due := t.Guest.Due()
	maps.DeleteFunc(since, func(r wire.CancelBody, _ time.Time) bool { return !slices.Contains(due, r) })
	if len(due) == 0 {
		t.overdue.Store(0)
	}
	for _, r := range due {
		if since[r].IsZero() {
			since[r] = time.Now()
		}
		if waited := time.Since(since[r]); waited > tracer.StopTime<<min(t.overdue.Load(), 6) {
			t.h.Log.Error("home does not answer a request of a guest: connecting again", "process", t.Guest.Process, "thread", r.TID, "seq", r.Seq, "after", waited)
			t.overdue.Add(1)
			return true
		}
	}
	return false
}

// usage returns the guest's resource usage, for home.
func (t *Tenant) usage() wire.UsageBody {
	t.lend()
	return wire.UsageBody{CPU: uint64(t.CPU()), Heard: t.heard(), Used: t.Guest.Used(), Traffic: t.Traffic()}
}

// Traffic returns the traffic between the guest and its home.
func (t *Tenant) Traffic() wire.TrafficBody {
	did := t.Guest.Traffic()
	call, share := t.h.Talk(t.Guest.Process)
	return wire.TrafficBody{Calls: did.Calls, Bytes: did.Bytes, Births: did.Births, Talk: share, Price: int64(call), Resident: rss(t.Guest.PID), Waited: int64(did.Waited)}
}

// Bill returns what home has last said about the account of the guest.
func (t *Tenant) Bill() wire.Bill { return *cmp.Or(t.bill.Load(), &wire.Bill{}) }

// askLease asks home to renew the lease, and tells it when the present one ends.
func (t *Tenant) askLease(s *ferry.Stream) error {
	return s.Send(wire.Lease, t.Guest.Epoch, wire.Encode(wire.LeaseBody{At: uint64(kern.Now(kern.ClockBoottime)), Until: t.Guest.Deadline()}))
}

func (t *Tenant) handle(f wire.Frame) error {
	switch f.Type {
	case wire.Result:
		c, result, err := wire.ParseResult(f.Payload)
		if err != nil {
			return err
		}
		res, err := homeproxy.ParseResult(result)
		if err != nil {
			return err
		}
		t.Guest.Result(c.TID, c.Seq, res)
	case wire.Fetched:
		defer ferry.Reuse(f.Payload)
		return t.Guest.Fetched(f.Payload)
	case wire.Forget:
		return wire.With(f.Payload, t.Guest.Forget)
	case wire.Signal:
		return wire.With(f.Payload, func(b wire.SignalBody) {
			if t.Guest.Signal(b); b.Urgent {
				t.h.Spawn(func() { t.send(wire.Usage, wire.Encode(t.usage())) })
			}
		})
	case wire.Copied:
		return wire.With(f.Payload, t.copier.answered)
	case wire.Lasts:
		return wire.With(f.Payload, func(b wire.LastsBody) {
			t.Guest.Step(func(m *hostend.Machine) { m.Lasts(b) })
		})
	case wire.WantCopy:
		t.copier.holds(f.Payload)
	case wire.Turn:
		t.copier.granted.Store(true)
		t.copier.ring()
	case wire.Unprotect:
		t.followHome(false)
	case wire.Held:
		t.Guest.Step((*hostend.Machine).PauseAnswered)
	case wire.Stop:
		return wire.With(f.Payload, func(b wire.StopBody) {
			t.Guest.Step(func(m *hostend.Machine) { m.Halt(b.Stopped) })
		})
	case wire.Grant:
		var b wire.GrantBody
		if err := wire.Decode(f.Payload, &b); err != nil {
			return err
		}
		t.followClock(b)
		t.followPriorities(b.Priorities)
		t.followLimit(b.Limit)
		t.bill.Store(&b.Bill)
		t.Guest.HomeAnswered(int64(b.At))
		t.mu.Lock()
		if !t.doomed && !t.paused {
			short := t.Guest.Deadline() <= b.At+uint64(t.h.MoveLease)
			t.Guest.SetDeadline(b.At + b.Lease)
			if s := t.conn; short && s != nil {
				// Confirm the long lease, so that home can free the shadow's memory.
				t.h.Spawn(func() { _ = t.askLease(s) })
			}
		}
		t.mu.Unlock()
	case wire.Recall:
		return wire.With(f.Payload, func(b wire.RecallBody) {
			t.h.Spawn(func() {
				if err := t.GoHome(context.Background(), b.Cause, !b.Optional); err != nil && !errors.Is(err, errOnItsWay) {
					t.h.Log.Warn("cannot send a guest home although its home asked for it", "process", t.Guest.Process, "err", err)
				}
			})
		})
	case wire.Pends:
		t.Guest.Step((*hostend.Machine).Pends)
	case wire.Kill:
		t.h.Spawn(t.forget)
	}
	return nil
}

// followClock makes the guest's realtime clock follow that of its home.
func (t *Tenant) followClock(b wire.GrantBody) {
	took := time.Duration(kern.Now(kern.ClockBoottime) - int64(b.At))
	// skip the first answers: they are delayed while home frees the shadow's memory
	if time.Since(t.Came) > time.Second {
		t.h.RoundTrip(t.Guest.Process.Home, took)
	}
	if ferry.ClockUncorrected.Hit() == nil {
		t.Guest.Follow(b.Realtime, took)
	}
}

// CPU returns the total CPU time of the process, including its time at home.
func (t *Tenant) CPU() time.Duration {
	st, _ := procfs.Default.Stat(t.Guest.PID) // zero if the guest has ended
	return t.Before + st.CPU()
}
