package node

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"sort"
	"strings"
	"sync"
	"time"

	"mosix/balancer"
	"mosix/balancer/agent"
	"mosix/balancer/leave"
	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/procfs"
	"mosix/migrator/eligible"
	"mosix/node/api"
	"mosix/node/control"
	"mosix/node/home"
	"mosix/node/host"
	"mosix/node/locks"
	"mosix/node/membership"
	"mosix/node/records"
	"mosix/node/rules"
)

// backend joins the parts that answer mosixctl.
type backend struct {
	*commands
	*jobCommands
	*recorder
	*reloader
}

// The server offers some routes only if its backend has their methods.
var _ interface {
	control.Backend
	control.Jobs
	control.Limited
	control.Past
	control.Reloader
	control.Trending
	control.Users
} = backend{}

// commands answers the commands about nodes and single processes. It also supplies the metrics.
type commands struct {
	*base
	home        *home.Home
	host        *host.Host
	server      *control.Server
	locks       *locks.Table
	rules       *rules.Book
	past        *records.Past
	clerk       *membership.Clerk
	flow        *flow
	links       *links
	presence    *presence
	cluster     *cluster
	targets     *targets
	permits     *permits
	evacuator   *evacuator
	balance     *balance
	census      *census
	reloader    *reloader
	jobCommands *jobCommands

	measuring sync.Mutex // held while Link measures a connection
}

// Status implements control.Backend.
func (cs *commands) Status(ctx context.Context) (api.Status, error) {
	var st api.Status
	view := map[id.Node]api.Node{}
	for _, e := range cs.cluster.peer.View() {
		view[e.Node] = api.Node{Load: float64(e.UpperMilli) / 1000, CPUs: float64(e.CPUMilli) / 1000, Speed: float64(e.SpeedMilli) / 1000,
			MemTotalBytes: e.MemTotal, MemFreeBytes: e.MemFree, Guests: int(e.Guests), Away: int(e.Away), AgeSeconds: e.Age.Seconds(), NodeWishes: wishesOf(e.Caps)}
	}
	for _, m := range cs.cluster.peer.Members() {
		if m.Ended {
			continue
		}
		x, ok := view[m.Name]
		if !ok { // no load entry: show the age of the membership state
			x.AgeSeconds = time.Since(m.Since).Seconds()
		}
		if m.Self {
			e := cs.balance.entry()
			x = api.Node{Load: float64(e.UpperMilli) / 1000, CPUs: float64(e.CPUMilli) / 1000, Speed: float64(e.SpeedMilli) / 1000,
				MemTotalBytes: e.MemTotal, MemFreeBytes: e.MemFree, Guests: int(e.Guests), Away: int(e.Away), NodeWishes: wishesOf(e.Caps)}
		}
		x.Name, x.ID, x.Address, x.State, x.Self = m.Name, m.PeerID, m.Addr.String(), stateOf(m), m.Self
		x.CertificateEndUnixMS, x.Admits = m.Expires.UnixMilli(), m.Admits
		x.Unreachable = cs.cluster.reach.isClosed(m)
		link := cs.links.To(m.Name)
		x.LinkBytesPerSecond, x.LinkRoundTripMS = math.Round(link.Bandwidth), api.Milliseconds(link.RoundTrip)
		st.Nodes = append(st.Nodes, x)
	}
	sort.Slice(st.Nodes, func(i, j int) bool { return st.Nodes[i].Name < st.Nodes[j].Name })
	cs.targets.differences(ctx, st.Nodes)
	st.Warnings = cs.warnings()
	st.Limit = cs.Limit()
	st.Widen = cs.adviseWidth(st)
	return st, nil
}

