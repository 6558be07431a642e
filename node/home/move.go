package home

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"mosix/balancer/agent"
	"mosix/homeproxy/shadow"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/region"
	"mosix/internal/tracer"
	"mosix/internal/transport"
	"mosix/internal/unit"
	"mosix/internal/wire"
	"mosix/migrator"
	"mosix/migrator/eligible"
	"mosix/migrator/snapshot"
	"mosix/node/api"
	"mosix/node/ferry"
	"mosix/node/metrics"
)

// Order is a move that a user or the balancer wants.
type Order struct {
	To       id.Node
	Cause    string
	Reason   string // the balancer's reason for the move
	Strategy string
	Asker    eligible.Asker
	Auto     bool
	Alone    bool    // leave behind the processes that share its memory
	Young    bool    // the process has just begun to compute
	Relief   bool    // the source node is short of memory
	Brakes   bool    // see balancer.Move
	Load     float64 // load of the source node; the target compares it with its own
	Ready    float64 // average number of its threads that are ready to run; 0: not known
	CPUs     float64 // CPUs of the source node; 0: the source is this node
	Speed    float64 // speed of the source node

	// Asking is cancelled when the command that asked for the move is interrupted. It is nil if no
	// command waits for the move.
	Asking context.Context
	// Veto may refuse the move at its last moment, when the process stands still and cannot execute
	// another program. It may be nil, and must not block.
	Veto func(id.Process) image.Refusals
}

// must reports whether the move must happen, even if the process has to be slowed down for that.
func (o Order) must() bool { return !o.Auto || o.Relief }

