package guest

import (
	"cmp"
	"fmt"
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/hostend"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/stub"
	"mosix/migrator/thaw"
)

const (
	sysSetrlimit   = 160
	sysSetaffinity = 203
	sysGetrusage   = 98
	sysTimes       = 100
	sysWait4       = 61
	sysWaitid      = 247

	tick = 10_000_000 // ns in a clock tick, the unit of CPU time in /proc
)

// account holds the CPU time that a guest has used away from home. It is added to the CPU time that
// home's kernel has counted.
type account struct {
	before       image.Usage                // usage on all earlier hosts
	threads      map[id.HomePID]image.Usage // usage on all earlier hosts, by thread
	atHome       uint64                     // CPU time at home when the process left, in ns
	lastReported map[id.HomePID]image.Usage // by TID (0: the process); later reports are never lower

	// home holds the CPU time that home last reported, by TID (0: the process). That time changes
	// only while home makes calls for the process.
	home  map[id.HomePID]homeCount
	calls uint64 // number of calls sent home, except those that read CPU time

	// host is the page from which the guest's own code reads these times, to add them to the host's
	// count. If it is nil, the guest asks this agent each time.
	host   *thaw.HostCounts
	aging  bool      // a check by ageCounts is scheduled
	reaped time.Time // when the result of the last wait that has reaped a child arrived
	// exact holds user and system time on this host, by TID (0: the process), as getrusage in the
	// guest reports them. leaveHost sets it.
	exact map[id.HomePID]image.Usage
}

type homeCount struct {
	ns, calls uint64
	at        time.Time
}

// countFresh is how long home's count of CPU time is used while calls are made at home.
const countFresh = 20 * time.Millisecond

// accountRoom is the room for one guest's account in the keeper's scratch area, in bytes.
const accountRoom = stub.ScratchSize / stub.MaxMembers &^ 7

// openAccount begins the account from the image m. If m is nil, it reads the account that an
// earlier agent has stored in the keeper's scratch area, which no guest can reach. The area has room
// for a limited number of threads. The CPU clocks of any further threads go back when a new agent takes over.
func (g *Guest) openAccount(m *image.Process) error {
	g.used = account{threads: map[id.HomePID]image.Usage{}, lastReported: map[id.HomePID]image.Usage{}, home: map[id.HomePID]homeCount{}}
	b := g.Den.Keeper.Scratch()[g.entry*accountRoom:][:accountRoom]
	at := 0
	word := func(v *uint64) {
		if m != nil {
			le.PutUint64(b[at:], *v)
		} else {
			*v = le.Uint64(b[at:])
		}
		at += 8
	}
	entry := func(u *image.Usage) {
		for _, v := range []*uint64{&u.Run, &u.User, &u.Sys, &u.MinFlt, &u.MajFlt, &u.MaxRSS} {
			word(v)
		}
	}
	const entrySize = 7 * 8
	var n uint64
	if m != nil {
		n = min(uint64(len(m.Threads)), uint64(len(b)/entrySize-2))
		g.used.before, g.used.atHome = m.Away, m.CPUTime
		for i := range m.Threads {
			g.used.threads[m.Threads[i].TID] = m.Threads[i].Away
		}
	}
	word(&n)
	word(&g.used.atHome)
	entry(&g.used.before)
	for i := range min(n, uint64(len(b)/entrySize-2)) {
		var tid uint64
		var u image.Usage
		if m != nil {
			tid, u = uint64(m.Threads[i].TID), m.Threads[i].Away
		}
		word(&tid)
		entry(&u)
		g.used.threads[id.HomePID(tid)] = u
	}
	if m != nil {
		g.openHostCounts(m.Areas)
	} else {
		g.adoptHostCounts()
	}
	if m != nil && len(m.Threads) > 0 {
		return g.limitCPU(m.Limits[kern.LimitCPU][0], m.Limits[kern.LimitCPU][1])
	}
	return nil
}

// limitCPU sets the guest's RLIMIT_CPU to the unused part of the limit, because the host's kernel
// counts from 0.
func (g *Guest) limitCPU(soft, hard uint64) error {
	used := (g.used.atHome + g.used.before.Run) / 1e9
	rest := func(limit uint64) uint64 {
		switch {
		case limit == ^uint64(0):
			return limit
		case limit <= used+1:
			return 1 // 0 would mean that there is no limit
		}
		return limit - used
	}
	return g.applyLimit(kern.LimitCPU, rest(soft), rest(hard))
}

