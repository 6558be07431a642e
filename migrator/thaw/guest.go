package thaw

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sort"
	"syscall"
	"time"

	"mosix/internal/abi"
	"mosix/internal/fault"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/keeper"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/region"
	"mosix/internal/stub"
	"mosix/internal/tracer"
	"mosix/migrator/pages"
)

// Clocks are the offsets of a guest's clocks, in nanoseconds. Mono and Boot are home's clock minus
// this host's. Real is home's realtime clock minus home's monotonic clock.
type Clocks struct{ Mono, Boot, Real int64 }

// Plan describes the process for which Prepare creates a guest.
type Plan struct {
	Process id.Process
	UID     uint32       // real UID, as the process sees it in its user namespace
	TIDs    []id.HomePID // all threads, with the leader first
	VDSO    VDSO
	Base    mem.Addr // address of the region at home
	Clocks  Clocks
	Cgroup  []string // directories in which to create the guest's cgroup
	Limits  [16][2]uint64
	Filter  []byte // the seccomp filter in the kernel's format; Final installs it
	Lacking stub.Lacking
	// Name, if not nil, is called with the user IDs of a new den before a process has them.
	Name func(home id.Node, keeper, guests uint32)
}

// Den is a den under construction. It holds the common parts of a family's guests: the keeper and
// its namespaces, the cgroups, and the stand-ins for files. All its methods, and those of its guests,
// must run on the tracer's thread that created it.
type Den struct {
	Keeper  *tracer.Process
	LastPID int      // the keeper's fd of ns_last_pid, which sets the next PID; negative if none
	Cgroups []string // cgroup directories that were created for the family
	Guests  []*Guest // the members of the family, in the order of the image

	proc    *os.Process
	objects map[image.Object]*standIn
}

// Guest is a guest that is being built.
type Guest struct {
	*Den
	Plan     Plan
	P        *tracer.Process
	Listener *os.File // notification descriptor of the guest's seccomp filter
	KeeperFD int      // the keeper's descriptor of the listener

	touches uint32 // value for stub.Member.Touches
	tids    map[id.HomePID]int
	areas   []image.Area
	lost    map[mem.Addr]bool // pages that could not be written, and were not received again

	protected map[mem.Range]uint8 // read-only areas that already have their final protection
	patched   bool                // PatchClocks has been called
	foreign   bool                // the guest has a copy of home's vDSO; see Foreign
}

// Prepare starts a keeper, and creates the empty first process of a family, with its threads, in
// the keeper's namespaces.
func Prepare(plan Plan, code *stub.Code) (*Den, error) {
	n := &Den{}
	g := n.add(plan)
	err := g.startKeeper(code)
	if err == nil {
		err = g.create(code)
	}
	if err != nil {
		n.Discard()
		return nil, fmt.Errorf("prepare a guest for %v: %w", plan.Process, err)
	}
	return n, nil
}

// Join creates the empty next process of the family. If it fails, the caller must call Discard.
func (n *Den) Join(plan Plan, code *stub.Code) error {
	if len(n.Guests) == stub.MaxMembers {
		return fmt.Errorf("a family of more than %d processes: a keeper has no room for more", stub.MaxMembers)
	}
	if err := n.add(plan).create(code); err != nil {
		return fmt.Errorf("prepare a guest for %v, of the family of %v: %w", plan.Process, n.Guests[0].Plan.Process, err)
	}
	return nil
}

func (n *Den) add(plan Plan) *Guest {
	g := &Guest{Den: n, Plan: plan, tids: map[id.HomePID]int{}, lost: map[mem.Addr]bool{}}
	n.Guests = append(n.Guests, g)
	return g
}

// BeforeSeize is the fault point at which a new keeper would outlive its agent, but has no region.
var BeforeSeize = fault.Register("keeper-before-seize")