// Move moves a process of this home to o.To: away, home, or through home to another node.
func (h *Home) Move(ctx context.Context, p id.Process, o Order) (res api.MigrateResult) {
	r := h.record(p)
	if !o.Auto {
		h.awaitLanding(r)
	}
	res = api.MigrateResult{PID: p.PID, Home: h.Node, From: h.Node, To: o.To, Strategy: cmp.Or(o.Strategy, api.Precopy), Result: api.ResultFailed, Refusals: image.Refusals{}}
	closing := h.Closing()
	o.Alone = o.Alone || len(h.Anchors(p)) > 0
	h.mu.Lock()
	moving := r.Moving
	if r.away != nil {
		res.From = r.away.where
	}
	h.mu.Unlock()
	refuse := func(rs ...image.Refusal) api.MigrateResult {
		res.Result, res.Refusals = api.ResultRefused, rs
		for _, x := range rs {
			h.Metrics.Refused(x.What)
		}
		h.tidy(r)
		return res
	}
	switch {
	case closing:
		return refuse(image.Refusal{What: "shutting-down", Why: "The agent of " + string(h.Node) + " is shutting down."})
	case res.From == o.To:
		return refuse(image.Refusal{What: "already-there", Why: fmt.Sprintf("The process already runs on %s.", o.To)})
	case moving:
		return refuse(image.Refusal{What: "moving", Why: "The process is being moved; try again in a moment."})
	}
	defer h.setTarget(r, o.To)()
	t0 := time.Now()
	if res.From != h.Node {
		if o.To != h.Node {
			if rs := h.Admits(ctx, o.To); len(rs) > 0 {
				return refuse(rs...)
			}
		}
		h.mu.Lock()
		r.passing, r.leg = o.To != h.Node, nil
		h.mu.Unlock()
		err := h.fetch(ctx, p, o)
		h.mu.Lock()
		leg := r.leg
		r.passing, r.leg = false, nil
		h.mu.Unlock()
		if err != nil {
			res.Error = err.Error()
			return res
		}
		if leg != nil {
			res.FreezeMS, res.Bytes, res.Rounds, res.Strategy = leg.FreezeMS, leg.Bytes, leg.Rounds, leg.Strategy
			defer func() {
				// The process came home, but did not reach the target.
				if o.To != h.Node && res.Result != api.ResultMoved {
					h.remember(r, *leg)
					h.mu.Lock()
					if r.away == nil {
						res.Stopped = h.Node
					}
					h.mu.Unlock()
				}
			}()
		}
	}
	h.awaitTrip(r) // fetch returns before the trip of the homecoming ends
	defer h.endTrip(r)
	if o.To == h.Node {
		res.Result, res.TotalMS = api.ResultMoved, api.Milliseconds(time.Since(t0))
		return res
	}
	h.mu.Lock()
	elsewhere, locked := r.away != nil, time.Now().Before(r.LockedUntil)
	h.mu.Unlock()
	switch {
	case elsewhere:
		return refuse(image.Refusal{What: "moving", Why: "The process was sent to another node in the meantime; try again in a moment."})
	case locked && o.Auto:
		return refuse(image.Refusal{What: "locked", Why: "It came home for a system call, and the balancer leaves it here for a while."})
	}
	if !h.claim(r) {
		return refuse(image.Refusal{What: "moving", Why: "The process is being moved; try again in a moment."})
	}
	defer func() {
		h.setMoving(r, false)
		h.tidy(r)
	}()
	var others []*record
	var out ferry.Outcome
	var err error
	for try := 0; ; try++ {
		since := ticksNow()
		fs, rs, jerr := h.judge(ctx, int(p.PID), o)
		if jerr != nil {
			res.Error = jerr.Error()
			return res
		}
		if len(rs) > 0 {
			return refuse(rs...)
		}
		h.mu.Lock()
		r.UID = fs[0].User() // lets the process's user read in the history why a move failed
		h.mu.Unlock()
		grown, release, refusal := h.gather(ctx, fs[1:])
		if refusal != nil {
			return refuse(*refusal)
		}
		others = grown
		out, err = h.leave(ctx, append([]*record{r}, others...), fs, since, o)
		// Try again if the family or its memory has changed during the move, for example because a
		// member was created or has ended.
		changed := errors.Is(err, ferry.ErrNewborn) || errors.Is(err, ferry.ErrMapped) || errors.Is(err, ferry.ErrWritten) || errors.Is(err, snapshot.ErrSpecial) ||
			IsAlive(p) && slices.ContainsFunc(others, func(x *record) bool { return isEnding(x.id) })
		// Members has seen only /proc, which lacks some reasons why a relative cannot come along.
		alone := !changed && errors.Is(err, ferry.ErrRelative) && len(fs[0].Alone()[0].Anchors(h.Target(ctx, o.To))) > 0
		o.Alone = o.Alone || alone
		if again := alone || changed && try < newbornTries; out.State != migrator.Stayed || !again || ctx.Err() != nil {
			defer release()
			break
		}
		release()
	}
	res.FreezeMS += api.Milliseconds(out.Stats.Freeze)
	res.TotalMS, res.Rounds = api.Milliseconds(time.Since(t0)), out.Stats.Rounds
	res.Bytes += out.Stats.Bytes
	res.Strategy = cmp.Or(out.Stats.Strategy, res.Strategy)
	h.mu.Lock()
	epoch := r.Epoch
	r.wayOut = out.Stats.Total
	h.mu.Unlock()
	m := api.Move{PID: p.PID, Home: h.Node, From: res.From, To: o.To, Cause: o.Cause, Reason: o.Reason, Strategy: res.Strategy, Epoch: epoch, FreezeMS: res.FreezeMS,
		TotalMS: res.TotalMS, Bytes: res.Bytes, Rounds: res.Rounds}
	var ref *ferry.RefusedError
	switch {
	case out.State == migrator.Gone:
		res.Result = api.ResultMoved
	case errors.As(err, &ref):
		blameUnit(int(p.PID), ref.Refusals)
		res.Result, res.Refusals = api.ResultRefused, ref.Refusals
		for _, x := range ref.Refusals {
			h.Metrics.Refused(x.What)
		}
		if o.Auto && slices.ContainsFunc(ref.Refusals, func(x image.Refusal) bool {
			return slices.Contains([]string{eligible.FileWritten, eligible.FileWatched, eligible.Seccomp, eligible.LockedMemory, eligible.ProcessorMode, eligible.LDT}, x.What)
		}) {
			h.mu.Lock()
			r.settleLocked(agent.Stay{Moves: refusalPrice}, true) // every other target would be refused too
			h.mu.Unlock()
		}
		m.Refusals = ref.Refusals
	default:
		if errors.Is(err, tracer.ErrSpoiled) {
			err = fmt.Errorf("it executed another program or changed its own code during the move; try again in a moment (%w)", err)
		}
		res.Error, m.Error = err.Error(), err.Error()
	}
	m.Result = res.Result
	h.moved(r, m, metrics.Out, out.Stats)
	for _, x := range others {
		m.PID, m.Bytes = x.id.PID, 0 // the first member's entry has the bytes of the whole family
		h.remember(x, m)
	}
	return res
}

