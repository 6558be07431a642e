package node

import (
	"context"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"mosix/balancer"
	"mosix/balancer/agent"
	"mosix/balancer/budget"
	"mosix/balancer/leave"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/replace"
	"mosix/migrator/eligible"
	"mosix/node/home"
	"mosix/node/rules"
	"mosix/node/sampler"
)

// While new processes keep all processors busy, the agent scans for new processes as often as agent.NextLook says.
// It continues to do so for alertTime. Otherwise it scans once per period.
const alertTime = 30 * time.Second

// births keeps the history of programs in a file, and lets goroutines share it.
type births struct {
	path string

	mu    sync.Mutex
	known *agent.Births
}

func (s *births) open(home id.Node, dir string) {
	s.path = filepath.Join(dir, "programs.json")
	saved, _ := os.ReadFile(s.path) // without the file the history starts empty
	s.known = agent.NewBirths(home, saved, time.Now())
}

// with calls f while it holds s.mu.
func (s *births) with(f func(*agent.Births)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(s.known)
}

// exited records the end of a guest of this home. away is its CPU time on other nodes.
func (s *births) exited(p id.Process, away time.Duration) {
	here, _ := kern.UsedTime(int(p.PID))
	s.with(func(k *agent.Births) { k.Exited(p, here+away) })
}

func (s *births) endsSoon(p id.Process, within time.Duration) (why string) {
	s.with(func(k *agent.Births) { why = k.EndsSoon(p, within) })
	return why
}

// kindOf names the processes that are expected to cost what p costs: those of its kind in its job, or in a queue.
// Another job may run a very different script with the same interpreter.
func (s *births) kindOf(p id.Process) (kind budget.Kind) {
	s.with(func(k *agent.Births) {
		if k != nil { // a new agent adopts its guests first
			kind = k.KindOf(p)
		}
	})
	st, err := procfs.Default.Stat(int(p.PID))
	if kind.Name == "" || err != nil {
		return budget.Kind{}
	}
	job := st.Group
	if st.Group == st.PID && strings.HasSuffix(kind.Name, " mosixctl") { // a queue gives each job a process group
		job = st.PPID
	}
	kind.Name = fmt.Sprint(kind.Name, " ", job)
	return kind
}

// machine implements agent.Machine by /proc.
type machine struct{}

// Program includes the command name, which tells scripts of one interpreter apart.
func (machine) Program(x sampler.Process) string {
	exe, err := os.Readlink("/proc/" + strconv.Itoa(x.PID) + "/exe")
	if err != nil {
		return ""
	}
	return strings.TrimSuffix(exe, " (deleted)") + " " + x.Command
}

func (machine) Parent(x sampler.Process) string {
	name, _ := procfs.Default.Comm(x.PPID)
	return name
}

func (machine) Computes(x sampler.Process) bool { return computes(x.PID) }

// Lives skips the check in /proc if the CPU clock of p is unchanged since the last call.
func (machine) Lives(p id.Process, last *time.Duration) bool {
	clock, err := kern.UsedTime(int(p.PID))
	if err != nil || clock != *last && !home.IsAlive(p) {
		return false
	}
	*last = clock
	return true
}

// watchBirths places new processes, and learns the CPU time of programs from processes that end. It
// runs until the agent stops.
func (b *balance) watchBirths() {
	nursery := sampler.NewNursery()
	defer nursery.Close()
	var alerted time.Time
	var hopeful time.Time // when the node last had room, or sent a new process away
	var crowd float64

	for {
		var quick <-chan time.Time
		if time.Since(alerted) < alertTime {
			quick = time.After(agent.NextLook(crowd, time.Since(hopeful)))
		}
		var found, fresh []sampler.Process
		sampled := false
		select {
		case <-b.ctx.Done():
			return
		case <-b.measured:
			sampled = true
		case <-quick:
		}
		b.mu.Lock()
		snap := b.snap
		b.mu.Unlock()
		_, places := b.policy().(balancer.Placer)
		full := places && snap.Ready > math.Ceil(snap.CPUs)-0.5
		crowd = snap.Ready / max(snap.CPUs, 1)
		if !full {
			hopeful = time.Now()
		}
		if full || quick != nil {
			for _, s := range b.home.All() {
				if visits(s) {
					nursery.Add(int(s.Process.PID))
				}
			}
			fresh = b.natives(nursery.Look())
		}
		if sampled && full && len(fresh) > 0 {
			alerted = b.alert(alerted)
		}
		b.mu.Lock()
		b.fresh = fresh
		b.mu.Unlock()
		if sampled {
			found = b.natives(slices.Concat(snap.Processes, snap.Young))
		} else if len(fresh) == 0 {
			continue
		}
		if due := b.note(found, fresh, sampled); places {
			sent := b.placeAll(due)
			if sent {
				hopeful = time.Now()
			}
			for _, y := range due {
				if y.Loads() && full {
					nursery.Add(y.PID)
					alerted = b.alert(alerted)
				}
			}
		}
	}
}