// startKeeper starts the keeper of the family.
func (g *Guest) startKeeper(code *stub.Code) error {
	uid := newIDs()
	if g.Plan.Name != nil {
		g.Plan.Name(g.Plan.Process.Home, uid, uid+1)
	}
	var err error
	if g.proc, err = keeper.Start(code, uid, g.Plan.innerID()); err != nil {
		return err
	}
	if err := g.enterCgroups(); err != nil {
		return err
	}
	if err := BeforeSeize.Hit(); err != nil {
		return err
	}
	if g.Keeper, err = tracer.OpenGuest(g.proc.Pid, code); err != nil {
		return err
	}
	g.Keeper.Options = kern.OptTraceClone | kern.OptTraceFork | kern.OptTraceVfork | kern.OptExitKill
	g.Keeper.SetSyscall(keeper.SyscallAt(code))
	if err := g.Keeper.SeizeAll(); err != nil {
		return err
	}
	if err := g.Keeper.ReopenMemory(); err != nil {
		return err
	}
	k := g.Keeper.Leader()
	if err := g.Keeper.Plant(k, keeper.Base, 0); err != nil {
		return err
	}
	g.Keeper.Region.Header().State = stub.StateKeeper
	return g.isolate(k)
}

// create creates the guest's process, a child of the keeper.
func (g *Guest) create(code *stub.Code) error {
	if g.Plan.leader() == 1 {
		if _, err := g.Keeper.Leader().MustCall("unshare(CLONE_NEWPID)", abi.SysUnshare, syscall.CLONE_NEWPID); err != nil {
			return err
		}
	}
	child, err := g.clone(g.Keeper.Leader(), abi.SIGCHLD, g.Plan.leader())
	if err != nil {
		return err
	}
	return g.empty(child, code)
}

// isolate sets the clocks of the keeper's children, and replaces the file system by an empty one.
func (g *Guest) isolate(k *tracer.Thread) error {
	if err := SetChildrensClocks(k, g.Plan.Clocks.Mono, g.Plan.Clocks.Boot); err != nil {
		return err
	}
	at, b := scratchAt(g.Keeper, 0)
	// Opening this file needs /proc, which the keeper is about to lose. Writing it needs a
	// capability that only the keeper has.
	copy(b, "/proc/sys/kernel/ns_last_pid\x00")
	const atFDCWD, writeOnly, cloexec = ^uint64(99), 1, 0x80000
	fd, err := k.Call(abi.SysOpenat, atFDCWD, at, writeOnly|cloexec)
	if err != nil {
		return err
	}
	g.LastPID = int(fd) // if negative, a guest must go home to create a process or thread
	str := func(off int, s string) uint64 {
		copy(b[off:], append([]byte(s), 0))
		return at + uint64(off)
	}
	const private, detach = 1<<14 | 1<<18, 2
	tmp, tmpfs, root, dot, opt := str(0, "/tmp"), str(16, "tmpfs"), str(32, "/"), str(48, "."), str(64, "size=4096,mode=0500")
	_, err = k.MustBatch("an empty file system", []stub.Call{
		tracer.NewCall(abi.SysMount, 0, root, 0, private, 0),
		tracer.NewCall(abi.SysMount, tmpfs, tmp, tmpfs, 0, opt),
		tracer.NewCall(abi.SysChdir, tmp),
		tracer.NewCall(abi.SysPivotRoot, dot, dot),
		tracer.NewCall(abi.SysUmount2, dot, detach),
		tracer.NewCall(abi.SysChdir, root),
	})
	return err
}

// SetChildrensClocks gives the future children of the stopped thread t a time namespace with these offsets, in ns.
func SetChildrensClocks(t *tracer.Thread, monotonic, boottime int64) error {
	if _, err := t.MustCall("unshare(CLONE_NEWTIME)", abi.SysUnshare, abi.CloneNewTime); err != nil {
		return err
	}
	offs := ClockOffsets(monotonic, boottime)
	if err := os.WriteFile(fmt.Sprintf("/proc/%d/timens_offsets", t.TID), offs, 0); err != nil {
		return fmt.Errorf("set the clocks of a time namespace (%q): %w", offs, err)
	}
	return nil
}

// ClockOffsets returns the text for /proc/PID/timens_offsets.
func ClockOffsets(monotonic, boottime int64) []byte {
	return fmt.Appendf(nil, "monotonic %s\nboottime %s\n", secNsec(monotonic), secNsec(boottime))
}

