package eligible

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/procfs"
	"mosix/internal/stub"
)

// Asker is the user who wants the move.
type Asker struct {
	UID, GID uint32
	Caps     uint64 // permitted capabilities, bit n for capability n
	Root     bool   // the asker may trace every process of this machine
	// AllowPrivileged is root's explicit permission (--allow-privileged) to move a process with
	// privileges to another machine. It has no effect without Root.
	AllowPrivileged bool
}

// OwnerOf returns an asker with only the rights of the process's own user, for moves that the
// balancer starts.
func OwnerOf(f Facts) Asker { return Asker{UID: f.User(), GID: f.Status.GID.Real} }

// refusals collects refusals. Equal refusals are listed once, with the first evidence and a count
// of the further cases.
type refusals struct {
	list image.Refusals
	more []int
}

func (r *refusals) add(what, why, evidence string, args ...any) {
	if len(args) > 0 {
		evidence = fmt.Sprintf(evidence, args...)
	}
	for i := range r.list {
		if r.list[i].What == what && r.list[i].Why == why {
			if r.list[i].Evidence != evidence {
				r.more[i]++
			}
			return
		}
	}
	r.list = append(r.list, image.Refusal{What: what, Why: why, Evidence: evidence})
	r.more = append(r.more, 0)
}

func (r *refusals) done() image.Refusals {
	for i, n := range r.more {
		if n > 0 {
			r.list[i].Evidence += fmt.Sprintf(", and %d more", n)
		}
	}
	if r.list == nil {
		return image.Refusals{}
	}
	return r.list
}

// Judge returns all reasons why asker cannot move the process of f. If t is not nil, Judge also
// checks that target. An empty result means that the process can move.
//
// An asker who may not trace the process gets only reasons from world-readable files in /proc. It
// learns nothing about mappings and descriptors.
func Judge(f Facts, asker Asker, t *Target) image.Refusals {
	r := &refusals{}
	s := &f.Status
	if f.Stat.Flags&procfs.FlagKthread != 0 || s.Kthread {
		r.add(KernelThread, "It is a thread of the kernel, not a program; there is nothing to move.",
			"flags %#x in /proc/%d/stat", f.Stat.Flags, f.PID)
		return r.done()
	}
	if !judgeAlive(r, &f) {
		return r.done()
	}
	if f.IsAgent {
		r.add(Agent, "It is the agent itself, which must run on its own node.", "PID %d", f.PID)
	}
	traceable := judgeTraceable(r, &f, asker)
	judgeRights(r, &f, asker)
	judgeThreads(r, &f)
	if f.PID == 1 {
		r.add(Init, "It is process 1 of this machine, and must stay here; move its children instead.", "PID 1")
	}
	if s.ThreadFeatures != "" && slices.Contains(strings.Fields(s.ThreadFeatures), "shstk") {
		r.add(ShadowStack, "It uses a shadow stack of the processor, which cannot be set up on another node; start it with GLIBC_TUNABLES=glibc.cpu.hwcaps=-SHSTK.",
			"x86_Thread_features: %s in /proc/%d/status", s.ThreadFeatures, f.PID)
	}
	if t != nil {
		judgePIDs(r, &f, t)
	}
	if !traceable {
		return r.done()
	}
	judgeSecrets(r, &f)
	judgePlace(r, &f)
	judgeBounds(r, &f, t)
	judgeRings(r, &f)
	judgeFDs(r, &f)
	judgeTimers(r, &f)
	judgeMemory(r, &f)
	if len(f.Anchors(t)) == 0 {
		judgeShared(r, &f)
	}
	judgeSize(r, &f, t)
	if t != nil {
		judgeTarget(r, &f, t)
	}
	judgeUnread(r, &f)
	return r.done()
}

func judgeUnread(r *refusals, f *Facts) {
	if len(f.Unread) > 0 {
		r.add(Unreadable, "The agent could not read all that must be known about it; an agent that runs as root can.",
			"%s", strings.Join(f.Unread, "; "))
	}
}

