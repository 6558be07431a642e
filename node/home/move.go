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
	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/tracer"
	"mosix/internal/transport"
	"mosix/internal/unit"
	"mosix/internal/wire"
	"mosix/migrator"
	"mosix/migrator/eligible"
	"mosix/migrator/snapshot"
	"mosix/migrator/stay"
	"mosix/migrator/thaw"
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
	Protect  config.Protect // the flag of mosixctl migrate, or ""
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

// journey is an Order in progress.
type journey struct {
	Order
	h     *Home
	p     id.Process
	began time.Time
	res   api.MigrateResult
}

// Move moves a process of this home to o.To: away, home, or through home to another node.
func (h *Home) Move(ctx context.Context, p id.Process, o Order) api.MigrateResult {
	order, answer := h.newOrder()
	if o.Young {
		h.note(p, stay.YoungLeaves{})
	}
	h.note(p, stay.Migrate{Order: order, To: o.To, Patient: !o.Auto})
	found := h.await(answer)
	o.Alone = o.Alone || len(h.Anchors(p)) > 0
	j := &journey{Order: o, h: h, p: p, began: time.Now()}
	j.res = api.MigrateResult{PID: p.PID, Home: h.Node, From: found.Host, To: o.To, Strategy: cmp.Or(o.Strategy, api.Precopy), Result: api.ResultFailed, Refusals: image.Refusals{}}
	switch {
	case h.Closing():
		j.refuse(image.Refusal{What: "shutting-down", Why: "The agent of " + string(h.Node) + " is shutting down."})
	case found.Err != nil:
		j.fail(found.Err)
	default:
		j.travel(ctx)
	}
	return j.res
}

func (j *journey) refuse(rs ...image.Refusal) {
	j.res.Result, j.res.Refusals = api.ResultRefused, rs
	for _, x := range rs {
		j.h.Metrics.Refused(x.What)
	}
}

// fail ends the journey with an error. Those of the machine become refusals.
func (j *journey) fail(err error) {
	switch {
	case errors.Is(err, stay.ErrAlreadyThere):
		j.refuse(image.Refusal{What: "already-there", Why: fmt.Sprintf("The process already runs on %s.", j.To)})
	case errors.Is(err, stay.ErrMoving):
		j.refuse(image.Refusal{What: "moving", Why: "The process is being moved; try again in a moment."})
	case errors.Is(err, stay.ErrAway):
		j.refuse(image.Refusal{What: "moving", Why: "The process was sent to another node in the meantime; try again in a moment."})
	default:
		j.res.Error = err.Error()
	}
}

func (j *journey) travel(ctx context.Context) {
	h := j.h
	defer h.setTarget(j.p, j.To)()
	switch {
	case j.res.From == h.Node:
		j.goOut(ctx)
	case j.To != h.Node:
		j.passThrough(ctx)
	default:
		if _, ok := j.comeHome(ctx, h.record(j.p)); ok {
			j.res.Result = api.ResultMoved
			j.res.TotalMS = api.Milliseconds(time.Since(j.began))
		}
	}
}

// comeHome recalls the process. leg is its move home, or nil if it came in another way.
func (j *journey) comeHome(ctx context.Context, r *record) (leg *api.Move, ok bool) {
	h := j.h
	h.mu.Lock()
	r.passing, r.leg = j.To != h.Node, nil
	h.mu.Unlock()
	err := h.fetch(ctx, j.p, j.Order)
	h.mu.Lock()
	leg = r.leg
	r.passing, r.leg = false, nil
	h.mu.Unlock()
	if err != nil {
		j.fail(err)
		return nil, false
	}
	if leg != nil {
		j.res.FreezeMS, j.res.Bytes = leg.FreezeMS, leg.Bytes
		j.res.Rounds, j.res.Strategy = leg.Rounds, leg.Strategy
	}
	return leg, true
}

// passThrough moves the process from one host to another.
func (j *journey) passThrough(ctx context.Context) {
	h, r := j.h, j.h.record(j.p)
	refusals := h.Admits(ctx, j.To)
	if len(refusals) > 0 {
		j.refuse(refusals...)
		return
	}
	leg, ok := j.comeHome(ctx, r)
	if !ok {
		return
	}
	j.goOut(ctx)
	if leg == nil || j.res.Result == api.ResultMoved {
		return
	}
	h.remember(r, *leg) // it came home, but did not reach the target
	if h.find(j.p) == nil {
		j.res.Stopped = h.Node
	}
}

// goOut moves the process from home to its target.
func (j *journey) goOut(ctx context.Context) {
	h := j.h
	release, err := h.reserve(ctx, j.p, stay.Reserve{For: stay.ToLeave, Patient: true})
	if err != nil {
		j.fail(err)
		return
	}
	defer release()
	r := h.record(j.p)
	h.mu.Lock()
	locked := time.Now().Before(r.LockedUntil)
	h.mu.Unlock()
	if locked && j.Auto {
		j.refuse(image.Refusal{What: "locked", Why: "It came home for a system call, and the balancer leaves it here for a while."})
		return
	}
	for try, again := 0, true; again; try++ {
		again = j.attempt(ctx, r, try)
	}
}

