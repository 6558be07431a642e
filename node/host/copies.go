package host

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"mosix/homeproxy/hostend"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/wire"
	"mosix/migrator/period"
	"mosix/node/ferry"
)

// copier sends the copies of a protected guest to its home. Its goroutine also runs the homecomings of each guest,
// so the two never meet.
type copier struct {
	t           *Tenant
	begun       bool // protect was called; after register, only Tenant.serve uses it
	on          atomic.Bool
	presses     atomic.Bool // until the end of a copy
	urgent      atomic.Bool // until the start of a copy
	awaited     atomic.Bool // likewise; a process may wait for the held calls
	granted     atomic.Bool // home has given it a turn
	asked       time.Time   // for the turn that it awaits; only run uses it
	measured    time.Time   // when isDue has counted pages; only run uses it
	calls       time.Time   // since when a call waits for that turn; likewise
	wake        chan struct{}
	answers     chan wire.CopiedBody
	homecomings chan func()
	ended       chan struct{}             // closed when run returns
	held        atomic.Pointer[time.Time] // since when output waits at home, or nil
	began       atomic.Pointer[time.Time] // when the copy under way began, or nil
	size        atomic.Uint64             // see Tenant.CopiedBytes
	private     uint64                    // Tracker.Size when size was read; only run uses it
	tracker     *ferry.Tracker            // after register, only run uses it
}

const (
	// heldLook is how often the CPU time of the guest is read while output waits.
	heldLook = 25 * time.Millisecond
	// copyAgain is the pause after a copy has failed.
	copyAgain = 50 * time.Millisecond
	// faultCost is the time that a guest loses when it first writes to a page after a copy.
	faultCost = 2 * time.Microsecond
)

// Protected reports whether the home of the guest keeps a copy of it.
func (t *Tenant) Protected() bool { return t.copier.on.Load() }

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

// protect begins to send copies. first is nil for the guest of an earlier agent.
func (t *Tenant) protect(first *image.Process) {
	t.copier.begun = true
	t.copier.on.Store(true)
	t.Guest.Step(func(m *hostend.Machine) { m.Protect(first) })
}

// followHome starts or ends the copies, as home says.
func (t *Tenant) followHome(protected bool) {
	switch k := &t.copier; {
	case protected && !k.begun:
		t.protect(nil)
		t.rankForOOM()
		k.ring()
	case !protected && k.on.Swap(false):
		t.rankForOOM()
		t.Guest.Step((*hostend.Machine).Unprotect)
		t.Guest.Copied(0, 0, 0)
		t.giveUpCopy(errors.New("home no longer keeps a copy"))
		k.ring()
	}
}

func (k *copier) ring() {
	select {
	case k.wake <- struct{}{}:
	default:
	}
}

// retry wakes the copier if a call waits for a copy. It follows each event that can end errNotNow.
func (k *copier) retry() {
	if k.t.Guest.Is((*hostend.Machine).WantsCopy) {
		k.ring()
	}
}