// applyLimit sets a resource limit of the guest. It fails if the guest's hard limit on this host is below soft.
func (g *Guest) applyLimit(what int, soft, hard uint64) error {
	if err := kern.SetLimit(g.PID, what, soft, hard); err != nil {
		return err
	}
	limits, err := procfs.Default.Limits(g.PID)
	if err == nil && limits[what].Soft < soft { // an error means that the guest has ended
		return fmt.Errorf("this node allows only %d for resource limit %d, and not %d", limits[what].Soft, what, soft)
	}
	return nil
}

// Charge stores the CPU time used away from home in m, the image of the leaving guest.
func (g *Guest) Charge(m *image.Process) {
	g.mu.Lock()
	defer g.mu.Unlock()
	m.Away = g.chargedLocked(0)
	for i := range m.Threads {
		m.Threads[i].Away = g.chargedLocked(m.Threads[i].TID)
	}
}

// Used returns the total resource usage of the process away from home.
func (g *Guest) Used() image.Usage {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.usageLocked(0)
}

// usageLocked returns the usage away from home of thread tid or, if tid is 0, of the whole process.
func (g *Guest) usageLocked(tid id.HomePID) image.Usage {
	u := g.used.earlier(tid).Plus(g.hereLocked(tid))
	last := g.used.lastReported[tid]
	u.Run = max(u.Run, last.Run)
	if u.Sys = max(min(u.Sys, u.Run), last.Sys); u.Sys > u.Run-last.User {
		u.Sys = u.Run - last.User
	}
	u.User = u.Run - u.Sys
	g.used.lastReported[tid] = u
	return u
}

// ticksLocked returns the user and system time away from home of a thread, or of the whole process, for
// its stat in /proc. Neither exceeds what a later Charge stores, so they do not go back at home. The user
// time of usageLocked would, because it includes the system time beyond a whole tick.
func (g *Guest) ticksLocked(tid id.HomePID) (user, sys uint64) {
	user = g.used.earlier(tid).User/tick + g.statLocked(tid).UTime
	return user, g.usageLocked(tid).Sys / tick
}

// statLocked returns this host's stat of a thread, or of the whole process. It is zero if that has ended.
func (g *Guest) statLocked(tid id.HomePID) (st procfs.Stat) {
	if tid == 0 {
		st, _ = g.FS.Stat(g.PID) // zero if it has ended
	} else {
		st, _ = g.FS.TaskStat(g.PID, g.threads.of(tid).host) // zero if the thread has ended
	}
	return st
}

// hereLocked returns the usage on this host of a thread, or of the whole process. The kernel gives
// user and system time in ticks: the rest of the run time counts as user time.
func (g *Guest) hereLocked(tid id.HomePID) (u image.Usage) {
	st := g.statLocked(tid)
	if tid == 0 {
		used, _ := kern.UsedTime(g.PID) // zero if it has ended
		u.Run = uint64(used)
		status, _ := g.FS.Status(g.PID) // likewise
		u.MaxRSS = status.VMHWMBytes >> 10
	} else {
		host := g.threads.of(tid).host
		if host == 0 {
			return u
		}
		ran, _ := g.FS.SchedStat(g.PID, host) // zero if it has ended
		u.Run = uint64(ran.CPU)
	}
	u.Sys, u.MinFlt, u.MajFlt = min(st.STime*tick, u.Run), st.MinFlt, st.MajFlt
	u.User = u.Run - u.Sys
	return u
}

// countsCPU reports whether a clock counts the CPU time of a process or a thread.
func countsCPU(clock uint32) bool {
	return clock == 2 || clock == 3 || int32(clock) < 0 && clock&3 != 3
}

// clockOwnerLocked returns the thread whose CPU time a clock counts, or 0 for the process. ok is false
// for a clock of another process.
func (g *Guest) clockOwnerLocked(clock uint32, self id.HomePID) (tid id.HomePID, ok bool) {
	switch clock {
	case 2:
		return 0, true
	case 3:
		return self, true
	}
	n, thread := id.HomePID(^(int32(clock) >> 3)), clock&4 != 0
	switch {
	case thread && n == 0:
		return self, true
	case thread:
		return n, g.threads.has(n)
	}
	return 0, n == 0 || n == g.Leader
}