func secNsec(ns int64) string {
	s, n := ns/1e9, ns%1e9
	if n < 0 {
		s, n = s-1, n+1e9
	}
	return fmt.Sprintf("%d %d", s, n)
}

// clone makes the stopped thread t create a process with the PID tid, and returns its ID on this
// host. If exitSignal is 0, it creates a thread instead.
func (g *Guest) clone(t *tracer.Thread, exitSignal uint64, tid id.HomePID) (int, error) {
	at, b := scratchAt(t.Proc, 0)
	var flags uint64
	if exitSignal == 0 {
		flags = abi.CloneVM | abi.CloneFS | abi.CloneFiles | abi.CloneSighand | abi.CloneThread | abi.CloneSysvsem
	}
	for i, v := range []uint64{flags, 0, 0, 0, exitSignal, 0, 0, 0, at + 128, 1, 0} {
		putU64(b[8*i:], v)
	}
	putU32(b[128:], uint32(tid))
	if tid == 1 { // set_tid has a number for each of two namespaces
		putU64(b[72:], 2)
		putU32(b[132:], initInDen)
	}
	out, err := t.Batch([]stub.Call{tracer.NewCall(abi.SysClone3, at, 88)})
	if err != nil {
		return 0, err
	}
	if out[0] != int64(InDen(tid)) {
		return 0, fmt.Errorf("clone3 with PID %d: %w; the PID must be below this node's kernel.pid_max", tid, kern.Errno(-out[0]))
	}
	g.tids[tid] = t.Proc.NewTask
	return t.Proc.NewTask, nil
}

// empty turns the keeper's child into a process with nothing but the region and home's vDSO, and
// creates its threads.
func (g *Guest) empty(pid int, code *stub.Code) error {
	p, err := tracer.OpenGuest(pid, code)
	if err != nil {
		return err
	}
	g.P = p
	p.Options = g.Keeper.Options
	p.SetSyscall(keeper.SyscallAt(code))
	l, err := p.Adopt(pid)
	if err != nil {
		return err
	}
	if err := p.Plant(l, g.Plan.Base, 0); err != nil {
		return err
	}
	p.Region.Header().State = stub.StateGuest
	if err := unmapAll(l, nil, tracer.NewCall(abi.SysCloseRange, 0, uint64(^uint32(0)), 0)); err != nil {
		return err
	}
	if err := g.mapVDSO(l); err != nil {
		return err
	}
	for _, tid := range g.Plan.TIDs {
		if tid != g.Plan.leader() {
			if err := g.addThread(tid); err != nil {
				return err
			}
		}
	}
	return nil
}

const topOfMemory = 0x7ffffffff000

// unmapAll unmaps all but the region and keep from the process of the stopped thread l, and makes further calls.
func unmapAll(l *tracer.Thread, keep []mem.Range, more ...stub.Call) error {
	var calls []stub.Call
	for _, r := range mem.Subtract([]mem.Range{{End: topOfMemory}}, mem.Normalize(append(slices.Clone(keep), l.Proc.Region.Range()))) {
		calls = append(calls, tracer.NewCall(abi.SysMunmap, uint64(r.Start), r.Len()))
	}
	_, err := l.MustBatch("calls that empty a new process", append(calls, more...))
	l.Proc.SetSyscall(0)
	return err
}

// limit sets the guest's limits of memory and signals to the values at home, capped by its hard
// limits on this node.
func (g *Guest) limit(l *tracer.Thread) error {
	have, err := procfs.Default.Limits(g.P.PID)
	if err != nil {
		return err
	}
	at, b := scratchAt(g.P, 0)
	var calls []stub.Call
	for i, what := range []int{kern.LimitData, kern.LimitStack, kern.LimitMemlock, kern.LimitAS, kern.LimitSigpending} {
		soft, hard := LimitAway(what, g.Plan.Limits[what][0], g.Plan.Limits[what][1], g.P.Region)
		hard = min(hard, have[what].Hard)
		putU64(b[16*i:], min(soft, hard))
		putU64(b[16*i+8:], hard)
		calls = append(calls, tracer.NewCall(abi.SysPrlimit, 0, uint64(what), at+uint64(16*i), 0))
	}
	_, err = l.MustBatch("resource limits", calls)
	return err
}