// holds notes that output waits at home. urgency is the payload of WantCopy.
func (k *copier) holds(urgency []byte) {
	unread := len(urgency) > 0 && urgency[0] == wire.CopyMayWait
	k.awaited.CompareAndSwap(false, !unread)
	k.presses.CompareAndSwap(false, len(urgency) > 0 && !unread)
	k.urgent.CompareAndSwap(false, len(urgency) > 0 && urgency[0] == wire.CopyIsUrgent)
	now := time.Now()
	k.held.CompareAndSwap(nil, cmp.Or(k.began.Load(), &now)) // during a copy, home says so only at its end
	k.ring()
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

func (t *Tenant) giveUpCopy(why error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.cancel != nil {
		t.cancel(why)
	}
}

// instead ends the copy under way, and lets run call f. It returns after f, or returns false if the guest or the
// agent ends first. The caller has begun a trip, so no further copy begins.
func (k *copier) instead(f func()) bool {
	k.t.giveUpCopy(errors.New("the guest goes home"))
	over := make(chan struct{})
	select {
	case k.homecomings <- func() { defer close(over); f() }:
		<-over
		return true
	case <-k.t.done:
	case <-k.t.h.Context.Done():
	}
	return false
}

func (k *copier) closeTracker() {
	if k.tracker != nil {
		k.tracker.Close()
		k.tracker = nil
	}
}

// open prepares the copier of t. It precedes guest.New, after which the guest can ask to go home.
func (k *copier) open(t *Tenant) {
	k.t, k.wake, k.answers = t, make(chan struct{}, 1), make(chan wire.CopiedBody, 1)
	k.homecomings, k.ended = make(chan func()), make(chan struct{})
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
		switch {
		case !k.on.Load():
		case failed:
			look, wake, failed = time.After(copyAgain), nil, false
		case plan.IsPrompt(k.waiter()) && k.asked.IsZero(), plan.Every > 0:
			look = time.After(heldLook)
		default:
			look = t.h.Tick.After(time.Second)
		}
		var homecoming func()
		select {
		case <-t.done:
			return
		case <-t.h.Context.Done():
			return
		case homecoming = <-k.homecomings:
		case <-wake:
		case <-look:
		}
		on := k.on.Load()
		if !on {
			k.closeTracker()
		} else if k.tracker != nil {
			k.tracker.Cool()
		}
		if homecoming != nil {
			homecoming()
		}
		if !on || homecoming != nil {
			continue
		}
		if used, _ := kern.UsedTime(t.Guest.PID); used != cpu {
			cpu, active = used, time.Now()
		}
		now := period.Moment{Since: time.Since(last), Work: cpu - copied, Idle: time.Since(active), Presses: k.presses.Load() || k.urgent.Load()}
		if held := k.held.Load(); held != nil {
			now.Waits, now.Held = k.waiter(), time.Since(*held)
			now.Idle = min(now.Idle, time.Since(ended)) // it may have computed while the last copy was on its way
		}
		plan.Bandwidth = t.h.LinkTo(t.Guest.Process.Home).Bandwidth
		if plan.Took == 0 {
			plan.Took = time.Duration(float64(size) / plan.Bandwidth * float64(time.Second))
		}
		forced := t.Guest.Is((*hostend.Machine).WantsCopy)
		if !forced && now.Idle >= heldLook && plan.Due(now) && isRunnable(t.Guest.PID) {
			active, now.Idle = time.Now(), 0
		}
		if !forced && k.asked.IsZero() && !k.isDue(&plan, now) {
			continue
		}
		done, ok := k.takeTurn(plan, now, forced)
		if !ok {
			continue
		}
		began := time.Now()
		err := k.copy(&plan, forced)
		if done(); err != nil {
			if failed = !errors.Is(err, errNotNow); failed {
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

var errNotNow = errors.New("the guest is arriving or leaving, or home is out of reach")

// copy sends one copy, waits until home has it, and enters its figures into p.
func (k *copier) copy(p *period.Schedule, forced bool) (err error) {
	t, g := k.t, k.t.Guest
	ctx, cancel := context.WithCancelCause(t.h.Context)
	defer cancel(nil)
	t.mu.Lock()
	t.cancel = cancel
	t.mu.Unlock()
	s := t.connection()
	if t.currentTrip() != nil || s == nil || !t.mayAttach() || !g.Is((*hostend.Machine).MayCopy) {
		return errNotNow
	}
	if k.tracker == nil {
		if k.tracker, err = ferry.NewTracker(t.h.Env, g.PID); err != nil {
			return err
		}
	}
	began := time.Now()
	held := k.held.Swap(nil)
	awaited := k.awaited.Swap(false)
	k.urgent.Store(false)
	defer k.presses.Store(false)
	k.began.Store(&began)
	defer k.began.Store(nil)
	c, err := k.tracker.Copy(ctx, t.h.Env, s, g, forced)
	if errors.Is(err, hostend.ErrUnchanged) {
		k.tracker.Settle(false)
		k.held.CompareAndSwap(nil, held)
		k.awaited.CompareAndSwap(false, awaited)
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
		k.held.Store(cmp.Or(held, &began)) // home asks no more after a cut
		k.awaited.Store(true)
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

// Yield makes the guest stop computing at once, and sends it home. If ctx ends first, a protected guest
// is killed, and its home takes over. Yield returns when the guest is gone, or its move has failed.
func (t *Tenant) Yield(ctx context.Context, cause string) error {
	if !t.Protected() {
		return t.yieldWhole(cause)
	}
	defer context.AfterFunc(ctx, t.Guest.Abandon)()
	for ctx.Err() == nil && t.Protected() {
		err := t.goHome(ctx, cause, ferry.Manner{Must: true, AtOnce: true})
		if err == nil {
			return nil
		} else if errors.Is(err, errOnItsWay) {
			t.awaitTrip(ctx)
			continue
		}
		t.h.Log.Debug("a guest cannot go home at once", "process", t.Guest.Process, "err", err)
		select {
		case <-ctx.Done():
		case <-time.After(copyAgain):
		}
	}
	if ctx.Err() == nil {
		return t.yieldWhole(cause)
	}
	t.Guest.Abandon()
	// On a busy machine, a guest with SCHED_IDLE would need seconds to free its own memory.
	if err := kern.ReleaseMemory(t.Guest.PID); err != nil {
		t.h.Log.Debug("cannot free the memory of a killed guest early", "process", t.Guest.Process, "err", err)
	}
	select {
	case <-t.done: // home has heard of its end
	case <-time.After(time.Second):
		t.forget() // home takes over after a silence too
	}
	return nil
}
