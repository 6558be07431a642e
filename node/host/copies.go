package host

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"mosix/homeproxy/hostend"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/wire"
	"mosix/migrator"
	"mosix/migrator/period"
	"mosix/migrator/stay"
	"mosix/node/ferry"
)

// copier sends the copies of a protected guest to its home. Its goroutine also runs the homecomings of each guest,
// which use the same tracker.
type copier struct {
	t           *Tenant
	urgent      atomic.Bool               // until the start of a copy
	changed     atomic.Pointer[time.Time] // the last inputChanged, or nil
	measured    time.Time                 // when isDue has counted pages; only run uses it
	wake        chan struct{}
	answers     chan wire.CopiedBody
	homecomings chan homecoming
	endVisit    func()                    // of the homecoming that has succeeded, or nil; remove calls it
	ended       chan struct{}             // closed when run returns
	wanted      atomic.Pointer[time.Time] // since when home wants a copy, or nil
	began       atomic.Pointer[time.Time] // when the copy under way began, or nil
	size        atomic.Uint64             // see Tenant.CopiedBytes
	private     uint64                    // Tracker.Size when size was read; only run uses it
	reported    uint64                    // see reportGrowth; only run uses it
	tracker     *ferry.Tracker            // after register, only run uses it
}

const (
	// wantedLook is how often the CPU time of the guest is read while home wants a copy.
	wantedLook = 25 * time.Millisecond
	// restlessTime is how soon after a change of an input the next one no longer hurries. A guest may follow a growing log.
	restlessTime = 30 * time.Second
	// copyAgain is the pause after a copy has failed.
	copyAgain = 50 * time.Millisecond
	// faultCost is the time that a guest loses when it first writes to a page after a copy.
	faultCost = 2 * time.Microsecond
)

// Protected reports whether the home of the guest keeps a copy of it.
func (t *Tenant) Protected() bool { return t.view().Protected }

// CopiedBytes returns the memory that the guest had at its last copy, or when this agent got it.
func (t *Tenant) CopiedBytes() uint64 { return t.copier.size.Load() }

// noteSize updates CopiedBytes after a copy. Forced copies are frequent, so they must have found another size.
func (k *copier) noteSize(forced bool) {
	private := k.tracker.Size()
	if !forced || private != k.private {
		k.private = private
		k.size.Store(rss(k.t.Guest.PID))
	}
}

// retry wakes the copier if a call waits for a copy. It follows each event that can end stay.ErrNotNow.
func (k *copier) retry() {
	if k.t.Guest.Is((*hostend.Machine).WantsCopy) {
		ring(k.wake)
	}
}

// want notes that home wants a copy within seconds.
func (k *copier) want() {
	now := time.Now()
	k.wanted.CompareAndSwap(nil, cmp.Or(k.began.Load(), &now)) // during a copy, home says so only at its end
	ring(k.wake)
}

// inputChanged notes that a takeover would find other files than the guest has found.
func (k *copier) inputChanged() {
	now := time.Now()
	last := k.changed.Swap(&now)
	if last == nil || now.Sub(*last) > restlessTime {
		k.urgent.Store(true)
	}
	k.want()
}

// answered passes home's answer to the copy under way.
func (k *copier) answered(b wire.CopiedBody) {
	select {
	case <-k.answers: // the answer to a copy that was given up
	default:
	}
	select {
	case k.answers <- b:
	default:
	}
}

func (k *copier) closeTracker() {
	if k.tracker != nil {
		k.tracker.Close()
		k.tracker = nil
	}
}

// open prepares the channels of t. It precedes guest.New, after which the guest can ask to go home.
func (t *Tenant) open() {
	t.done = make(chan struct{})
	t.registered = make(chan struct{})
	t.reattach = make(chan struct{}, 1)
	k := &t.copier
	k.t = t
	k.wake = make(chan struct{}, 1)
	k.answers = make(chan wire.CopiedBody, 1)
	k.homecomings = make(chan homecoming, 1)
	k.ended = make(chan struct{})
}

