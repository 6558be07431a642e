// Package freeze takes the image of a stopped process, and parks the process as its own shadow. Its
// one invariant: until Park has written the record (the image in the region), nothing that the
// package does outlives the agent. Once the record is written, it alone is enough to resume the
// process on this node.
package freeze

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/stub"
	"mosix/internal/tracer"
)

// Areas returns the memory areas of p, except the region, and the address of [vvar]. While the
// process runs, /proc/PID/maps may list an area twice if it has just changed. Areas then reads the
// file again.
func Areas(p *tracer.Process) (as []image.Area, vvar mem.Addr, err error) {
	var ex mem.Range
	if p.Region != nil {
		ex = p.Region.Range()
	}
	for range 20 {
		if as, vvar, err = procfs.Default.Areas(p.PID, "maps", ex); err != nil {
			return nil, 0, fmt.Errorf("%w (%v)", tracer.ErrGone, err)
		}
		if len(as) == 0 {
			return nil, 0, fmt.Errorf("process %d has no memory: %w", p.PID, tracer.ErrGone)
		}
		if image.CheckAreas(as) == nil {
			break
		}
	}
	return as, vvar, nil
}

// FreeBase returns an address for the region: stub.Base if that is free, else the first gap above
// it.
func FreeBase(as []image.Area, slots int) mem.Addr {
	const align = 1 << 20 // the stub's clock code finds the region by rounding RIP down
	size := mem.Addr(stub.RegionSize(slots)+align-1) &^ (align - 1)
	at := stub.Base
	for _, a := range as {
		if a.End <= at {
			continue
		}
		if a.Start >= at+size {
			break
		}
		at = (a.End + align - 1) &^ (align - 1)
	}
	return at
}

// Capture returns the image of the stopped process, without memory contents and the kernel's guard
// pages. tidOf converts a TID on this node into the TID at home. The saved registers make each
// thread restart a system call that our stop has interrupted. restarted returns the number of the
// system call that a thread in restart_syscall continues, or 0 if it is unknown. No register holds
// that number. If known is not nil, its Look must have seen the present areas.
func Capture(p *tracer.Process, tidOf func(int) id.HomePID, restarted func(tid int) uint64, known *Known) (image.Process, error) {
	var m image.Process
	if p.Leader() == nil && !p.Spared[p.PID] {
		return m, fmt.Errorf("the first thread of process %d has ended: it cannot move", p.PID)
	}
	if known == nil {
		known = &Known{}
		if _, err := known.Look(p); err != nil {
			return m, err
		}
	}
	l := known.layout
	m.Areas, m.Guards, m.VDSO = slices.Clone(l.Areas), slices.Clone(l.Guards), l.VVar
	m.PID = tidOf(p.PID)
	if err := describe(p.FS, p.PID, p.IsGuest(), &m); err != nil {
		return m, err
	}
	who := &known.who
	if len(who.auxv) == 0 {
		*who = identityOf(p.PID)
	}
	m.Auxv, m.Exe, m.UID, m.GID = who.auxv, who.exe, who.uid, who.gid
	answers, err := captureProcess(p.Held()[0], &m)
	if err != nil {
		return m, err
	}
	for i, t := range p.Held() {
		if i > 0 {
			if answers, err = t.Batch(threadQueries(p)); err != nil {
				return m, err
			}
		}
		th, err := captureThread(t, answers, restarted)
		if err != nil {
			return m, err
		}
		th.TID, th.Comm = tidOf(t.TID), m.Comm
		if t.TID != p.PID {
			th.Comm, _ = procfs.Default.Comm(t.TID)
		}
		m.Threads = append(m.Threads, th)
	}
	return m, nil
}

// Sleeping returns the system call that each thread in restart_syscall continues, or 0 if it is
// unknown. /proc/PID/task/TID/wchan shows this only while the thread sleeps.
func Sleeping(pid int, tids []int) map[int]uint64 {
	out := map[int]uint64{}
	for _, tid := range tids {
		c, err := procfs.Default.Syscall(pid, tid)
		if err != nil || c.NR != abi.SysRestartSyscall {
			continue
		}
		out[tid] = 0
		at, _ := procfs.Default.Read(pid, "task", strconv.Itoa(tid), "wchan")
		w := string(at)
		// wchan omits the functions of nanosleep, because they count as scheduler code. It shows
		// the system call entry instead.
		if w == "do_syscall_64" || w == "x64_sys_call" {
			w = "nanosleep"
		}
		switch {
		case strings.Contains(w, "futex"):
			out[tid] = abi.SysFutex
		case strings.Contains(w, "poll"):
			out[tid] = abi.SysPoll
		// A small first argument is a clock ID, not the address of a timespec.
		case strings.Contains(w, "nanosleep") && c.Args[0] < 64:
			out[tid] = abi.SysClockNanosleep
		case strings.Contains(w, "nanosleep"):
			out[tid] = abi.SysNanosleep
		}
	}
	return out
}