// blameUnit adds to each refusal for the seccomp filter of process pid which lines of its unit cause it.
func blameUnit(pid int, rs image.Refusals) {
	for i, r := range rs {
		switch r.Why {
		case eligible.ForbiddenCallWhy:
			rs[i].Evidence = unit.Blame(r.Evidence, pid, r.Evidence)
		case eligible.OddFilterWhy:
			rs[i].Evidence = unit.Blame(r.Evidence, pid, "")
		}
	}
}

// newbornTries limits the retries of a move whose family changes while it is copied, for example by
// a fork.
const newbornTries = 4

// judge collects the facts of a process at home and of those that must move with it, and returns
// the refusals. It tries again for 0.3 s if the only refusal is a shared address space, which
// processes have for an instant between vfork and execve. It also tries again if a member of the
// family has ended, or if /proc is unreadable: during execve, the auxiliary vector is empty.
func (h *Home) judge(ctx context.Context, pid int, o Order) (fs []eligible.Facts, rs image.Refusals, err error) {
	target := h.Target(ctx, o.To)
	for try := 0; ; try++ {
		if fs, err = h.Members(pid, o, target); err != nil {
			return fs, nil, err
		}
		rs = eligible.JudgeFamily(fs, o.Asker, target)
		ended := slices.ContainsFunc(fs[1:], func(f eligible.Facts) bool {
			return isEnding(id.Process{PID: id.HomePID(f.PID), Start: f.Stat.Start})
		})
		unread := slices.ContainsFunc(rs, func(r image.Refusal) bool { return r.What == eligible.Unreadable })
		if len(rs) == 0 || try == 30 || ctx.Err() != nil || !ended && !unread && (len(rs) != 1 || rs[0].What != eligible.SharedSpace) {
			return fs, rs, nil
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// Members returns the facts of process pid, and of the processes that move with it. The balancer
// moves single processes. A command moves the whole family if possible. Otherwise the process
// leaves alone, provided that its shared memory can stay at home.
func (h *Home) Members(pid int, o Order, target *eligible.Target) ([]eligible.Facts, error) {
	look := eligible.Options{Thorough: true, Groups: h.Groups}
	if o.Auto || o.Alone {
		alone := look
		alone.Recent = true // memory that many share stays at home, whichever processes these are
		f, err := eligible.Gather(procfs.Default, pid, alone)
		return f.Alone(), err
	}
	fs, err := eligible.Family(pid, look)
	if err != nil {
		return nil, err
	}
	if alone := fs[0].Alone(); len(alone[0].Anchors(target)) > 0 {
		away := h.shadows()
		lasting := func(r image.Refusal) bool { return r.What != eligible.SharedSpace }
		if slices.ContainsFunc(fs, func(f eligible.Facts) bool { return away[f.PID] }) || slices.ContainsFunc(eligible.JudgeFamily(fs, o.Asker, target), lasting) {
			return alone, nil
		}
	}
	return fs, nil
}

// ticksNow returns the time since boot in the clock ticks of /proc.
func ticksNow() uint64 {
	return uint64(kern.Now(kern.ClockBoottime) / (int64(time.Second) / procfs.TicksPerSecond))
}

// leave sends the processes rs from home to the node o.To. rs[0] is the process for which the move
// was ordered.
func (h *Home) leave(ctx context.Context, rs []*record, fs []eligible.Facts, since uint64, o Order) (ferry.Outcome, error) {
	s, err := h.Dial(ctx, o.To, transport.ProtoMove)
	if err != nil {
		return ferry.Outcome{State: migrator.Stayed}, err
	}
	defer s.Close()
	// Until the process is parked, an interrupted command cancels the move.
	keep := func() bool { return true }
	if o.Asking != nil {
		keep = context.AfterFunc(o.Asking, func() { s.Close() })
		defer keep()
	}
	meter, unfollow := h.follow(rs...)
	defer unfollow()
	offer := h.offer(rs, fs, o)
	needs, err := prepareFor(h.Target(ctx, o.To), fs, &offer)
	if err != nil {
		return ferry.Outcome{State: migrator.Stayed}, err
	}
	guard := h.protectionFor(rs[0].id, fs)
	offer.Protected = guard.on
	env := *h.Env
	// Precopy would miss what the ranks of a job write into each other by process_vm_writev.
	if o.Strategy == api.StopAndCopy || fs[0].WholeJob {
		env.Rounds = 0
	}
	var anchored []uint64
	for _, a := range fs[0].Anchors(nil) {
		anchored = append(anchored, a.Inode)
	}
	copies := watchCopies(fs, anchored)
	for _, c := range copies {
		defer c.Close()
	}
	// A process that runs mosixctl migrate itself passes its descriptors to that command. It may leave
	// until its next call. It stands still while it is copied, so it cannot learn of a store.
	err = refuseWritten(copies)
	briefly := !o.Auto && errors.Is(err, shadow.ErrHeld)
	if briefly {
		env.Rounds = 0
	} else if err != nil {
		return ferry.Outcome{State: migrator.Stayed}, err
	}
	var gone []*away
	var undo []func()
	defer func() {
		for _, f := range undo {
			f()
		}
	}()
	out, err := ferry.Send(&env, s, offer, ferry.Manner{Must: o.must(), Young: o.Young, Brakes: o.Brakes, Meter: meter}, ferry.Hooks{
		Libc: needs, Since: since, Anchored: anchored, Facts: fs, Asker: o.Asker,
		Used: func(p id.Process, m *image.Process) {
			for _, r := range rs {
				if r.id == p {
					h.addUsageTo(m, r)
				}
			}
		},
		Parked: func(records []*image.Family, regions []*region.Region, protected bool) error {
			if guard.on && !protected {
				guard = protection{why: whyOldHost}
			}
			if !keep() {
				return ferry.ErrCalledOff
			}
			if o.Veto != nil {
				if why := o.Veto(rs[0].id); len(why) > 0 {
					return &ferry.RefusedError{Refusals: why}
				}
			}
			for i, r := range rs {
				a, err := h.depart(r, records[i], regions[i], o.To, guard)
				if err != nil {
					return err
				}
				a.leftWith(fs[i].Status.VMRSSBytes)
				gone = append(gone, a)
				// keep the region mapped until leave returns, even if the move fails
				if done, ok := a.use(); ok {
					undo = append(undo, done)
				}
				a.shadow().Inherit(copies[i])
				copies = append(copies, &a.shadow().Copies)
			}
			if err := refuseWritten(copies); err != nil && !briefly {
				return errors.Join(ferry.ErrWritten, err)
			}
			return nil
		},
		Unparked: func() {
			for _, a := range gone {
				h.markHome(a)
			}
		},
	})
	if w := out.Stats.Written; len(rs) == 1 && w > 0 { // for a family, the rate would be the sum of all members
		h.mu.Lock()
		rs[0].Writes = agent.Writes{Rate: w, At: time.Now()}
		h.mu.Unlock()
	}
	if out.State == migrator.Stayed {
		if o.Asking != nil && o.Asking.Err() != nil {
			err = ferry.ErrCalledOff
		}
		return out, err
	}
	for _, r := range rs {
		h.Log.Info("moved", "process", r.id, "to", o.To, "cause", o.Cause, "state", out.State, "freeze", out.Stats.Freeze, "total", out.Stats.Total, "bytes", out.Stats.Bytes)
		if !h.LeaveParents {
			h.Spawn(func() { h.tellParents(r, o.Asker) })
		}
	}
	return out, err
}

// offer returns the offer of a move for the target.
func (h *Home) offer(rs []*record, fs []eligible.Facts, o Order) ferry.Offer {
	f, r := &fs[0], rs[0]
	offer := ferry.Offer{Process: r.id, UID: f.User(), Limit: wire.Limit(f.Bounds.Limit), Command: strings.Join(f.Command, " "),
		Ready: max(o.Ready, 1), VDSO: f.VDSOBuildID, Auto: o.Auto, Relief: o.Relief, Cause: o.Cause, Load: o.Load, CPUTime: uint64(f.Stat.CPU())}
	h.mu.Lock()
	offer.CPUTime += r.used.Run // add the CPU time used on other nodes
	for i, x := range rs {
		offer.Epoch = max(offer.Epoch, x.Epoch+1)
		offer.Threads += uint32(len(fs[i].Threads))
		offer.Bytes += fs[i].Status.VMRSSBytes
		if i > 0 {
			offer.Others = append(offer.Others, x.id)
		}
	}
	h.mu.Unlock()
	if offer.CPUs, offer.Speed = o.CPUs, o.Speed; o.CPUs == 0 {
		offer.CPUs, offer.Speed = h.Capacity()
	}
	if len(offer.Command) > 4096 {
		offer.Command = offer.Command[:4096]
	}
	return offer
}