func judgeAlive(r *refusals, f *Facts) bool {
	const flagExiting = 0x4
	dead := strings.IndexByte("ZXx", f.Stat.State) >= 0
	switch {
	case dead && f.Stat.Threads > 1:
		r.add(LeaderEnded, "Its first thread has ended while others run on; it must stay where it is until it ends.",
			"State: %c with %d threads in /proc/%d/stat", f.Stat.State, f.Stat.Threads, f.PID)
		return false
	case dead:
		r.add(Ended, "It has ended and waits for its parent to notice; there is nothing left to move.",
			"State: %c in /proc/%d/stat", f.Stat.State, f.PID)
		return false
	case f.Stat.Flags&flagExiting != 0, f.Status.CoreDumping:
		r.add(Ended, "It is about to end.", "flags %#x in /proc/%d/stat", f.Stat.Flags, f.PID)
		return false
	}
	return true
}

// judgeTraceable applies the kernel's rule for ptrace, without Yama. The asker's ids must equal the
// real, effective and saved ids of every thread. No thread may have a capability that the asker
// lacks.
func judgeTraceable(r *refusals, f *Facts, a Asker) bool {
	if a.Root || f.Rootless && a.UID == f.Maker {
		return true
	}
	if f.InDen {
		r.add(NotTraceable, "It is a guest from another node, or the keeper of one: ask on its home node.", "/proc/%d/ns/user belongs to the agent", f.PID)
		return false
	}
	for _, th := range f.threads() {
		at, u, g := f.statusFile(th.TID), th.UID, th.GID
		switch {
		case u.Real != a.UID || u.Effective != a.UID || u.Saved != a.UID:
			r.add(NotTraceable, "It is not yours: only its user, or root, can move it.", "Uid: %s in %s, and you are %d", u, at, a.UID)
			return false
		case g.Real != a.GID || g.Effective != a.GID || g.Saved != a.GID:
			r.add(NotTraceable, "It runs with another group than yours: ask from a shell with its group (newgrp), or as root.", "Gid: %s in %s, and you are %d", g, at, a.GID)
			return false
		case th.Caps.Permitted&^a.Caps != 0:
			r.add(NotTraceable, "It has capabilities that you do not have: only root can move it.", "CapPrm: %016x in %s", th.Caps.Permitted, at)
			return false
		}
	}
	if f.OwnerKnown && f.Owner != f.Status.UID.Effective {
		return false // the process is not dumpable; judgeRights adds the refusal
	}
	return true
}

// statusFile returns the name of the file in /proc that describes thread tid.
func (f *Facts) statusFile(tid int) string {
	if tid == f.PID {
		return fmt.Sprintf("/proc/%d/status", f.PID)
	}
	return fmt.Sprintf("/proc/%d/task/%d/status", f.PID, tid)
}

// threads returns at least the first thread, even if the list of threads could not be read.
func (f *Facts) threads() []Thread {
	if len(f.Threads) > 0 {
		return f.Threads
	}
	s := &f.Status
	return []Thread{{TID: f.PID, InnerTID: s.InnerPID(), Comm: f.Stat.Comm, Flags: f.Stat.Flags, Policy: f.Stat.Policy,
		Seccomp: s.Seccomp, Filters: s.Filters, TracerPID: s.TracerPID, UID: s.UID, GID: s.GID, Caps: s.Caps, Blocked: s.SigBlk}}
}

// allUIDs returns the user IDs of all threads.
func (f *Facts) allUIDs() (all []uint32) {
	for _, th := range f.threads() {
		ids := th.UID.All()
		all = append(all, ids[:]...)
	}
	return all
}