// Processes implements control.Backend.
func (cs *commands) Processes(_ context.Context, asker control.Asker, all bool) ([]control.Process, error) {
	var out []control.Process
	seen := map[id.HomePID]bool{}
	guests := map[int]bool{}
	for _, t := range cs.host.Guests() {
		p, g := t.Traffic(), t.Guest
		guests[g.PID], guests[g.Den.KeeperID] = true, true
		out = append(out, control.Process{UID: control.NoOwner, Process: api.Process{PID: g.Process.PID, Home: g.Process.Home, Where: cs.name, Guest: true,
			User: "-", Command: t.Command, State: api.ProcessAway, CPUSeconds: t.CPU().Seconds(), RSSBytes: p.Resident, Threads: len(g.Threads()),
			Moves: int(g.Epoch), Epoch: g.Epoch, ForwardedCalls: p.Calls, ForwardedBytes: p.Bytes, Talk: p.Talk, Copy: guestCopy(t)}})
	}
	states := cs.home.All()
	for _, p := range cs.locks.Named() {
		states = append(states, home.State{Process: p})
	}
	for _, s := range states {
		if p, ok := cs.row(s); ok && !seen[p.PID] {
			seen[p.PID] = true
			out = append(out, p)
		}
	}
	for _, c := range cs.balance.processes() {
		if seen[id.HomePID(c.PID)] || guests[c.PID] {
			continue
		}
		if p, ok := cs.busyRow(cs.balance.processOf(c), asker, all); ok {
			seen[p.PID] = true
			out = append(out, p)
		}
	}
	if all {
		pids, err := procfs.Default.PIDs()
		if err != nil {
			return nil, err
		}
		for _, pid := range pids {
			if seen[id.HomePID(pid)] || guests[pid] {
				continue
			}
			if p, ok := cs.describe(pid, asker); ok {
				out = append(out, p)
			}
		}
	}
	sort.Slice(out, func(i, j int) bool {
		if out[i].Home != out[j].Home {
			return out[i].Home == cs.name || out[j].Home != cs.name && out[i].Home < out[j].Home
		}
		return out[i].PID < out[j].PID
	})
	return out, nil
}

// busyRow describes a busy process that has never moved. Unless all is set, ok is false for one that cannot move.
func (cs *commands) busyRow(who id.Process, asker control.Asker, all bool) (p control.Process, ok bool) {
	if !all && cs.balance.isKnownToMove(who) {
		p, ok = cs.row(home.State{Process: who})
		return p, ok && (asker.Root() || asker.UID == p.UID)
	}
	f, err := cs.permits.gather(int(who.PID))
	if err != nil {
		return p, false
	}
	p = cs.fromFacts(f, asker)
	return p, all || len(p.Refusals) == 0 && len(cs.balance.unfit(f, false)) == 0
}

// row describes a process by its state at home.
func (cs *commands) row(s home.State) (control.Process, bool) {
	pid := int(s.Process.PID)
	st, err := procfs.Default.Stat(pid)
	if err != nil || st.Start != s.Process.Start {
		return control.Process{}, false
	}
	status, err := procfs.Default.Status(pid)
	if err != nil {
		return control.Process{}, false
	}
	cmd, _ := procfs.Default.Cmdline(pid)
	user := procfs.Default.User(&status)
	p := control.Process{UID: user, Process: api.Process{PID: s.Process.PID, Home: cs.name, Where: cs.name, User: control.UserName(user),
		Command: commandText(cmd, st.Comm), Name: st.Comm, State: api.ProcessHome, CPUSeconds: (st.CPU() + s.Used).Seconds(), RSSBytes: status.VMRSSBytes, Threads: st.Threads,
		WrittenPerSecond: s.Writes.Rate, Moves: s.Moves, Epoch: s.Epoch, Locked: time.Now().Before(s.LockedUntil), Pinned: cs.permits.isLocked(s.Process)}}
	p.Container, p.Unit = rules.PlaceOf(pid)
	if s.Where != "" {
		s.MarkSilence(&p.Process)
		s.MarkShortage(&p.Process)
		p.Where, p.State, p.Copy = s.Where, api.ProcessAway, describeCopy(s.Copy)
		p.CPUSeconds = max(s.CPU.Seconds(), p.CPUSeconds)
		p.ForwardedCalls, p.ForwardedBytes, p.Talk = s.Traffic.Calls, s.Traffic.Bytes, s.Traffic.Talk
		if bytes := s.Traffic.Resident; bytes > 0 { // RSS of the guest, not of its shadow
			p.RSSBytes = bytes
		}
		if p.Command == "" {
			p.Command = s.Command
		}
	}
	cs.showMove(&p.Process, s)
	return p, true
}