// alert returns the present time if new processes could leave, and otherwise before.
func (b *balance) alert(before time.Time) time.Time {
	if b.allStay() || len(b.cluster.peer.Members()) < 2 {
		return before
	}
	return time.Now()
}

// readyTasks returns how much x counts in the present load. The nursery does not measure its threads.
func (b *balance) readyTasks(x sampler.Process) float64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, measured := range slices.Concat(b.snap.Processes, b.snap.Young) {
		if measured.PID == x.PID {
			return max(x.ReadyTasks, measured.ReadyTasks)
		}
	}
	return x.ReadyTasks
}

// visits returns agent.Moved.Visits.
func visits(s home.State) bool {
	const moment = 2 * time.Second
	free := time.Since(s.LockedUntil)
	return s.Where == "" && free >= 0 && free < moment
}

// natives removes the guests and keepers from ps.
func (b *balance) natives(ps []sampler.Process) []sampler.Process {
	for _, t := range b.host.Guests() {
		ps = slices.DeleteFunc(ps, func(x sampler.Process) bool { return x.PID == t.Guest.PID })
	}
	return slices.DeleteFunc(ps, func(x sampler.Process) bool { return x.PPID == os.Getpid() })
}

// note passes the processes in found (from the sampler) and fresh (from the nursery) to b.births,
// and returns those that must be placed now.
func (b *balance) note(found, fresh []sampler.Process, sampled bool) (due []agent.Young) {
	look := agent.Look{Found: found, Fresh: fresh, Sampled: sampled, Costs: b.costs(), Moved: map[id.Process]agent.Moved{}}
	for _, s := range b.home.All() {
		_, held := s.Account.Recall(time.Since(s.LastHome))
		look.Moved[s.Process] = agent.Moved{Away: s.Where != "", Moves: s.Moves, Visits: visits(s), Held: held != "", CPU: s.CPU, Used: s.Used,
			Traffic: agent.Traffic{Calls: s.Traffic.Calls, Bytes: s.Traffic.Bytes, Forks: s.Traffic.Births}, Reported: s.Traffic.Price > 0, Link: b.links.To(s.Where)}
	}
	var history []byte
	b.births.with(func(k *agent.Births) { due, history = k.Note(machine{}, look, time.Now()), k.Save(time.Now()) })
	if history != nil {
		b.spawn(func() { // the placing of due must not wait for the disk
			_ = replace.File(b.births.path, history, 0o600) // after a failure the history is learned again
		})
	}
	return due
}

func (b *balance) costs() balancer.Costs {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.agent.Costs()
}

// placeAll asks the policy where each process should run, one after the other, and starts the
// moves. It reports whether it has started one.
func (b *balance) placeAll(due []agent.Young) (sent bool) {
	silent := map[id.Node]bool{}
	for _, y := range due {
		if b.isBusy(y.ID) {
			continue
		}
		if !b.admitsYoung(y.RSS) {
			y.Postpone()
			b.births.with(func(k *agent.Births) { k.RecordPlacement(y.ID, "at home: "+noTurn) })
			continue
		}
		v := b.nodes()
		v.Self.Now = max(0, v.Self.Now-v.Self.Capacity().Of(b.readyTasks(y.Process)))
		var m balancer.Move
		why := b.stays(&y, &v)
		if why == "" {
			ctx, cancel := context.WithTimeout(b.ctx, birthTime)
			m.To, m.Offer, why = b.place(ctx, v, y.ID, y.Birth, silent)
			cancel()
		}
		b.log.Debug("placed a new process", "process", y.ID, "command", y.Command, "to", m.To, "why", why)
		if m.To == "" {
			b.births.with(func(k *agent.Births) { k.RecordPlacement(y.ID, "at home: "+why) })
			continue
		}
		if b.isBusy(y.ID) { // the process's state changed while the nodes were asked
			if !b.isLeaving(y.ID) { // otherwise the other move may need this reservation
				b.cancelReservations(y.ID, []balancer.Told{{Node: m.To}}, "")
			}
			continue
		}
		b.births.with(func(k *agent.Births) { k.RecordPlacement(y.ID, fmt.Sprintf("sent to %s: %s", m.To, why)) })
		if m.Process, m.Reason = y.ID, "it has just started: "+why; !y.Young {
			m.Reason = "it is one of several workers: " + why
		}
		b.logDecision(m, b.inputs(v))
		if x, ok := b.start(m); ok {
			sent = true
			b.spawn(func() { b.act(b.ctx, m, x) })
		} else if !b.isLeaving(y.ID) {
			b.cancelReservations(y.ID, []balancer.Told{{Node: m.To}}, "")
		}
	}
	return sent
}