// judgeRights refuses processes that have more rights than their user, or that their user may not
// trace.
func judgeRights(r *refusals, f *Facts, a Asker) {
	const setIDWhy = "It was started from a set-id program and holds rights that its user does not have; no other machine may have those."
	for _, th := range f.threads() {
		if u := th.UID; u.Real != u.Effective || u.Real != u.Saved {
			r.add(SetID, setIDWhy, "Uid: %s in /proc/%d/status", u, f.PID)
		}
		if g := th.GID; g.Real != g.Effective || g.Real != g.Saved {
			r.add(SetID, setIDWhy, "Gid: %s in /proc/%d/status", g, f.PID)
		}
	}
	if f.OwnerKnown && f.Owner != f.Status.UID.Effective {
		r.add(Undumpable, "It forbids its user to look into its memory (it handles secrets, was set-id, or its file cannot be read), so its memory goes nowhere.",
			"/proc/%d/maps belongs to uid %d, the process to %d", f.PID, f.Owner, f.Status.UID.Effective)
	}
	if a.Root && a.AllowPrivileged || f.Rootless && !slices.Contains(f.allUIDs(), 0) {
		return
	}
	for _, th := range f.threads() {
		why := "It has root's rights or capabilities, and the host would get them too: only root can move it, with --allow-privileged."
		if ids := th.UID.All(); slices.Contains(ids[:], 0) {
			r.add(Privileged, why, "Uid: %s in /proc/%d/status", th.UID, f.PID)
		} else if c := th.Caps; c.Permitted|c.Effective|c.Ambient != 0 {
			r.add(Privileged, why, "CapPrm: %016x, CapEff: %016x in /proc/%d/status", c.Permitted, c.Effective, f.PID)
		}
	}
}

// Standing returns the reasons why a process that is away must come home: its rights, or its
// scheduling policy, have changed.
func Standing(f Facts, asker Asker) image.Refusals {
	r := &refusals{}
	judgeRights(r, &f, asker)
	judgePolicies(r, &f)
	return r.done()
}

func judgeThreads(r *refusals, f *Facts) {
	for _, th := range f.threads() {
		switch {
		case th.Flags&procfs.FlagIOWorker != 0 || strings.HasPrefix(th.Comm, "iou-") && th.Flags&procfs.FlagUserWorker != 0:
			r.add(IOUring, BusyRingWhy, "thread %d (%s) is a worker of io_uring", th.TID, th.Comm)
			continue
		case th.Flags&procfs.FlagUserWorker != 0:
			r.add(KernelWorker, "The kernel works inside it on behalf of a device; it must stay where the device is.", "thread %d (%s)", th.TID, th.Comm)
			continue
		}
		judgeFilters(r, f, &th)
		if th.TracerPID != 0 {
			r.add(Traced, "A debugger or tracer has hold of it; detach that first.", "TracerPid: %d in %s", th.TracerPID, f.statusFile(th.TID))
		}
	}
	judgePolicies(r, f)
}

// judgePolicies refuses scheduling policies that a host does not give to guests.
func judgePolicies(r *refusals, f *Facts) {
	for _, th := range f.threads() {
		switch th.Policy {
		case procfs.SchedFIFO, procfs.SchedRR, procfs.SchedDeadline:
			r.add(Realtime, "It has a real-time scheduling policy, which a host does not give to guests; chrt -o -p 0 PID gives it the normal one.",
				"policy %s in /proc/%d/task/%d/stat", map[uint32]string{1: "SCHED_FIFO", 2: "SCHED_RR", 6: "SCHED_DEADLINE"}[th.Policy], f.PID, th.TID)
		}
	}
}

func judgePIDs(r *refusals, f *Facts, t *Target) {
	highest := f.Status.InnerPID()
	for _, th := range f.Threads {
		highest = max(highest, th.InnerTID)
	}
	if t.PIDMax > 0 && highest >= t.PIDMax {
		r.add(PIDMax, fmt.Sprintf("Its PID, or the TID of one of its threads, is too high for %s: raise kernel.pid_max there to that of this node.", t.name()),
			"ID %d, and pid_max is %d", highest, t.PIDMax)
	}
}