// showMove adds the move that is under way, if any, to the row of a process.
func (cs *commands) showMove(p *api.Process, s home.State) {
	if !s.Moving {
		return
	}
	p.State, p.MovingTo = api.ProcessMoving, s.Target
	if s.Target == "" && s.Where != "" { // the host has begun the move
		p.MovingTo = cs.name
	}
	if x := s.Meter.Progress(); x.Total > 0 {
		p.Progress = &api.Progress{Round: x.Round, SentBytes: x.Sent, TotalBytes: x.Total, LeftMS: api.Milliseconds(x.Left)}
	}
}

// describe describes a process that has not moved.
func (cs *commands) describe(pid int, asker control.Asker) (control.Process, bool) {
	f, err := cs.permits.gather(pid)
	if err != nil {
		return control.Process{}, false
	}
	return cs.fromFacts(f, asker), true
}

func (cs *commands) fromFacts(f eligible.Facts, asker control.Asker) control.Process {
	return control.Process{UID: f.User(), Process: api.Process{PID: id.HomePID(f.PID), Home: cs.name, Where: cs.name, User: control.UserName(f.User()),
		Command: commandText(f.Command, f.Stat.Comm), Name: f.Stat.Comm, Container: rules.ContainerOf(procfs.Default, f.Status), Unit: rules.UnitOf(f.Cgroups), State: api.ProcessHome, CPUSeconds: f.Stat.CPU().Seconds(), RSSBytes: f.Status.VMRSSBytes,
		Pinned: cs.permits.isLocked(id.Process{Home: cs.name, PID: id.HomePID(f.PID), Start: f.Stat.Start}), Threads: f.Stat.Threads, Refusals: eligible.Judge(f, rightsOf(asker, false), nil)}}
}

func commandText(words []string, comm string) string {
	if len(words) == 0 {
		return "[" + comm + "]"
	}
	return strings.Join(words, " ")
}

// rightsOf returns the permissions of an asker, for package eligible.
func rightsOf(a control.Asker, privileged bool) eligible.Asker {
	e := eligible.Asker{UID: a.UID, GID: a.GID, Root: a.Root(), AllowPrivileged: privileged && a.Root()}
	if a.PID > 0 {
		if st, err := procfs.Default.Status(int(a.PID)); err == nil {
			e.Caps = st.Caps.Permitted
		}
	}
	return e
}

// Migrate implements control.Backend.
func (cs *commands) Migrate(ctx context.Context, asker control.Asker, req api.MigrateRequest) (api.MigrateResult, error) {
	if req.Home != "" {
		if home, ok := cs.cluster.member(ctx, string(req.Home)); ok {
			req.Home = home
		}
	}
	if req.Home != "" && req.Home != cs.name {
		return cs.askHome(ctx, asker, req)
	}
	p, err := cs.locate(req.PID)
	if err != nil {
		return api.MigrateResult{}, err
	}
	o := home.Order{Cause: api.CauseCommand, Strategy: req.Strategy, Protect: config.Protect(req.Protect), Alone: req.Alone, Asker: rightsOf(asker, req.AllowPrivileged), Asking: ctx}
	if s, _ := cs.home.State(p); s.Where != "" && !asker.Root() && asker.UID != s.UID {
		return api.MigrateResult{PID: p.PID, Home: cs.name, From: s.Where, To: id.Node(req.To), Result: api.ResultRefused,
			Refusals: image.Refusals{{What: eligible.NotTraceable, Why: "The process belongs to another user; ask that user, or root."}}}, nil
	}
	switch req.To {
	case api.ToHome:
		o.To = cs.name
	case api.ToBest:
		var to id.Node
		var why string
		if !cs.cluster.await(ctx, 0, func() bool { to, why = cs.balance.best(p); return to != "" }) {
			return api.MigrateResult{PID: p.PID, Home: cs.name, From: cs.name, To: cs.name, Result: api.ResultRefused,
				Refusals: image.Refusals{{What: "no-better-node", Why: "No other node would do better: " + why}}}, nil
		}
		o.To = to
	default:
		var ok bool
		o.To, ok = cs.cluster.member(ctx, req.To)
		if !ok {
			return api.MigrateResult{}, fmt.Errorf("node %q: %w; mosixctl status lists the nodes", req.To, control.ErrNoNode)
		}
	}
	if req.Placed { // the placement knew only the first program, which may be a launcher such as nice
		if why := cs.permits.barredFrom(ctx, p, leave.Start, o.To); why != "" {
			return api.MigrateResult{PID: p.PID, Home: cs.name, From: cs.name, To: o.To, Result: api.ResultRefused, Refusals: keptBecause(why)}, nil
		}
		o.Veto = cs.permits.veto(leave.Start, nil)
	}
	return cs.moveByCommand(context.WithoutCancel(ctx), p, o), nil
}