// began adds a process that is about to start here to the current load, until a sample includes it.
func (b *balance) began(p id.Process) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.agent.Began(p, now())
	b.begun[p] = time.Now()
}

// noteWaiting removes p from the current load, because it waits for its placement. The nursery may have seen it
// compute a moment ago, and the policy adds the process that it places.
func (b *balance) noteWaiting(p id.Process) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.fresh = slices.DeleteFunc(slices.Clone(b.fresh), func(x sampler.Process) bool { return b.processOf(x) == p })
}

// birthTime limits the search for a node for one new process.
const birthTime = 5 * time.Second

// isBusy reports whether a young process must not be placed: it is away, moving or locked, or
// mosixctl stay is in force.
func (b *balance) isBusy(p id.Process) bool {
	s, _ := b.home.State(p)
	return b.standing(p, s).Held() != "" || b.isLeaving(p)
}

// allStay reports whether mosixctl stay, or a coming sleep or shutdown, keeps the processes of this node at home.
func (b *balance) allStay() bool {
	stay, halting := b.presence.keepsProcesses()
	return stay || halting
}

// stays returns the reason why a young process stays at home, or "". It fills in y.Birth.
func (b *balance) stays(y *agent.Young, v *balancer.View) string {
	b.rules.Await(b.ctx, y.ID, rules.BirthPatience)
	barred, verdict := b.permits.judge(y.ID, leave.Out, v)
	if y.Birth.Barred = barred; !verdict.Yes() {
		return verdict.Why()
	}
	var why string
	costs := b.costs()
	if b.births.with(func(k *agent.Births) { why = k.TooShort(*y, costs) }); why != "" {
		return why
	}
	if io, err := procfs.Default.IO(y.PID); err == nil {
		if why := y.Talks(trafficOf(io, 0), v); why != "" {
			return why
		}
	}
	y.Birth.Charged = b.home.CostOfKind(y.ID)
	st, _ := procfs.Default.Status(y.PID) // the glance notices if it has ended
	y.Birth.Files, y.Birth.Libraries = st.RSSFileBytes, st.VMLibBytes
	d, _ := agent.Place(b.policy(), *v, y.ID, y.Birth, nil, now(), b.random())
	if d.Done && d.To == "" { // spares the glance
		return d.Why
	}
	f, err := b.permits.glance(y.PID)
	if err != nil {
		return err.Error()
	}
	if rs := append(eligible.Judge(f, b.permits.balancerFor(f), nil), b.unfit(f, true)...); len(rs) > 0 {
		return rs[0].Why
	}
	return y.Protect(exposureOf(f, b.permits.protectOf(y.ID)), v)
}

// place lets the policy choose the node for a new process; "" means home. The chosen node has
// reserved room for the process. place skips the nodes in silent, and adds the nodes that do not
// answer.
func (b *balance) place(ctx context.Context, v balancer.View, p id.Process, birth balancer.Birth, silent map[id.Node]bool) (to id.Node, o balancer.Offer, why string) {
	v.Nodes = slices.DeleteFunc(slices.Clone(v.Nodes), func(n balancer.Node) bool { return silent[n.Name] })
	var told []balancer.Told
	for {
		d, o := agent.Place(b.policy(), v, p, birth, told, now(), b.random())
		if d.Done || ctx.Err() != nil {
			if !d.Done {
				d.To = ""
			}
			b.cancelReservations(p, told, d.To)
			return d.To, o, d.Why
		}
		more, _ := b.survey(ctx, p, d.Ask, o)
		told = append(told, more...)
		for _, x := range more {
			silent[x.Node] = x.Answer == balancer.Answer{}
		}
	}
}
