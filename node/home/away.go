package home

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"mosix/homeproxy/homeend"
	"mosix/homeproxy/shadow"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/region"
	"mosix/internal/seccomp"
	"mosix/internal/stub"
	"mosix/internal/wire"
	"mosix/migrator"
	"mosix/migrator/freeze"
	"mosix/node/api"
	"mosix/node/ferry"
	"mosix/node/history"
)

// away is a process of this home whose guest runs on another node.
type away struct {
	h      *Home
	r      *record
	epoch  id.Epoch
	where  id.Node
	began  time.Time
	region *region.Region
	uid    uint32
	first  id.Process // first member of the family that it moved with; zero: it moved alone
	// privileged is set if the process had root's rights when it left. Root allowed that move with
	// --allow-privileged.
	privileged      bool
	ended           chan struct{}  // closed when the process is no longer away
	users           sync.WaitGroup // goroutines that use region
	copies          copies
	work            workMeter
	urgent          chan struct{} // wakes keepLease
	lacksRoom       bool          // only keepLease uses it
	failedTakeovers int           // only keepLease uses it
	memory          atomic.Int32  // state of the shadow's memory, such as memoryHeld
	looking         atomic.Bool
	called          atomic.Bool // observe is recalling the process
	changes         atomic.Uint32

	exit      atomic.Pointer[history.Ending] // how the guest has ended, or nil
	calledFor atomic.Pointer[string]         // image.Refusal.What of the last callHome
	killed    atomic.Bool                    // the process has ended, and home has not seen it exit
	filters   seccomp.Programs               // the process's own
	// numbers translates the numbers of threads in frames, which are those that the process sees.
	numbers *procfs.Numbers

	mu        sync.Mutex
	claim     homeend.Stay
	sh        *shadow.Shadow // the shadow; replaced when a homecoming fails
	family    *image.Family  // last image; replaced with sh, while r.trip is held
	conn      *toHost        // connection to the host; nil: not connected
	heard     time.Time      // when the last frame about the guest came
	asked     time.Time      // when a signal that may end the process was sent, if that was after heard
	unknown   bool           // the host says that it does not have the guest
	within    time.Time      // end of the short lease; renewed at each attach
	homing    chan struct{}  // closed at the end of the phase Returning
	cpu       time.Duration  // total CPU time, as the host reports it
	pace      pace
	traffic   wire.TrafficBody // the guest's traffic with home, as the host reports it
	failure   error            // why the last homecoming has failed
	failures  int              // number of failed homecomings
	arriving  *ferry.Stream    // of the homecoming under way, or nil
	executing id.Seq           // serial number of the execve in progress, or 0
}

// depart registers a parked process as away on the given host, and opens its shadow. Home may not
// know yet whether the guest runs.
func (h *Home) depart(r *record, f *image.Family, g *region.Region, where id.Node, p protection) (*away, error) {
	sh, err := shadow.Open(int(f.Process.PID), g, f, h.Log, h.Recorder("home", f.Process, f.Epoch))
	if err != nil {
		return nil, fmt.Errorf("open the shadow of %v: %w", f.Process, err)
	}
	hd := g.Header()
	freeze.PutName(&hd.Peer, string(where))
	st, err := procfs.Default.Status(int(f.Process.PID))
	a := &away{h: h, r: r, privileged: err == nil && st.Privileged(), epoch: f.Epoch, where: where, began: time.Now(), family: f, filters: f.Filters, numbers: sh.Numbers, region: g, sh: sh, uid: f.Members[0].UID, ended: make(chan struct{}), urgent: make(chan struct{}, 1), heard: time.Now(),
		within: time.Now().Add(h.MoveLease + migrator.Margin)}
	if hd.FamilyPID != 0 {
		a.first = id.Process{Home: h.Node, PID: id.HomePID(hd.FamilyPID), Start: hd.FamilyStart}
	}
	if err := a.copies.open(f, g, p, h.diskOf(r.id, f.Epoch)); err != nil {
		sh.Close()
		return nil, fmt.Errorf("open the copy of %v: %w", f.Process, err)
	}
	if p.why != whyEarlier { // an earlier agent has counted an unknown part of the total
		a.work.at, a.work.total = time.Now(), f.Members[0].Away.Run
	}
	h.kin.departed(r.id, g)
	if err := a.attend(sh); err != nil {
		a.end()
		return nil, err
	}
	if a.copies.valid() {
		a.copies.why.Store(new(string))
	}
	h.Watcher.Left(a.stay(), f.Members[0].Command)
	h.mu.Lock()
	r.away, r.Epoch, r.UID, r.Command = a, f.Epoch, a.uid, f.Members[0].Command
	h.records[r.id] = r // tidy may have removed it
	h.mu.Unlock()
	a.users.Add(1)
	h.Spawn(func() { defer a.users.Done(); a.keepLease() })
	return a, nil
}