// Explain implements control.Backend.
func (cs *commands) Explain(ctx context.Context, asker control.Asker, pid id.HomePID, home id.Node) (control.Explanation, error) {
	if strings.EqualFold(string(home), string(cs.name)) {
		home = ""
	}
	e, err := cs.explain(ctx, asker, pid, home)
	if err != nil {
		return e, err
	}
	if p, err := cs.locate(pid); err == nil {
		cs.rules.Await(ctx, p, rules.Patience)
		held := cs.balance.held(p)
		e.Unfit = slices.Concat(held, e.Unfit) // why-not shows only the first reasons
		e.Candidate = e.Candidate && len(held) == 0
		cs.jobCommands.explainSaving(ctx, asker, &e)
	}
	return e, nil
}

// explain does the work of Explain, but omits the reasons from balance.held.
func (cs *commands) explain(ctx context.Context, asker control.Asker, pid id.HomePID, of id.Node) (control.Explanation, error) {
	if of != "" && of != cs.name {
		return control.Explanation{}, fmt.Errorf("%d@%s: ask the agent of %s, the home of the process: %w", pid, of, of, control.ErrInvalid)
	}
	p, err := cs.locate(pid)
	if err != nil {
		return control.Explanation{}, err
	}
	s, _ := cs.home.State(p)
	if s.Where != "" {
		row, ok := cs.row(s)
		if !ok {
			return control.Explanation{}, fmt.Errorf("process %d: %w", pid, control.ErrNoProcess)
		}
		var anchors []api.Anchor
		if asker.Root() || asker.UID == row.UID {
			anchors = cs.home.Anchors(s.Process)
		}
		return control.Explanation{UID: row.UID, Explanation: api.Explanation{Process: row.Process, Refusals: row.Refusals, Unfit: row.Refusals,
			Movable: (asker.Root() || asker.UID == row.UID) && len(row.Refusals) == 0, Candidate: len(row.Refusals) == 0, Anchors: anchors}}, nil
	}
	fs, err := cs.home.Members(int(pid), home.Order{Asker: rightsOf(asker, false)}, nil)
	if err != nil {
		return control.Explanation{}, fmt.Errorf("process %d: %w: %v", pid, control.ErrNoProcess, err)
	}
	f := fs[0]
	f.Family = nil // judge the process without its family
	row := cs.fromFacts(f, asker)
	row.Moves, row.Epoch, row.Locked = s.Moves, s.Epoch, time.Now().Before(s.LockedUntil)
	cs.showMove(&row.Process, s)
	e := control.Explanation{UID: row.UID, Explanation: api.Explanation{Process: row.Process}}
	e.Refusals = eligible.Judge(f, rightsOf(asker, false), nil)
	e.Movable = len(e.Refusals) == 0
	if rs := eligible.JudgeFamily(fs, rightsOf(asker, false), nil); len(fs) > 1 && len(rs) == 0 {
		e.Movable = true
		for _, x := range fs[1:] {
			e.Family = append(e.Family, id.HomePID(x.PID))
		}
	} else if len(fs) > 1 {
		e.Refusals = rs
	}
	protected := cs.home.JudgeProtection(fs, home.Order{})
	if e.Movable && len(protected) > 0 {
		e.Movable = false
		e.Refusals = append(e.Refusals, protected...)
	}
	if e.Movable {
		for _, a := range f.Anchors(nil) {
			e.Anchors = append(e.Anchors, api.Anchor{Name: a.Name, Bytes: a.Len()})
		}
		e.Elsewhere = cs.targets.elsewhere(ctx, fs, rightsOf(asker, false))
		e.Elsewhere = append(e.Elsewhere, cs.cluster.versionRefusals(cs.cluster.otherVersions()...)...)
	}
	e.Unfit = cs.balance.unfit(f, false)
	own := eligible.Judge(f, cs.permits.balancerFor(f), nil)
	for _, r := range own { // refusals that apply to the balancer, but not to a command of root
		if !slices.ContainsFunc(e.Refusals, func(x image.Refusal) bool { return x.What == r.What }) {
			e.Unfit = append(e.Unfit, r)
		}
	}
	e.Candidate = len(own) == 0 && len(e.Unfit) == 0
	e.Process.Refusals = e.Refusals
	return e, nil
}