// describe fills in the fields of m that can be read from /proc. A guest's kernel does not have
// the names of its threads: the shadow keeps them.
func describe(fs procfs.FS, pid int, isGuest bool, m *image.Process) error {
	s, err := fs.Stat(pid)
	if err != nil {
		return fmt.Errorf("%w (%v)", tracer.ErrGone, err)
	}
	m.Layout = image.Layout{StartCode: s.StartCode, EndCode: s.EndCode, StartStack: s.StartStack, StartData: s.StartData, EndData: s.EndData,
		StartBrk: s.StartBrk, ArgStart: s.ArgStart, ArgEnd: s.ArgEnd, EnvStart: s.EnvStart, EnvEnd: s.EnvEnd}
	m.CPUTime = uint64(s.CPU())
	m.Comm = s.Comm
	cmd, _ := fs.Read(pid, "cmdline") // empty if the process has ended
	if isGuest {
		m.Layout, cmd = m.Layout.Revealed(), fs.GuestCmdline(pid)
	}
	m.Command = strings.TrimSpace(strings.ReplaceAll(string(cmd[:min(len(cmd), 4096)]), "\x00", " "))
	if limits, err := fs.Limits(pid); err == nil {
		for i, l := range limits {
			m.Limits[i] = [2]uint64{l.Soft, l.Hard}
		}
	}
	return nil
}

// identity is the part of an image that a guest cannot change.
type identity struct {
	auxv     []byte
	exe      string
	uid, gid uint32
}

func identityOf(pid int) (who identity) {
	who.auxv, _ = procfs.Default.Read(pid, "auxv") // empty if the process has ended
	if len(who.auxv) > 1024 {
		who.auxv = who.auxv[:1024]
	}
	for i := 0; i+16 <= len(who.auxv); i += 16 {
		if binary.LittleEndian.Uint64(who.auxv[i:]) == 0 { // AT_NULL ends the vector
			who.auxv = who.auxv[:i+16]
			break
		}
	}
	who.exe, _ = procfs.Default.Link(pid, "exe") // likewise
	var st syscall.Stat_t
	if syscall.Stat(fmt.Sprintf("/proc/%d", pid), &st) == nil {
		who.uid, who.gid = st.Uid, st.Gid
	}
	if uid, ok := procfs.Default.Maker(pid); ok {
		who.uid = uid
	}
	return who
}

// StartTime returns procfs.Stat.Start of a process. Together with the PID it identifies a process.
func StartTime(pid int) (uint64, error) {
	st, err := procfs.Default.Stat(pid)
	if err != nil {
		return 0, fmt.Errorf("%w (%v)", tracer.ErrGone, err)
	}
	return st.Start, nil
}

// captureProcess fills in the state that only the process itself can query, such as signal actions
// and timers. It injects the system calls into l. To spare a stop, l also makes threadQueries, whose results
// it returns.
func captureProcess(l *tracer.Thread, m *image.Process) ([]int64, error) {
	g := l.Proc.Region
	at := func(off int) uint64 { return uint64(g.Addr(stub.ScratchOff + off)) }
	calls := make([]stub.Call, 0, abi.NSig+8)
	for s := 1; s <= abi.NSig; s++ {
		calls = append(calls, tracer.NewCall(abi.SysRtSigaction, uint64(s), 0, at(s*abi.SigActionSize), 8))
	}
	const getRegistrations = 1 << 9
	calls = append(calls, tracer.NewCall(abi.SysBrk, 0), tracer.NewCall(abi.SysMembarrier, getRegistrations),
		tracer.NewCall(abi.SysPrctl, abi.PrGetTHPDisable))
	const timersOff = 8192
	for i := range m.ITimers {
		calls = append(calls, tracer.NewCall(abi.SysGetitimer, uint64(i+1), at(timersOff+32*i)))
	}
	out, err := l.Batch(append(calls, threadQueries(l.Proc)...))
	if err != nil {
		return nil, err
	}
	for s := 1; s <= abi.NSig; s++ {
		m.Actions[s] = abi.GetSigAction(g.Scratch()[s*abi.SigActionSize:])
	}
	m.Layout.Brk = uint64(out[abi.NSig])
	for i := range m.ITimers {
		for j := range m.ITimers[i] {
			m.ITimers[i][j] = binary.LittleEndian.Uint64(g.Scratch()[timersOff+32*i+8*j:])
		}
	}
	if r := out[abi.NSig+1]; r > 0 {
		m.Expedit = uint32(r)
	} else if r < 0 {
		m.Expedit, err = tryBarriers(l)
	}
	m.NoHuge = out[abi.NSig+2] == 1
	return out[len(calls):], err
}

