package home

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"mosix/balancer/budget"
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
	lacksRoom       bool         // only keepLease uses it
	wanted          atomic.Int64 // bytes of memory for which its takeover waits
	failedTakeovers int          // only keepLease uses it
	memory          atomic.Int32 // state of the shadow's memory, such as memoryHeld
	looking         atomic.Bool
	called          atomic.Bool // observe is recalling the process
	changes         atomic.Uint32

	urged     atomic.Bool                    // an urgent signal was sent to the guest
	refused   atomic.Pointer[shortage]       // of its last homecoming, or nil
	exit      atomic.Pointer[history.Ending] // how the guest has ended, or nil
	calledFor atomic.Pointer[string]         // image.Refusal.What of the last callHome
	killed    atomic.Bool                    // the process has ended, and home has not seen it exit
	returned  atomic.Bool                    // it has come home for a call of its own, or by the balancer
	filters   seccomp.Programs               // the process's own
	// numbers translates the numbers of threads in frames, which are those that the process sees.
	numbers *procfs.Numbers

	mu       sync.Mutex
	changed  chan struct{} // see news
	claim    homeend.Stay
	sh       *shadow.Shadow // the shadow; replaced when a homecoming fails
	family   *image.Family  // last image; replaced with sh, during a trip
	conn     *toHost        // connection to the host; nil: not connected
	heard    time.Time      // when the last frame about the guest came
	asked    time.Time      // when a signal that may end the process was sent, if that was after heard
	missed   time.Time      // the value of heard when outage last found the host silent
	unknown  bool           // the host says that it does not have the guest
	presumed bool           // only a relative has shown that the guest runs
	within   time.Time      // end of the short lease; renewed at each attach
	homing   chan struct{}  // closed at the end of the phase Returning
	cpu      time.Duration  // total CPU time, as the host reports it
	pace     pace
	traffic  wire.TrafficBody // the guest's traffic with home, as the host reports it
	failure  error            // why the last homecoming has failed
	failures int              // number of failed homecomings
	failed   time.Time        // when the last one has failed
	arriving *ferry.Stream    // of the homecoming under way, or nil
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
	a := &away{h: h, r: r, privileged: err == nil && st.Privileged(), epoch: f.Epoch, where: where, began: time.Now(), family: f, filters: f.Filters, numbers: sh.Numbers, region: g, sh: sh, uid: f.Members[0].UID, ended: make(chan struct{}), heard: time.Now(),
		within: time.Now().Add(h.MoveLease + migrator.Margin)}
	changed := a.news()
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
	kind := h.Kind(r.id)
	h.book.with(func(k *budget.Book) { k.Open(r.id, kind, uptime()) })
	h.Watcher.Left(a.stay(), f.Members[0].Command)
	h.mu.Lock()
	r.away, r.Epoch, r.UID, r.Command = a, f.Epoch, a.uid, f.Members[0].Command
	h.records[r.id] = r // tidy may have removed it
	h.mu.Unlock()
	a.users.Add(1)
	h.Spawn(func() { defer a.users.Done(); a.keepLease(changed) })
	return a, nil
}

// news returns a channel that is closed at the next change of the connection, the homecoming, the protection, the
// host's membership, or the reasons to end the guest. Call it before looking at those.
func (a *away) news() <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.changed == nil {
		a.changed = make(chan struct{})
	}
	return a.changed
}

// wake reports such a change.
func (a *away) wake() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.wakeLocked()
}

func (a *away) wakeLocked() {
	if a.changed != nil {
		close(a.changed)
		a.changed = nil
	}
}