// LimitAway converts resource limit what of a process into that of its guest, whose region is r.
func LimitAway(what int, soft, hard uint64, r *region.Region) (uint64, uint64) {
	switch what {
	case kern.LimitAS:
		return Beside(soft, r), Beside(hard, r)
	case kern.LimitSigpending: // the agent lifts the soft limit for signals that home has accepted
		return soft, ^uint64(0)
	}
	return soft, hard
}

// Beside returns an address-space limit plus the size of the region. RLIM_INFINITY stays as it is.
func Beside(limit uint64, r *region.Region) uint64 {
	if n := uint64(len(r.B)); limit+n > limit {
		return limit + n
	}
	return ^uint64(0)
}

func (g *Guest) addThread(tid id.HomePID) error {
	n, err := g.clone(g.P.Leader(), 0, tid)
	if err != nil {
		return err
	}
	_, err = g.P.Adopt(n)
	return err
}

// Layout gives the guest exactly the areas in the list as, and discards the pages in the ranges
// zap.
func (g *Guest) Layout(as []image.Area, zap []mem.Range) error {
	if err := image.CheckAreas(as); err != nil {
		return err
	}
	for _, a := range as {
		if a.Overlaps(g.P.Region.Range()) {
			return fmt.Errorf("area %v overlaps the region at %v", a.Range, g.P.Region.Base)
		}
	}
	calls, err := g.layoutCalls(as)
	if err != nil {
		return err
	}
	calls = append(calls, zapCalls(zap)...)
	out, err := g.P.Leader().Batch(calls)
	if err != nil {
		return err
	}
	for i, ret := range out {
		if abi.IsErr(ret) {
			return fmt.Errorf("lay out the guest's memory at %#x, %d bytes: %w", calls[i].Args[0], calls[i].Args[1], kern.Errno(-ret))
		}
	}
	was := g.areas
	g.areas = as
	g.forget(was, zap)
	protected := map[mem.Range]uint8{}
	for _, a := range as {
		if prot, ok := g.protected[a.Range]; ok && prot == a.Prot {
			if c := image.Find(was, a.Start); c != nil && c.Range == a.Range && c.Prot == a.Prot && (&piece{a, c}).stays() {
				protected[a.Range] = prot // the calls above have not changed this protection
			}
		}
	}
	g.protected = protected
	return nil
}

// Areas returns the areas of the last Layout.
func (g *Guest) Areas() []image.Area { return g.areas }

// forget removes the pages from g.lost that the source sends again: those in zap, and those whose
// memory has been replaced.
func (g *Guest) forget(was []image.Area, zap []mem.Range) {
	for at := range g.lost {
		r := mem.Range{Start: at, End: at + mem.PageSize}
		have, want := image.Find(was, at), image.Find(g.areas, at)
		if have == nil || want == nil || !want.Stays(*have, r) || slices.ContainsFunc(zap, func(z mem.Range) bool { return z.Contains(at) }) {
			delete(g.lost, at)
		}
	}
}

// Settle is called after each precopy round, while the process still runs at home. It protects
// read-only areas and patches the clocks, so that Final has to handle only later changes.
func (g *Guest) Settle() error {
	if err := g.close(g.P.Leader(), false); err != nil {
		return err
	}
	return g.setClocks()
}

// close sets the protection of read-only areas. /proc/PID/mem can still write to private read-only
// areas, but not to shared areas. So shared areas are protected only if last is true.
func (g *Guest) close(l *tracer.Thread, last bool) error {
	var calls []stub.Call
	for _, a := range g.areas {
		if _, ok := g.protected[a.Range]; !ok && !a.Writable() && (last || !a.Shared) {
			calls = append(calls, tracer.NewCall(abi.SysMprotect, uint64(a.Start), a.Len(), uint64(a.Prot)))
			g.protected[a.Range] = a.Prot
		}
	}
	_, err := l.MustBatch("mprotect of read-only areas", calls)
	return err
}

func (g *Guest) setClocks() error {
	if g.patched {
		return nil
	}
	g.patched = true
	return PatchClocks(g.P, g.Plan.VDSO.Data, g.Plan.Clocks.Real)
}