// tryBarriers finds the registrations of membarrier before Linux 6.3: only a registered barrier succeeds.
func tryBarriers(l *tracer.Thread) (registered uint32, err error) {
	const private, syncCore, rseq = 8, 32, 128 // the command that registers each is twice as large
	calls := []stub.Call{tracer.NewCall(abi.SysMembarrier, private), tracer.NewCall(abi.SysMembarrier, syncCore), tracer.NewCall(abi.SysMembarrier, rseq)}
	out, err := l.Batch(calls)
	for i, ret := range out {
		if ret == 0 {
			registered |= uint32(2 * calls[i].Args[0])
		}
	}
	return registered, err
}

// Offsets of the outputs of threadQueries in the scratch area, between those of captureProcess.
const altOff, clearTIDOff = 4096, 4096 + 64

// threadQueries returns the calls for the state that only a thread itself can query.
func threadQueries(p *tracer.Process) []stub.Call {
	return []stub.Call{
		tracer.NewCall(abi.SysSigaltstack, 0, uint64(p.Region.Addr(stub.ScratchOff+altOff))),
		tracer.NewCall(abi.SysPrctl, abi.PrGetTidAddress, uint64(p.Region.Addr(stub.ScratchOff+clearTIDOff))),
		tracer.NewCall(abi.SysPrctl, abi.PrGetTimerSlack),
	}
}

// captureThread returns the image of t, which has just made threadQueries with the results answers.
func captureThread(t *tracer.Thread, answers []int64, restarted func(tid int) uint64) (image.Thread, error) {
	th := image.Thread{Regs: t.Regs, Mask: t.Mask}
	var err error
	if th.XState, err = kern.GetXState(t.TID); err != nil {
		return th, err
	}
	if usesAMX(th.XState) {
		return th, fmt.Errorf("thread %d uses AMX tile registers, which a guest may not use: try again after it has released them (TILERELEASE)", t.TID)
	}
	rs, err := kern.GetRseq(t.TID)
	if err != nil {
		return th, err
	}
	th.Rseq, th.RseqSize, th.RseqSig = rs.Addr, rs.Size, rs.Sig
	if th.Robust, th.RobustLen, err = kern.RobustList(t.TID); err != nil {
		return th, err
	}
	g := t.Proc.Region
	if slices.ContainsFunc(answers, abi.IsErr) {
		return th, fmt.Errorf("inject sigaltstack and prctl into %d: they return %d", t.TID, answers)
	}
	th.Slack = uint64(answers[2])
	th.Alt = abi.GetStackT(g.Scratch()[altOff:])
	th.ClearTID = binary.LittleEndian.Uint64(g.Scratch()[clearTIDOff:])
	th.Pending = t.Taken()
	if th.Until = t.Until; th.Until != 0 {
		th.Regs.RAX = restartBlock // mark the system call as restarted
	}
	if th.Regs.OrigRAX == abi.SysRestartSyscall && int64(th.Regs.RAX) == -abi.ERestartBlock {
		if th.Regs.OrigRAX = restarted(t.TID); th.Regs.OrigRAX == 0 && th.Until == 0 {
			return th, fmt.Errorf("thread %d sleeps in restart_syscall, and the kernel does not show which system call that continues: try again later", t.TID)
		}
	}
	if th.Regs.OrigRAX == abi.SysFutex && int64(th.Regs.RAX) == -abi.ERestartBlock {
		th.Regs.RAX = restartSys // the kernel's restart block refers to memory on this node
	}
	return th, nil
}

// usesAMX reports whether an XSAVE area contains AMX registers. A guest cannot have them, because
// the kernel permits them only to a process that has requested them itself.
func usesAMX(xstate []byte) bool {
	const header, tilecfg, tiledata = 512, 1 << 17, 1 << 18
	return len(xstate) >= header+8 && binary.LittleEndian.Uint64(xstate[header:])&(tilecfg|tiledata) != 0
}