// keepLease waits for the end of the guest's lease. If the guest is not known to have run, the
// process then continues here. Otherwise the process is lost, and keepLease kills the shadow.
func (a *away) keepLease() {
	var ask inquiry
	var seen observed
	for {
		select {
		case <-a.ended:
			return
		case <-a.h.Context.Done():
			return
		case <-a.shadow().Stirred():
		case <-a.urgent:
		case <-a.nextLook(&seen):
		}
		if a.endedUnheard() {
			a.h.markEnded(a)
			return
		}
		if why := a.takeoverDue(); why != "" {
			if a.tryTakeOver(why) {
				return
			}
			continue
		}
		h := a.region.Header()
		if a.leaseLeft() > 0 {
			a.heedSignals()
			ask.begin(a)
			a.observe(&seen)
			continue
		}
		if a.copies.valid() || !a.r.trip.TryLock() {
			continue // the takeover waits for a thaw, or the process is moving
		}
		if !a.expire() {
			a.r.trip.Unlock()
			continue
		}
		if st := atomic.LoadUint32(&h.State); st == stub.StateCommitted || st == stub.StateReturning {
			a.h.Log.Warn("a host did not confirm a move before the lease expired: the process continues here", "process", a.r.id)
			a.shadow().Close()
			if err := ferry.Unpark(int(a.r.id.PID), a.region, a.h.Code, kinOf{a}, a.follower()); err != nil {
				a.h.Log.Error("cannot resume a parked process", "process", a.r.id, "err", err)
			}
			a.h.mu.Lock()
			a.r.Epoch = a.epoch + 1 // a failed homecoming may have used that epoch
			a.h.mu.Unlock()
			a.h.Watcher.Noted(a.r.id, fmt.Sprintf("It continued at home, because %s did not confirm that it runs there.", a.where))
			a.h.markHome(a)
			a.h.Event(api.Event{Kind: api.EventMove, PID: a.r.id.PID, Home: a.h.Node, To: a.h.Node,
				Text: fmt.Sprintf("%s continues on %s: %s did not confirm that it runs there", a.r.id, a.h.Node, a.where)})
		} else {
			a.killLost()
		}
		a.r.trip.Unlock()
		return
	}
}

// nextLook returns a channel that fires when keepLease must check the process again, even if the
// shadow has not run. It fires sooner if the host is disconnected, the lease is about to end, or
// the process is traced or must come home.
func (a *away) nextLook(seen *observed) <-chan time.Time {
	const soon, often = 5 * time.Second, 100 * time.Millisecond
	a.mu.Lock()
	connected := a.conn != nil && a.asked.IsZero() && a.claim.Doom("") == ""
	a.mu.Unlock()
	if !connected || a.leaseLeft() < soon || seen.seen != 0 || seen.why != "" {
		return time.After(often)
	}
	return a.h.Tick.After(observeEvery)
}

// leaseLeft returns the time until home regards the lease as ended.
func (a *away) leaseLeft() time.Duration {
	return time.Duration(int64(atomic.LoadUint64(&a.region.Header().LeaseEnd)) - kern.Now(kern.ClockBoottime))
}

// end closes the connection, the shadow and, after its last user, the region.
func (a *away) end() {
	a.mu.Lock()
	select {
	case <-a.ended:
		a.mu.Unlock()
		return
	default:
		close(a.ended)
	}
	conn, sh := a.conn, a.sh
	a.mu.Unlock()
	a.h.Watcher.Returned(a.stay())
	conn.close()
	sh.Close()
	a.h.kin.returned(a.r.id, a.region)

	go func() { // not awaited: a system call in the shadow may take for ever
		a.users.Wait()
		a.copies.bar()
		if err := a.copies.remove(); err != nil {
			a.h.Log.Warn("cannot delete the copy of a process", "process", a.r.id, "err", err)
		}
		a.region.Close()
	}()
}

// use keeps the region mapped until done is called. ok is false if the process is no longer away.
func (a *away) use() (done func(), ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	select {
	case <-a.ended:
		return nil, false
	default:
		a.users.Add(1)
		return a.users.Done, true
	}
}

func (a *away) shadow() *shadow.Shadow {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.sh
}

// noteTraffic stores the traffic that the host has reported. An older host reports none. Talk is
// clamped, because the balancer uses it and a host may report any value.
func (a *away) noteTraffic(p wire.TrafficBody) {
	if p.Price <= 0 {
		return
	}
	const most = 1000
	if !(p.Talk >= 0) { // also for NaN
		p.Talk = 0
	}
	p.Talk = min(p.Talk, most)
	a.noteTalk(p.Talk)
	a.mu.Lock()
	if p.Resident == 0 {
		p.Resident = a.traffic.Resident
	}
	a.traffic = p
	a.mu.Unlock()
	a.h.Price(a.where, time.Duration(p.Price))
}

func (a *away) lastTraffic() wire.TrafficBody {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.traffic
}

// leftWith records how much memory the process had when it left, in bytes.
func (a *away) leftWith(bytes uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.traffic.Resident = bytes
}