// Pages writes a frame of memory into the guest. The process may have replaced a file mapping after
// the source read its areas. The guest then still maps the file, and pages past the end of the file
// cannot be written. The source sends such pages again. Final fails if a page is still missing.
func (g *Guest) Pages(frame []byte) error {
	lost, err := pages.Write(g.P.PID, g.P.Mem, frame)
	if err != nil {
		return err
	}
	if len(g.lost) > 0 {
		rs, _, err := pages.Parse(frame)
		if err != nil {
			return err
		}
		for at := range g.lost {
			if slices.ContainsFunc(rs, func(r mem.Range) bool { return r.Contains(at) }) {
				delete(g.lost, at)
			}
		}
	}
	for _, at := range lost {
		g.lost[at] = true
	}
	const most = 1 << 16 // more pages than a process maps while the source reads its areas
	if len(g.lost) > most {
		return g.whole()
	}
	return nil
}

// whole returns an error if pages that were received are missing in the guest.
func (g *Guest) whole() error {
	if len(g.lost) == 0 {
		return nil
	}
	first := slices.Min(slices.Collect(maps.Keys(g.lost)))
	where := "no area"
	if a := image.Find(g.areas, first); a != nil {
		where = fmt.Sprintf("%v of %s", a.Range, cmp.Or(a.Name, "anonymous memory"))
	}
	return fmt.Errorf("%d pages, from %#x on (%s), could not be written into the guest of %v", len(g.lost), uint64(first), where, g.Plan.Process)
}

// Final completes the guests from the image of the family. The caller must then call Ready and Run.
func (n *Den) Final(f *image.Family) error {
	if len(f.Members) != len(n.Guests) {
		return fmt.Errorf("the image of %v has %d processes, %d were prepared", f.Process, len(f.Members), len(n.Guests))
	}
	// Lay out all guests first, because final closes a guest's descriptors of the stand-ins.
	for i, g := range n.Guests {
		if g.Plan.leader() != f.Members[i].PID {
			return fmt.Errorf("process %d in the image of %v has PID %d, but %v was prepared", i, f.Process, f.Members[i].PID, g.Plan.Process)
		}
		if err := g.whole(); err != nil {
			return err
		}
		if err := g.Layout(f.Members[i].Areas, nil); err != nil {
			return err
		}
	}
	for i, g := range n.Guests {
		if err := g.final(&f.Members[i]); err != nil {
			return err
		}
	}
	n.closeObjects()
	return Sandbox{f.Filters, f.Nested}.put(n.Keeper.Region)
}

func (g *Guest) final(m *image.Process) error {
	if err := g.sameThreads(m); err != nil {
		return err
	}
	l := g.P.Leader()
	if err := unite(g.P, l, g.areas, nil); err != nil {
		return err
	}
	if err := g.close(l, true); err != nil {
		return err
	}
	if err := g.watchAnchors(l); err != nil {
		return err
	}
	if err := g.leaveObjects(l); err != nil {
		return err
	}
	if err := g.catch(g.Plan.Lacking, m); err != nil {
		return err
	}
	if err := restoreProcess(l, m, asGuest); err != nil {
		return err
	}
	if m.Limits != ([16][2]uint64{}) { // the process may have changed its limits during precopy
		g.Plan.Limits = m.Limits
	}
	if err := g.setClocks(); err != nil {
		return err
	}
	for i := range m.Threads {
		if err := restoreThread(g.P.Thread(g.tids[m.Threads[i].TID]), &m.Threads[i], asGuest, g.Plan.dropRights()...); err != nil {
			return err
		}
	}
	// Queue the signals before the seccomp filter is installed, which would intercept these calls.
	for _, t := range g.P.Held() {
		for _, si := range t.Stash {
			if err := t.QueueSignal(si, false); err != nil {
				return err
			}
		}
		t.Stash = nil
	}
	for _, si := range m.Pending {
		if err := l.QueueSignal(si, true); err != nil {
			return err
		}
	}
	if err := guard(l, g.areas, m.Guards); err != nil {
		return err
	}
	// Set the limits last: while the guest is being built, it needs more memory than the process,
	// and queues signals to itself.
	if err := g.limit(l); err != nil {
		return err
	}
	return g.install(l)
}