// run takes copies and runs homecomings until the guest or the agent ends.
func (k *copier) run() {
	defer close(k.ended)
	defer k.closeTracker()
	t, eager := k.t, k.tracker != nil && k.tracker.HasHugePages()
	size := rss(t.Guest.PID)
	k.size.Store(size)
	plan := period.Schedule{Every: t.h.CopyEvery, Eager: eager, Phase: rand.Float64(), Bytes: size}
	last, active := time.Now(), time.Now()
	var cpu, copied time.Duration // CPU time of the guest now, and after the last copy
	ended, failed := last, false
	for {
		var look <-chan time.Time
		wake := k.wake
		view := t.view()
		switch {
		case !view.Protected:
		case failed:
			look, wake, failed = time.After(copyAgain), nil, false
		case k.wanted.Load() != nil && !view.AwaitsTurn, plan.Every > 0:
			look = time.After(wantedLook)
		default:
			look = t.h.Tick.After(time.Second)
		}
		select {
		case <-t.done:
			if len(k.homecomings) > 0 { // the rest of its family waits for that move
				t.note(stay.MoveEnded{State: migrator.Stayed})
			}
			return
		case <-t.h.Context.Done():
			return
		case m := <-k.homecomings:
			k.tendTracker()
			t.sendHome(m)
			continue
		case <-wake:
		case <-look:
		}
		if !k.tendTracker() {
			continue
		}
		if used, _ := kern.UsedTime(t.Guest.PID); used != cpu {
			cpu, active = used, time.Now()
		}
		now := period.Moment{Since: time.Since(last), Work: cpu - copied, Idle: time.Since(active), Presses: k.urgent.Load()}
		if since := k.wanted.Load(); since != nil {
			now.Wanted, now.Waited = true, time.Since(*since)
			now.Idle = min(now.Idle, time.Since(ended)) // it may have computed while the last copy was on its way
		}
		plan.Bandwidth = t.h.LinkTo(t.Guest.Process.Home).Bandwidth
		if plan.Took == 0 {
			plan.Took = time.Duration(float64(size) / plan.Bandwidth * float64(time.Second))
		}
		forced := t.Guest.Is((*hostend.Machine).WantsCopy)
		if !forced && now.Idle >= wantedLook && plan.Due(now) && isRunnable(t.Guest.PID) {
			active, now.Idle = time.Now(), 0
		}
		if !forced && !view.AwaitsTurn && !k.isDue(&plan, now) {
			continue
		}
		began := time.Now()
		if err := k.tryCopy(&plan, k.describe(plan, now, forced)); err != nil {
			if failed = !errors.Is(err, stay.ErrNotNow); failed {
				t.h.Log.Debug("a copy has failed", "process", t.Guest.Process, "err", err)
			}
			continue
		}
		k.noteSize(forced)
		plan.Taken(now)
		k.measured = time.Time{}
		cpu, _ = kern.UsedTime(t.Guest.PID) // the calls that a copy injects are not work
		copied = cpu
		last, active, ended = began, began, time.Now()
	}
}

// tendTracker frees what the tracker no longer needs, and reports whether the guest is protected.
func (k *copier) tendTracker() (protected bool) {
	if !k.t.Protected() {
		k.closeTracker()
		return false
	}
	if k.tracker != nil {
		k.tracker.Cool()
	}
	return true
}

// tryCopy makes the copy that is due, if the machine lets it begin.
func (k *copier) tryCopy(p *period.Schedule, due stay.CopyDue) error {
	t := k.t
	ctx, cancel := context.WithCancelCause(t.h.Context)
	defer cancel(nil)
	t.h.mu.Lock()
	t.cancelCopy = cancel
	t.h.mu.Unlock()
	if err := t.step(due); err != nil {
		return err
	}
	defer t.note(stay.CopyEnded{})
	return k.copy(ctx, p, due.ForCall)
}

// reportGrowth precedes a copy. Home chooses memory or disk for it by the size in the last Usage frame.
func (k *copier) reportGrowth(s *ferry.Stream) {
	const step = 4 << 20
	size := rss(k.t.Guest.PID)
	if size > k.reported+step {
		k.t.sendOn(s, wire.Usage, wire.Encode(k.t.usage()))
		k.reported = size
	}
	k.reported = min(k.reported, size)
}

// copy sends one copy, waits until home has it, and enters its figures into p.
func (k *copier) copy(ctx context.Context, p *period.Schedule, forced bool) (err error) {
	t, g := k.t, k.t.Guest
	s := t.connection()
	if s == nil || !g.Is((*hostend.Machine).MayCopy) {
		return stay.ErrNotNow
	}
	if k.tracker == nil {
		if k.tracker, err = ferry.NewTracker(t.h.Env, g.PID); err != nil {
			return err
		}
	}
	k.reportGrowth(s)
	began := time.Now()
	wanted := k.wanted.Swap(nil)
	k.urgent.Store(false)
	k.began.Store(&began)
	defer k.began.Store(nil)
	c, err := k.tracker.Copy(ctx, t.h.Env, s, g, forced)
	if errors.Is(err, hostend.ErrUnchanged) {
		k.tracker.Settle(false)
		k.wanted.CompareAndSwap(nil, wanted)
		return nil
	}
	var b wire.CopiedBody
	for err == nil && b.Number != c.Number {
		select {
		case b = <-k.answers:
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
	}
	if err == nil && !b.Taken {
		err = errors.New("home has dropped the copy")
	}
	if k.tracker.Settle(err == nil); err != nil {
		k.wanted.Store(cmp.Or(wanted, &began)) // home asks no more after a cut
		g.Copied(0, c.Stop, c.Bytes)
		return err
	}
	p.Stop, p.Took, p.Bytes, p.Guests = c.Stop, time.Since(c.Cut), c.Bytes, int(b.Guests)
	if forced {
		g.Copied(c.Number, c.Stop+time.Duration(c.Memory/mem.PageSize)*faultCost, c.Bytes)
	} else { // the schedule limits its cost, and no call has waited for it
		p.Eager, p.Phase = false, 0
		g.Copied(c.Number, 0, 0)
	}
	t.h.Metrics.Copy(c.Bytes, c.Stop, forced)
	return nil
}