// attempt judges the family of r, and sends it. It enters the result, or reports that another attempt must follow.
func (j *journey) attempt(ctx context.Context, r *record, earlier int) (again bool) {
	h := j.h
	since := ticksNow()
	fs, rs, err := h.judge(ctx, int(j.p.PID), j.Order)
	if err != nil {
		j.fail(err)
		return false
	}
	if len(rs) > 0 {
		j.refuse(rs...)
		return false
	}
	h.mu.Lock()
	r.UID = fs[0].User() // lets the process's user read in the history why a move failed
	h.mu.Unlock()
	others, release, refusal := h.gather(ctx, fs[1:])
	if refusal != nil {
		j.refuse(*refusal)
		return false
	}
	defer release()
	out, err := h.leave(ctx, append([]*record{r}, others...), fs, since, j.Order)
	sequel := stay.GiveUp
	if out.State == migrator.Stayed && ctx.Err() == nil {
		sequel = j.describe(ctx, fs, earlier, err).Sequel()
	}
	switch sequel {
	case stay.GiveUp:
		j.finish(r, others, out, err)
	case stay.RepeatAlone:
		j.Alone = true
	}
	return sequel != stay.GiveUp
}

// describe collects the facts about an attempt to send the family fs, which has failed with err.
func (j *journey) describe(ctx context.Context, fs []eligible.Facts, earlier int, err error) stay.Attempt {
	return stay.Attempt{
		Earlier:   earlier,
		Process:   lifeOf(j.p),
		Relatives: relativesIn(fs),
		Changed:   errors.Is(err, ferry.ErrNewborn) || errors.Is(err, ferry.ErrMapped) || errors.Is(err, ferry.ErrWritten) || errors.Is(err, snapshot.ErrSpecial),
		// Members has seen only /proc, which lacks some reasons why a relative cannot come along.
		Separable: errors.Is(err, ferry.ErrRelative) && len(fs[0].Alone()[0].Anchors(j.h.Target(ctx, j.To))) > 0,
	}
}

// relativesIn looks at all members of a family but the first.
func relativesIn(fs []eligible.Facts) (all stay.Relatives) {
	for _, f := range fs[1:] {
		all = append(all, lifeOf(id.Process{PID: id.HomePID(f.PID), Start: f.Stat.Start}))
	}
	return all
}

// finish enters the last attempt into the result and the history.
func (j *journey) finish(r *record, others []*record, out ferry.Outcome, err error) {
	h, res := j.h, &j.res
	res.FreezeMS += api.Milliseconds(out.Stats.Freeze)
	res.TotalMS, res.Rounds = api.Milliseconds(time.Since(j.began)), out.Stats.Rounds
	res.Bytes += out.Stats.Bytes
	res.Strategy = cmp.Or(out.Stats.Strategy, res.Strategy)
	h.mu.Lock()
	epoch := r.Epoch
	r.wayOut = out.Stats.Total
	h.mu.Unlock()
	m := api.Move{PID: j.p.PID, Home: h.Node, From: res.From, To: j.To, Cause: j.Cause, Reason: j.Reason, Strategy: res.Strategy, Epoch: epoch, FreezeMS: res.FreezeMS,
		TotalMS: res.TotalMS, Bytes: res.Bytes, Rounds: res.Rounds}
	var ref *ferry.RefusedError
	switch {
	case out.State == migrator.Gone:
		res.Result = api.ResultMoved
	case errors.As(err, &ref):
		blameUnit(int(j.p.PID), ref.Refusals)
		j.refuse(ref.Refusals...)
		if j.Auto && slices.ContainsFunc(ref.Refusals, func(x image.Refusal) bool {
			return slices.Contains([]string{eligible.FileWritten, eligible.FileWatched, eligible.Seccomp, eligible.LockedMemory, eligible.ProcessorMode, eligible.LDT, eligible.SignalBacklog}, x.What)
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
		rs = slices.Concat(eligible.JudgeFamily(fs, o.Asker, target), h.JudgeProtection(fs, o), judgeKernel())
		ended := relativesIn(fs).Shrink()
		unread := slices.ContainsFunc(rs, func(r image.Refusal) bool { return r.What == eligible.Unreadable })
		if len(rs) == 0 || try == 30 || ctx.Err() != nil || !ended && !unread && (len(rs) != 1 || rs[0].What != eligible.SharedSpace) {
			return fs, rs, nil
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// judgeKernel refuses every process if its CPU-time clocks would go back when it comes home.
func judgeKernel() image.Refusals {
	err := thaw.CheckCPUClock()
	if err == nil {
		return nil
	}
	return image.Refusals{{What: eligible.VDSO, Evidence: err.Error(),
		Why: "On this kernel its CPU time would go back when it comes home; use another kernel, and report this one to mosix."}}
}

// Members returns the facts of process pid, and of the processes that move with it. The balancer
// moves single processes. A command moves the whole family if that is possible, and needs no copy.
// Otherwise the process leaves alone, provided that its shared memory can stay at home.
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
		if len(fs) == 1 {
			return alone, nil
		}
		away := h.shadows()
		lasting := func(r image.Refusal) bool { return r.What != eligible.SharedSpace }
		refusals := append(eligible.JudgeFamily(fs, o.Asker, target), h.JudgeProtection(fs, o)...)
		if slices.ContainsFunc(fs, func(f eligible.Facts) bool { return away[f.PID] }) || slices.ContainsFunc(refusals, lasting) {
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
	guard := h.protectionFor(rs[0].id, fs, o)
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
	d := &departure{h: h, order: o, records: rs, facts: fs, guard: guard, watched: copies, briefly: briefly, keep: keep}
	defer d.releaseRegions()
	how := ferry.Manner{Must: o.must(), Young: o.Young, Brakes: o.Brakes, Meter: meter}
	out, err := d.follow(ferry.Send(&env, s, offer, how, ferry.Findings{Libc: needs, Since: since, Anchored: anchored, Facts: fs, Asker: o.Asker}))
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