// sameThreads creates and ends threads until the guest has the threads of the image.
func (g *Guest) sameThreads(m *image.Process) error {
	want := map[id.HomePID]bool{}
	for i := range m.Threads {
		tid := m.Threads[i].TID
		want[tid] = true
		if g.tids[tid] == 0 {
			if err := g.addThread(tid); err != nil {
				return err
			}
		}
	}
	for tid, host := range g.tids {
		if want[tid] {
			continue
		}
		t := g.P.Thread(host)
		t.Regs.SetCall(abi.SysExit, 0)
		t.Regs.RIP = uint64(g.P.Region.At(g.P.Code.At.Single))
		if err := t.Release(); err != nil {
			return err
		}
		delete(g.tids, tid)
	}
	return nil
}

// Kept reports whether the shadow keeps the content of area a while the process is away. It does so
// for file mappings that the process cannot write. a comes from the image with which the process
// left home.
func Kept(a image.Area) bool { return a.File && !a.Writable() && a.Prot != abi.ProtNone }

// install installs the seccomp filter in all threads. The keeper gets a copy of the listener, and
// the guest keeps none.
func (g *Guest) install(l *tracer.Thread) error {
	at, b := scratchAt(g.P, 4096)
	putU64(b, uint64(len(g.Plan.Filter)/8))
	putU64(b[8:], at+16)
	copy(b[16:], g.Plan.Filter)
	if _, err := l.MustCall("no_new_privs", abi.SysPrctl, abi.PrSetNoNewPrivs, 1, 0, 0, 0); err != nil {
		return err
	}
	fd, err := l.MustCall("seccomp", abi.SysSeccomp, abi.SeccompSetFilter,
		abi.SeccompTSync|abi.SeccompNewListener|abi.SeccompTSyncESRCH|abi.SeccompWaitKill, at)
	if err != nil {
		return err
	}
	if g.Listener, err = kern.PidfdGetfd(g.P.Pidfd, int(fd), "seccomp listener"); err != nil {
		return err
	}
	_ = kern.NotifSyncWakeUp(g.Listener) // only an optimization: if it fails, calls are slower
	if g.KeeperFD, err = takeFD(g.Keeper.Leader(), InDen(g.Plan.leader()), int(fd)); err != nil {
		return err
	}
	if err := kern.SetOptions(l.TID, g.P.Options|kern.OptSuspendFilter); err != nil {
		return err
	}
	if _, err := l.MustCall("close", abi.SysClose, fd); err != nil {
		return err
	}
	return kern.SetOptions(l.TID, g.P.Options)
}

// Ready lets the keeper run its loop, which kills the guests when the lease expires.
func (n *Den) Ready(lease time.Duration, epoch id.Epoch, host id.Node) error {
	k := n.Keeper.Leader()
	r := n.Keeper.Region
	h := r.Header()
	first := n.Guests[0].Plan.Process
	h.Epoch, h.PID, h.Start = uint64(epoch), uint32(first.PID), first.Start
	putName(&h.Home, string(first.Home))
	putName(&h.Peer, string(host))
	end := uint64(kern.Now(kern.ClockBoottime) + int64(lease))
	var together uint32
	if len(n.Guests) > 1 {
		together = 1
	}
	for i, g := range n.Guests {
		*r.Member(i) = stub.Member{
			PID: uint32(InDen(g.Plan.leader())), Deadline: end, Start: g.Plan.Process.Start, Epoch: uint64(epoch), Base: uint64(g.Plan.Base),
			Listener: uint32(g.KeeperFD), Together: together, Touches: g.touches,
		}
	}
	*r.Keeper() = stub.Keeper{
		Deadline: end, Set: abi.SigBit(abi.SIGCHLD), Timeout: [2]uint64{0, 100e6}, Count: uint32(len(n.Guests)), LastPID: uint32(n.LastPID),
	}
	k.Regs.RIP, k.Regs.R15, k.Regs.OrigRAX = uint64(r.At(n.Keeper.Code.At.Keeper)), uint64(r.Addr(stub.KeeperOff)), abi.NoCall
	k.Mask = abi.SigBit(abi.SIGCHLD)
	if err := kern.SetOptions(k.TID, kern.OptExitKill); err != nil {
		return err
	}
	// The keeper runs from here on, so that it enforces the lease while this agent waits for
	// Commit. Until Run, it still dies with this agent (PTRACE_O_EXITKILL).
	if err := k.PutBack(); err != nil {
		return err
	}
	return kern.Cont(k.TID, 0)
}

