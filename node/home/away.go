package home

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"mosix/balancer/budget"
	"mosix/homeproxy/late"
	"mosix/homeproxy/shadow"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/procfs"
	"mosix/internal/region"
	"mosix/internal/seccomp"
	"mosix/internal/wire"
	"mosix/migrator/freeze"
	"mosix/migrator/stay"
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
	// privileged is set if the process had root's rights when it left. Root allowed that move with
	// --allow-privileged.
	privileged      bool
	ended           chan struct{}  // closed by end
	users           sync.WaitGroup // goroutines that use region
	copies          copies
	work            workMeter
	failedTakeovers int // only run uses it
	looking         atomic.Bool
	called          atomic.Bool // observe is recalling the process
	changes         atomic.Uint32

	exit      atomic.Pointer[history.Ending] // how the guest has ended, or nil
	calledFor atomic.Pointer[string]         // image.Refusal.What of the last callHome
	returned  atomic.Bool                    // it has come home for a call of its own, or by the balancer
	filters   seccomp.Programs               // the process's own
	// numbers translates the numbers of threads in frames, which are those that the process sees.
	numbers *procfs.Numbers

	bell chan struct{} // tells run that there are tasks

	// Home.mu guards these.
	tasks []stay.HomeTask
	conns map[stay.Conn]*toHost
	alarm *time.Timer // see stay.Wake

	mu      sync.Mutex
	sh      *shadow.Shadow // the shadow; replaced when a homecoming fails
	family  *image.Family  // last image; replaced with sh
	cpu     time.Duration  // total CPU time, as the host reports it
	pace    pace
	traffic wire.TrafficBody // the guest's traffic with home, as the host reports it
}

// openShadow opens the shadow and the copy of a parked process whose guest is on the given host. begin must follow.
func (h *Home) openShadow(f *image.Family, g *region.Region, where id.Node, p protection) (*away, error) {
	sh, err := shadow.Open(int(f.Process.PID), g, f, h.Log, h.Recorder("home", f.Process, f.Epoch))
	if err != nil {
		return nil, fmt.Errorf("open the shadow of %v: %w", f.Process, err)
	}
	freeze.PutName(&g.Header().Peer, string(where))
	st, err := procfs.Default.Status(int(f.Process.PID))
	a := &away{
		h: h, r: h.record(f.Process), epoch: f.Epoch, where: where, began: time.Now(),
		region: g, sh: sh, family: f, filters: f.Filters, numbers: sh.Numbers,
		uid: f.Members[0].UID, privileged: err == nil && st.Privileged(),
		ended: make(chan struct{}), bell: make(chan struct{}, 1), conns: map[stay.Conn]*toHost{},
	}
	if err := a.copies.open(f, g, p, h.diskOf(f.Process, f.Epoch)); err != nil {
		sh.Close()
		return nil, fmt.Errorf("open the copy of %v: %w", f.Process, err)
	}
	if p.why != whyEarlier { // an earlier agent has counted an unknown part of the total
		a.work.at, a.work.total = time.Now(), f.Members[0].Away.Run
	}
	h.kin.departed(f.Process, g)
	if err := a.attend(sh); err != nil {
		a.end()
		return nil, err
	}
	return a, nil
}

// parked describes the stay for the machine.
func (a *away) parked(whyNoCopy string) stay.Park {
	e := stay.Park{Host: a.where, Epoch: a.epoch, Protected: a.copies.isIntact(), WhyNoCopy: whyNoCopy}
	hd := a.region.Header()
	if hd.FamilyPID != 0 {
		e.First = id.Process{Home: a.h.Node, PID: id.HomePID(hd.FamilyPID), Start: hd.FamilyStart}
	}
	return e
}

// begin begins the stay with the event Park or Adopt.
func (a *away) begin(e stay.HomeEvent) error {
	h, p := a.h, a.r.id
	kind := h.Kind(p)
	h.book.with(func(k *budget.Book) { k.Open(p, kind, uptime()) })
	h.Watcher.Left(a.stay(), a.image().Command)
	if err := a.register(e); err != nil {
		a.end()
		return err
	}
	return nil
}