// Moves implements control.Backend.
func (cs *commands) Moves(context.Context, control.Asker) ([]control.Move, error) {
	return cs.past.WithSavings(cs.home.Moves()), nil
}

// Where implements control.Backend.
func (cs *commands) Where(ctx context.Context, pid id.HomePID, from id.Node) (api.Location, error) {
	p, err := cs.locate(pid)
	if err != nil {
		return api.Location{}, err
	}
	for {
		s, _ := cs.home.State(p)
		// A process passes through home on its way to another host. That stop does not end the
		// wait.
		if where := cmp.Or(s.Where, cs.name); from == "" || where != from && s.Target == "" {
			at := api.Location{Where: where, Home: cs.name}
			if home.IsAlive(p) {
				at.Start = p.Start
			}
			return at, nil
		}
		if !pause(ctx, newsPause) {
			return api.Location{}, context.Cause(ctx)
		}
	}
}

// warnings lists the current problems of this node: silent hosts, certificates, rules, and nodes
// that cannot be reached or may not join.
func (cs *commands) warnings() []api.Warning {
	ws := append(cs.clerk.Warnings(), cs.home.Warnings()...)
	ws = append(ws, cs.past.Losses()...)
	ws = append(ws, cs.rules.Warnings()...)
	ws = append(ws, cs.cluster.reach.warnings(cs.cluster.peer.Members())...)
	ws = append(ws, cs.cluster.versionWarnings()...)
	for _, p := range cs.cluster.peer.Problems() {
		ws = append(ws, api.Warning(p))
	}
	return ws
}

// WhyNot implements control.Backend.
func (cs *commands) WhyNot(ctx context.Context, asker control.Asker, pid id.HomePID) (control.WhyNot, error) {
	e, err := cs.Explain(ctx, asker, pid, "")
	if err != nil {
		return control.WhyNot{}, err
	}
	p, err := cs.locate(pid)
	if err != nil {
		return control.WhyNot{}, err
	}
	v := cs.balance.view()
	w := control.WhyNot{Explanation: e, Policy: cs.balance.policy().Name(), Inputs: cs.balance.inputs(v)}
	m, would, why := balancer.WhyNot(cs.balance.policy(), v, p, now(), cs.balance.random())
	if !asker.Root() {
		w.Inputs = nil
	}
	w.Would, w.To, w.Why = would, m.To, why
	s, _ := cs.home.State(p)
	row, _ := cs.row(s) // empty if the process has never moved
	if row.Whereabouts() != "" {
		row.Refusals = e.Process.Refusals
		w.Explanation.Process = row.Process // the move may have begun after Explain
		w.Would, w.To, w.Why = false, "", row.Whereabouts()
	} else if e.Candidate && !would && isFreeToLeave(v, p) {
		st, err := cs.Status(ctx)
		if err != nil {
			return control.WhyNot{}, err
		}
		w.Widen = st.Widen
	}
	w.Protection, w.Closed = protectionPrice(v, p), cs.cluster.recesses()
	w.Limit = cs.balance.advice(v, p, e.Candidate)
	cs.balance.births.with(func(k *agent.Births) { w.Began = k.PlacementOf(p) })
	return w, nil
}
