package guest

import (
	"time"

	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/tracer"
	"mosix/migrator/thaw"
)

// A guest that asks for its CPU time gets home's answer once. From then on its own code asks the
// host's kernel, and adds the CPU time of home and earlier hosts. The added time changes only when
// home makes calls for the process.

// openHostCounts sets up the page of counts, with which a newly arrived guest computes its CPU
// time.
func (g *Guest) openHostCounts(as []image.Area) {
	if g.code == nil || g.member().Together != 0 { // the members of a family would share the page of counts
		return
	}
	h, err := thaw.OpenHostCounts(g.PID, as, g.Region, g.code)
	if err != nil {
		g.log.Warn("cannot let a guest count its CPU time by itself; it asks this agent each time", "process", g.Process, "err", err)
	}
	g.used.host = h
}

// adoptHostCounts takes over the page of counts from an earlier agent. It marks the counts stale,
// because home may have made calls for the guest since that agent ended.
func (g *Guest) adoptHostCounts() {
	if g.used.host = thaw.AdoptHostCounts(g.PID, g.Region); g.used.host != nil {
		g.used.host.Stale(g.threads.tids())
	}
}

// earlier returns the CPU time on earlier hosts, for thread tid or, if tid is 0, for the process.
func (a *account) earlier(tid id.HomePID) image.Usage {
	if tid == 0 {
		return a.before
	}
	return a.threads[tid]
}

// learnUsageLocked stores home's struct rusage for thread tid or, if tid is 0, for the process.
func (g *Guest) learnUsageLocked(tid id.HomePID, home []byte) {
	if g.used.host == nil {
		return
	}
	before := g.used.earlier(tid)
	micros := func(off int) uint64 { return le.Uint64(home[off:])*1e6 + le.Uint64(home[off+8:]) }
	g.used.host.SetUsage(tid, micros(0)+before.User/1e3, micros(16)+before.Sys/1e3,
		max(le.Uint64(home[32:]), before.MaxRSS), le.Uint64(home[64:])+before.MinFlt, le.Uint64(home[72:])+before.MajFlt)
	g.startAgingLocked()
}

// learnTimesLocked stores the struct tms with which home has answered.
func (g *Guest) learnTimesLocked(home []byte) {
	if g.used.host == nil {
		return
	}
	up := func(ns uint64) uint64 { return (ns + tick - 1) / tick } // rounds up, like homeproxy.AddTimes
	before := g.used.before
	g.used.host.SetTimes([4]uint64{le.Uint64(home) + up(before.User), le.Uint64(home[8:]) + up(before.Sys), le.Uint64(home[16:]), le.Uint64(home[24:])})
	g.startAgingLocked()
}

// learnClockLocked stores home's count of a CPU-time clock.
func (g *Guest) learnClockLocked(tid id.HomePID, h homeCount) {
	if g.used.host == nil {
		return
	}
	g.used.host.SetClock(tid, h.ns+g.used.earlier(tid).Run)
	g.startAgingLocked()
}

// startAgingLocked starts a timer that marks the stored counts stale once home has made calls for the
// process.
func (g *Guest) startAgingLocked() {
	if !g.used.aging {
		g.used.aging = true
		g.ageCounts(countFresh, g.used.calls)
	}
}

// ageCounts schedules a check with the delay given by after. The check marks the counts stale if
// account.calls no longer equals calls. Otherwise it checks again, at most a second later.
func (g *Guest) ageCounts(after time.Duration, calls uint64) {
	const seldom = time.Second
	time.AfterFunc(after, func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		switch {
		case g.ended:
			g.used.aging = false
		case g.used.calls != calls:
			g.used.aging = false
			g.used.host.Stale(g.threads.tids())
		default:
			g.ageCounts(min(2*after, seldom), calls)
		}
	})
}

// leaveHostLocked prepares the CPU times of the held guest for the move home. The times that the program
// sees must not decrease, so leaveHost asks the host's kernel for user and system time, as the
// guest did.
func (g *Guest) leaveHostLocked(p *tracer.Process) error {
	if g.used.host == nil {
		thaw.RewindCounts(p)
		return nil
	}
	if err := g.used.host.Leave(p); err != nil {
		return err
	}
	g.used.exact = map[id.HomePID]image.Usage{}
	ask := func(t *tracer.Thread, tid id.HomePID) error {
		u, err := thaw.HostUsage(t, tid != 0)
		g.used.exact[tid] = u
		return err
	}
	if g.used.host.Asked(0) {
		if err := ask(p.Held()[0], 0); err != nil {
			return err
		}
	}
	for tid, host := range g.threads.numbers {
		if t := p.Thread(host); t != nil && g.used.host.Asked(tid) {
			if err := ask(t, tid); err != nil {
				return err
			}
		}
	}
	return nil
}

// chargedLocked returns the usage away from home of thread tid or, if tid is 0, of the process. User and
// system time agree with the values that the guest has read.
func (g *Guest) chargedLocked(tid id.HomePID) image.Usage {
	u := g.usageLocked(tid)
	if here, ok := g.used.exact[tid]; ok {
		before := g.used.earlier(tid)
		u.Sys = before.Sys + here.Sys
		// After leaveHost read its times, the thread has run calls that this agent injected.
		u.User = max(before.User+here.User, u.Run-min(u.Run, u.Sys))
		u.Run = max(u.Run, u.User+u.Sys)
	}
	return u
}