// amendLocked completes home's answer to a call that reads CPU time: it adds the time used away from
// home. If the call has set a resource limit or an affinity mask at home, amend also sets it on the guest.
func (g *Guest) amendLocked(c *call, res *homeproxy.Result) {
	if g.used.host != nil && (c.Nr == sysWait4 || c.Nr == sysWaitid) {
		g.used.host.StaleTimes()
		if homeproxy.Reaped(c.Nr, c.Args, res.Ret, res.Out, func(int) bool { return true }) != 0 {
			g.used.reaped = time.Now()
		}
	}
	if res.Ret < 0 || res.Ret == 0 && len(res.Out) == 0 && c.Nr != abi.SysPrlimit && c.Nr != sysSetrlimit && c.Nr != sysSetaffinity {
		return
	}
	a := c.Args
	switch c.Nr {
	case sysGetrusage:
		if who := int32(a[0]); who == 0 || who == 1 {
			tid := id.HomePID(0)
			if who == 1 {
				tid = c.TID
			}
			if b := written(res, a[1], 144); b != nil {
				g.learnUsageLocked(tid, b)
				homeproxy.AddRusage(b, g.usageLocked(tid))
			}
		}
	case sysTimes:
		if b := written(res, a[0], 32); b != nil {
			g.learnTimesLocked(b)
			homeproxy.AddTimes(b, g.usageLocked(0))
		}
	case abi.SysClockGettime:
		clock := uint32(a[0])
		tid, own := g.clockOwnerLocked(clock, c.TID)
		if b := written(res, a[1], 16); b != nil && own && countsCPU(clock) {
			if clock&3 >= 2 {
				h := homeCount{le.Uint64(b)*1e9 + le.Uint64(b[8:]), g.used.calls, time.Now()}
				g.used.home[tid] = h
				g.learnClockLocked(tid, h)
			}
			homeproxy.AddNanos(b, clockPart(clock, g.usageLocked(tid)), 1e9)
		}
	case abi.SysPrlimit:
		if pid := id.HomePID(int32(a[0])); a[2] != 0 && (pid == 0 || pid == g.Leader) {
			g.setLimitLocked(c, uint32(a[1]), a[2])
		}
	case sysSetaffinity:
		tid := cmp.Or(id.HomePID(int32(a[0])), c.TID)
		if g.threads.has(tid) && len(c.Request.In) == 1 && kern.Confine(g.threads.of(tid).host, c.Request.In[0].Data) != nil {
			c.Homeward = "this node offers none of the processors that it has chosen"
		}
	case sysSetrlimit:
		g.setLimitLocked(c, uint32(a[0]), a[1])
	}
}

// cpuClockLocked answers a read of a CPU-time clock. Programs read them often, so home is asked only if
// its count is unknown or stale.
func (g *Guest) cpuClockLocked(c *call, row *homeproxy.Row, args [6]uint64) step {
	clock := uint32(args[0])
	tid, own := g.clockOwnerLocked(clock, c.TID)
	h, known := g.used.home[tid]
	if !own || clock&3 < 2 || !known || h.calls != g.used.calls && time.Since(h.at) > countFresh {
		return g.forwardLocked(c)
	}
	g.learnClockLocked(tid, h)
	ns := h.ns + g.usageLocked(tid).Run
	var b [16]byte
	le.PutUint64(b[:], ns/1e9)
	le.PutUint64(b[8:], ns%1e9)
	if !g.copiesOut(args[1], b[:]) {
		return hostend.Answer(-int64(kern.EFAULT))
	}
	return hostend.Answer(0)
}

// clockPart returns the part of u that a clock counts.
func clockPart(clock uint32, u image.Usage) uint64 {
	if clock&3 == 1 && int32(clock) < 0 { // CPUCLOCK_VIRT
		return u.User
	}
	return u.Run
}

// setLimitLocked applies a resource limit to the guest, after home has set it for the process. It uses
// the value that was sent home, because the guest's memory may have changed.
func (g *Guest) setLimitLocked(c *call, what uint32, at uint64) {
	for _, b := range c.Request.In {
		if uint64(b.Addr) != at || len(b.Data) != 16 {
			continue
		}
		soft, hard := le.Uint64(b.Data), le.Uint64(b.Data[8:])
		var err error
		switch what {
		case kern.LimitCPU:
			err = g.limitCPU(soft, hard)
		case kern.LimitCore:
			if soft > 0 && (!g.cores || g.adopted) {
				// A core file needs the agent's fault handler (see thaw.Refault). Only a move from
				// home installs that handler.
				c.Homeward = "it may leave a core file from now on"
			}
			g.cores = soft > 0 || g.Sandbox.isInit()
		case kern.LimitData, kern.LimitStack, kern.LimitMemlock, kern.LimitAS, kern.LimitSigpending:
			soft, hard = thaw.LimitAway(int(what), soft, hard, g.Region)
			err = g.applyLimit(int(what), soft, hard)
		}
		if err != nil && !kern.IsGone(err) {
			c.Homeward = "this node refuses its new resource limit"
		}
	}
}

// written returns the n bytes that home's answer has for address a, or nil.
func written(res *homeproxy.Result, a uint64, n int) []byte {
	for _, b := range res.Out {
		if b.Addr == mem.Addr(a) && len(b.Data) == n {
			return b.Data
		}
	}
	return nil
}