func (a *away) register(e stay.HomeEvent) error {
	h, r := a.h, a.r
	h.mu.Lock()
	defer h.mu.Unlock()
	h.records[r.id] = r // tidy may have removed it
	r.away = a
	a.alarm = time.AfterFunc(h.Lease, func() { a.note(stay.Tick{}) })
	if err := h.stepLocked(r.id, e); err != nil {
		r.away = nil
		return err
	}
	r.Epoch = a.epoch
	r.UID = a.uid
	r.Command = a.image().Command
	a.users.Add(1)
	h.Spawn(a.run)
	return nil
}

// resume performs Resume.
func (a *away) resume() {
	a.h.Log.Warn("a host did not confirm a move before the lease expired: the process continues here", "process", a.r.id)
	a.shadow().Close()
	if err := ferry.Unpark(int(a.r.id.PID), a.region, a.h.Code, kinOf{a}, a.follower()); err != nil && !isEnding(a.r.id) {
		a.h.Log.Error("cannot resume a parked process", "process", a.r.id, "err", err)
	}
	a.h.mu.Lock()
	a.r.Epoch = a.epoch + 1 // a failed homecoming may have used that epoch
	a.h.mu.Unlock()
	a.h.Watcher.Noted(a.r.id, fmt.Sprintf("It continued at home, because %s did not confirm that it runs there.", a.where))
	a.h.noteRestored(stay.Restored{}, a)
	a.h.Event(api.Event{Kind: api.EventMove, PID: a.r.id.PID, Home: a.h.Node, To: a.h.Node,
		Text: fmt.Sprintf("%s continues on %s: %s did not confirm that it runs there", a.r.id, a.h.Node, a.where)})
}

// noteRestored ends the stays of processes that run at home. The events come last and together, because the next
// move of the whole family may follow the first one at once.
func (h *Home) noteRestored(e stay.Restored, family ...*away) {
	for _, a := range family {
		a.end()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, a := range family {
		if a.r.away == a {
			_ = h.stepLocked(a.r.id, e) // it logs a broken rule
			h.Spawn(func() { h.keepCPULimit(a.r) })
		}
	}
}

// noteEnded reports that the process has ended.
func (a *away) noteEnded() { a.note(stay.ShadowEnded{Killed: !a.shadow().EndsByItself()}) }

// closeLocked performs Close. If the process lives, the source of the event calls end.
func (a *away) closeLocked(ended bool) {
	h, r := a.h, a.r
	r.away = nil
	a.tasks = nil
	a.alarm.Stop()
	if !ended {
		r.LastHome = time.Now()
		r.Left[a.where] = r.LastHome
		return
	}
	delete(h.records, r.id)
	h.Spawn(func() {
		a.reportEnd()
		h.reportLate(r.id.PID, a.uid, late.In(a.region))
		a.end()
	})
}

// end closes the shadow and, after its last user, the region.
func (a *away) end() {
	a.mu.Lock()
	if a.isOver() {
		a.mu.Unlock()
		return
	}
	close(a.ended)
	sh := a.sh
	a.mu.Unlock()
	a.h.Watcher.Returned(a.stay())
	a.h.book.with(func(k *budget.Book) { k.End(a.r.id, a.exit.Load() != nil || a.returned.Load(), uptime()) })
	sh.Close()
	a.h.kin.returned(a.r.id, a.region)

	go func() { // not awaited: a system call in the shadow may take for ever
		a.users.Wait()
		a.copies.discard()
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

// image returns the last image of the process. The caller must not change it.
func (a *away) image() *image.Process {
	a.mu.Lock()
	defer a.mu.Unlock()
	return &a.family.Members[0]
}

// noteTraffic stores the traffic that the host has reported. Talk is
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