func (t *Target) name() string { return cmp.Or(t.Name, "the other node") }

func judgePlace(r *refusals, f *Facts) {
	if f.Status.Nested() && len(f.Family) > 1 {
		r.add(PIDNamespace, "It runs in a PID namespace (a container), and shares memory with other processes; there each process must move alone.",
			"NSpid in /proc/%d/status ends with %d", f.PID, f.Status.InnerPID())
	}
	for kind, ns := range map[string][2]uint64{"pid": {f.NS.PID, f.NS.PIDChildren}, "time": {f.NS.Time, f.NS.TimeChildren}} {
		if ns[1] != 0 && ns[0] != 0 && ns[1] != ns[0] {
			what := PIDNamespace
			if kind == "time" {
				what = TimeNamespace
			}
			r.add(what, "Its children start in another "+kind+" namespace than its own, which is impossible for a guest; move the children themselves.",
				"/proc/%d/ns/%s_for_children is %s:[%d], its own %s:[%d]", f.PID, kind, kind, ns[1], kind, ns[0])
		}
	}
	if f.NS.User != f.OwnNS.User {
		why := "It runs in a user namespace that does not map its own uid or gid; add them to the namespace's uid_map and gid_map."
		missing := func(kind string, ids [4]uint32, mapped []procfs.IDRange) {
			if i := slices.IndexFunc(ids[:], func(id uint32) bool { return !procfs.Mapped(mapped, id) }); i >= 0 {
				r.add(UserNamespace, why, "%s %d is not in /proc/%d/%s_map", kind, ids[i], f.PID, kind)
			}
		}
		missing("uid", f.Status.UID.All(), f.UIDMap)
		missing("gid", f.Status.GID.All(), f.GIDMap)
	}
	if f.Auxv.Class32 {
		r.add(Bits32, "It is a program of 32 bits; only programs of 64 bits move.", "program headers of 32 bytes in /proc/%d/auxv", f.PID)
	}
	const memoryBits = procfs.PersonalityReadImpliesExec | procfs.PersonalityLimit32Bit | procfs.PersonalityLimit3GB | procfs.PersonalityMmapPageZero
	if f.Personality&memoryBits != 0 {
		r.add(Personality, "It was started with an unusual memory layout (setarch); start it without setarch.",
			"%08x in /proc/%d/personality", f.Personality, f.PID)
	}
	if len(f.SameSpace) > 0 {
		r.add(SharedSpace, "Another process shares its whole address space (vfork before exec, or clone with CLONE_VM); try again later.",
			"process %s", numbersText(f.SameSpace))
	}
}

func numbersText(ns []int) string {
	var b strings.Builder
	for i, n := range ns {
		if i == 3 && len(ns) > 4 {
			return fmt.Sprintf("%s and %d more", b.String(), len(ns)-i)
		}
		if i > 0 {
			b.WriteString(", ")
		}
		fmt.Fprint(&b, n)
	}
	return b.String()
}

// judgeFDs refuses descriptors through which the kernel uses the process's memory or threads,
// because memory and threads would be on the host.
func judgeFDs(r *refusals, f *Facts) {
	for _, fd := range f.FDs {
		kind, ok := strings.CutPrefix(fd.Link, "anon_inode:")
		if !ok {
			continue
		}
		kind = strings.Trim(kind, "[]")
		ev := fmt.Sprintf("fd %d is %s", fd.N, fd.Link)
		switch {
		case strings.HasPrefix(kind, "bpf"):
			r.add(BPF, "It holds BPF objects of this machine's kernel and must stay here.", "%s", ev)
		case kind == "perf_event":
			r.add(Perf, "It counts events of this machine's processor and must stay here until it stops counting.", "%s", ev)
		case strings.HasPrefix(kind, "kvm"):
			r.add(KVM, "It runs a virtual machine on this machine's processor; move the virtual machine with its own means.", "%s", ev)
		case strings.HasPrefix(kind, "vfio"), kind == "iommufd":
			r.add(VFIO, "It drives a device of this machine and must stay here.", "%s", ev)
		case kind == "userfaultfd":
			r.add(Userfaultfd, "It handles page faults itself (userfaultfd), which does not work for memory on another node.", "%s", ev)
		}
	}
}