// keepLease watches the process until it is no longer away. It takes over when that is due, and waits for the end
// of the guest's lease. changed is the first result of news.
func (a *away) keepLease(changed <-chan struct{}) {
	var ask inquiry
	var seen observed
	var busy <-chan struct{}
	for looked, over := time.Now(), false; !over; {
		select {
		case <-a.ended:
			return
		case <-a.h.Context.Done():
			return
		case <-a.shadow().Stirred():
		case <-changed:
		case <-busy:
		case <-a.nextDeadline(looked, ask.next):
		case <-a.h.Tick.After(seen.every()):
		}
		if looked, changed, busy = time.Now(), a.news(), nil; a.isOver() {
			return
		} else if a.endedUnheard() {
			a.h.markEnded(a)
			return
		}
		if why := a.takeoverDue(); why != "" {
			if busy = a.h.beginTrip(a.r); busy != nil {
				a.endHomecoming()
				continue
			}
			over = a.tryTakeOver(why)
			a.h.endTrip(a.r)
		} else if a.leaseLeft() > 0 {
			busy = a.heedSignals()
			ask.begin(a)
			a.observe(&seen)
		} else if !a.copies.valid() { // otherwise the takeover waits for a thaw
			if busy = a.h.beginTrip(a.r); busy != nil {
				continue
			}
			if over = a.expire(); over {
				a.outlive()
			}
			a.h.endTrip(a.r)
		}
	}
}

// outlive follows the end of the lease. If the guest is not known to have run, the process continues here.
// Otherwise it is lost, and outlive kills the shadow.
func (a *away) outlive() {
	if st := atomic.LoadUint32(&a.region.Header().State); st != stub.StateCommitted && st != stub.StateReturning {
		a.killLost()
		return
	}
	a.h.Log.Warn("a host did not confirm a move before the lease expired: the process continues here", "process", a.r.id)
	a.shadow().Close()
	if err := ferry.Unpark(int(a.r.id.PID), a.region, a.h.Code, kinOf{a}, a.follower()); err != nil && !isEnding(a.r.id) {
		a.h.Log.Error("cannot resume a parked process", "process", a.r.id, "err", err)
	}
	a.h.mu.Lock()
	a.r.Epoch = a.epoch + 1 // a failed homecoming may have used that epoch
	a.h.mu.Unlock()
	a.h.Watcher.Noted(a.r.id, fmt.Sprintf("It continued at home, because %s did not confirm that it runs there.", a.where))
	a.h.markHome(a)
	a.h.Event(api.Event{Kind: api.EventMove, PID: a.r.id.PID, Home: a.h.Node, To: a.h.Node,
		Text: fmt.Sprintf("%s continues on %s: %s did not confirm that it runs there", a.r.id, a.h.Node, a.where)})
}

// nextDeadline returns a channel that fires at the first deadline since the time looked. inquire is the time of the
// next inquiry. The silence of a connected host has no deadline, because that would wake an idle agent.
func (a *away) nextDeadline(looked, inquire time.Time) <-chan time.Time {
	a.mu.Lock()
	heard, asked, connected := a.heard, a.asked, a.conn != nil
	a.mu.Unlock()
	left := a.leaseLeft()
	leaseEnd := time.Now().Add(left) // not too early
	if connected && asked.IsZero() {
		return firstSince(looked, leaseEnd)
	}
	return firstSince(looked, leaseEnd, inquire, heard.Add(silentWhenDead), heard.Add(silentAnyway), asked.Add(a.answerTime()))
}

// firstSince returns a channel that fires at the first of times that is not before since, or nil.
func firstSince(since time.Time, times ...time.Time) <-chan time.Time {
	if times = slices.DeleteFunc(times, since.After); len(times) == 0 {
		return nil
	}
	return time.After(time.Until(slices.MinFunc(times, time.Time.Compare)))
}

// leaseLeft returns the time until home regards the lease as ended.
func (a *away) leaseLeft() time.Duration {
	return time.Duration(int64(atomic.LoadUint64(&a.region.Header().LeaseEnd)) - kern.Now(kern.ClockBoottime))
}

// end closes the connection, the shadow and, after its last user, the region.
func (a *away) end() {
	a.mu.Lock()
	if a.isOver() {
		a.mu.Unlock()
		return
	}
	close(a.ended)
	conn, sh := a.conn, a.sh
	a.mu.Unlock()
	a.h.Watcher.Returned(a.stay())
	a.h.book.with(func(k *budget.Book) { k.End(a.r.id, a.exit.Load() != nil || a.returned.Load(), uptime()) })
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
	if a.isOver() {
		return nil, false
	}
	a.users.Add(1)
	return a.users.Done, true
}

// isOver reports whether the process is no longer away. Its region may then be unmapped.
func (a *away) isOver() bool {
	select {
	case <-a.ended:
		return true
	default:
		return false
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