// Run lets the guests run. From then on they and the keeper survive this agent. A guest that was
// killed does not hold up the others: the keeper reports its end.
func (n *Den) Run() error {
	if n.proc == nil {
		return errors.New("the guests were discarded")
	}
	k := n.Keeper.Leader()
	if err := kern.Interrupt(k.TID); err != nil {
		return err
	}
	late := time.AfterFunc(tracer.StopTime, func() { _ = n.proc.Kill() }) // the process then continues at home
	if _, _, err := kern.Wait(k.TID, 0); !late.Stop() || err != nil {
		return errors.Join(errors.New("the keeper does not stop"), err)
	}
	fatal := func(err error) bool { // a single process can still continue at home
		return err != nil && (len(n.Guests) == 1 || !errors.Is(err, tracer.ErrGone) && !kern.IsGone(err))
	}
	var all []*tracer.Thread
	for _, g := range n.Guests {
		all = append(all, g.P.Held()...)
	}
	for _, t := range all {
		if err := t.PutBack(); fatal(err) {
			return err
		}
	}
	if err := kern.SetOptions(k.TID, 0); err != nil {
		return err
	}
	for _, t := range all {
		if err := kern.SetOptions(t.TID, 0); fatal(err) {
			return err
		}
	}
	if err := k.Abandon(); err != nil {
		return err
	}
	for _, t := range all {
		if err := t.Go(); fatal(err) {
			return err
		}
	}
	return nil
}

// KeeperPID returns the keeper's PID on this host.
func (n *Den) KeeperPID() int { return n.proc.Pid }

// Reap waits until the keeper, a child of this agent, has ended.
func (n *Den) Reap() { _, _ = n.proc.Wait() }

// Region returns the keeper's region.
func (n *Den) Region() *region.Region { return n.Keeper.Region }

// Discard kills the keeper and the guests, and removes their cgroups.
func (n *Den) Discard() {
	if n.proc == nil {
		return
	}
	_ = n.proc.Kill()
	for _, g := range n.Guests {
		// The keeper, PID 1, ends after its children, and a traced child ends only when its tracer
		// has waited for it.
		if g.P != nil {
			g.P.AwaitEnd()
		}
	}
	if n.Keeper != nil {
		n.Keeper.AwaitEnd()
	}
	_, _ = n.proc.Wait()
	for _, g := range n.Guests {
		if g.P != nil {
			g.P.Close()
		}
		if g.Listener != nil {
			g.Listener.Close()
		}
	}
	if n.Keeper != nil {
		n.Keeper.Close()
	}
	n.closeObjects()
	RemoveCgroups(n.Cgroups)
	n.proc = nil
}

func putName(field *[64]byte, s string) {
	*field = [64]byte{}
	copy(field[:63], s)
}

// HostTIDs returns the TIDs of a running guest on this host, by their TIDs at home. It reads /proc.
func HostTIDs(pid int) (map[id.HomePID]int, error) {
	tids, err := procfs.Default.Tasks(pid)
	if err != nil {
		return nil, fmt.Errorf("%w (%v)", tracer.ErrGone, err)
	}
	out := map[id.HomePID]int{}
	for _, tid := range tids {
		if st, err := procfs.Default.TaskStatus(pid, tid); err == nil {
			out[id.HomePID(st.InnerPID())] = tid
		}
	}
	return out, nil
}

// SortedTIDs returns the keys of m with the leader first, and the others in ascending order.
func SortedTIDs(m map[id.HomePID]int, leader id.HomePID) []id.HomePID {
	out := make([]id.HomePID, 0, len(m))
	for t := range m {
		out = append(out, t)
	}
	sort.Slice(out, func(i, j int) bool {
		if l := out[i] == leader; l != (out[j] == leader) {
			return l
		}
		return out[i] < out[j]
	})
	return out
}