// judgeTimers refuses POSIX timers on CPU-time clocks, because they would count only CPU time used
// at home.
func judgeTimers(r *refusals, f *Facts) {
	const processCPU, threadCPU = 2, 3
	for _, t := range f.Timers {
		if t.Clock < 0 || t.Clock == processCPU || t.Clock == threadCPU {
			r.add(CPUTimer, "It has a POSIX timer on a CPU-time clock, which would not count what it computes elsewhere; delete the timer first.",
				"timer %d on clock %d in /proc/%d/timers", t.ID, t.Clock, f.PID)
			return
		}
	}
}

func judgeTarget(r *refusals, f *Facts, t *Target) {
	if local, _ := LocalVDSO(); f.HasVDSO && f.VDSOBuildID != local {
		r.add(VDSO, "It has changed its vDSO, and would get an unchanged one on another node.", "vDSO build id %s, of this kernel's %s", cmp.Or(f.VDSOBuildID, "unknown"), local)
	}
	judgeProcessor(r, f, t)
}

// JudgeProcessor returns the reasons why the process of f cannot run on the processor of t.
func JudgeProcessor(f *Facts, t *Target) image.Refusals {
	r := &refusals{}
	judgeProcessor(r, f, t)
	return r.done()
}

func judgeProcessor(r *refusals, f *Facts, t *Target) {
	bar := t.HomeReach.Bars(f.CPU, t.CPU, f.Portable)
	if bar == OtherKind {
		r.add(CPUFeature, fmt.Sprintf("The processor of %s is of another kind, and this node has same_processor = true.", t.name()), "%s", t.CPU.Model)
		return
	}
	missing, wider := f.closed(t.CPU)
	if bar != "" && len(missing)+len(wider) == 0 {
		r.add(CPUFeature, fmt.Sprintf("Results could differ on %s: %s. To allow that, %s.", t.name(), WhyBarred(bar), Remedy), "%s", t.CPU.Model)
		return
	}
	mend := ""
	if !f.Portable && PortableMoves(f.CPU, t.CPU) {
		mend = ", or start the program with mosixctl run --portable"
	}
	if len(missing) > 0 {
		r.add(CPUFeature, fmt.Sprintf("The processor of %s lacks features that the program may have found here and uses; choose a node that has them%s.", t.name(), mend),
			"missing: %s", strings.Join(missing, ", "))
	}
	if len(wider) > 0 {
		r.add(CPUFeature, fmt.Sprintf("The processor of %s has more registers than this one, and the program has no room to save them in; choose a node with the same%s.", t.name(), mend),
			"also has: %s", strings.Join(wider, ", "))
	}
	const ofRuntime = 1<<31 | 1<<32 // only the C library blocks the signals 32 and 33, and only for a moment
	caught := stub.Lacking{Host: f.PassageTo(t.CPU).Host}.Caught()
	for _, th := range f.threads() {
		if th.Blocked&caught != 0 && th.Blocked&ofRuntime != ofRuntime && !abi.BlocksAll(th.Blocked) {
			r.add(CPUFeature, fmt.Sprintf("The processor of %s differs, and the program blocks SIGILL or SIGSEGV, by which it would come home for an instruction; choose a node with the same.", t.name()),
				"SigBlk: %016x in /proc/%d/task/%d/status", th.Blocked, f.PID, th.TID)
			break
		}
	}
}
