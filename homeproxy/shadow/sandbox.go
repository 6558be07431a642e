package shadow

import (
	"os"
	"slices"
	"strconv"
	"sync/atomic"

	"mosix/internal/cgroup"
	"mosix/internal/id"
	"mosix/internal/procfs"
	"mosix/internal/seccomp"
	"mosix/internal/stub"
)

// This file has what is special about a shadow in a container or a sandbox. The methods of Shadow and
// of Output use the outer numbers of threads.

// sandbox is the part of a Shadow that describes its container.
type sandbox struct {
	Numbers *procfs.Numbers // nil: it is not in a PID namespace
	filter  *seccomp.Filter
	inProc  int // its PID in its own /proc
	bounds  atomic.Pointer[cgroup.Bounds]
}

func (b *sandbox) open(pid int, filters seccomp.Programs) (err error) {
	b.Numbers, b.inProc = procfs.NumbersOf(pid), pid
	if inner := int(b.Numbers.Inner(id.HomePID(pid))); inner != pid { // some sandboxes keep the outer /proc
		own, _ := os.Readlink(procfs.Default.Path(pid, "ns", "pid"))
		if its, _ := os.Readlink(procfs.Default.Path(pid, "root", "proc", strconv.Itoa(inner), "ns", "pid")); its == own {
			b.inProc = inner
		}
	}
	b.filter, err = seccomp.Parse(filters)
	return err
}

// inner returns the number that the process has for one of its threads, for the arguments of a call.
func (b *sandbox) inner(tid id.HomePID) uint64 { return uint64(b.Numbers.Inner(tid)) }

// IsInit reports whether the process is PID 1 of its namespace.
func (s *Shadow) IsInit() bool { return s.inner(s.Process.PID) == 1 }

// Bound tells s the present limits and freezers of the process.
func (s *Shadow) Bound(b cgroup.Bounds) {
	if s.bounds.Store(&b); b.Freezer.IsSilent() {
		poke(s.stir.watch)
	}
}

func (b *sandbox) bound() cgroup.Bounds {
	if p := b.bounds.Load(); p != nil {
		return *p
	}
	return cgroup.Bounds{}
}

// IsFrozen reports whether its control group has frozen the process. It then executes no injected call.
func (b *sandbox) IsFrozen() bool { return b.bound().Freezer.Frozen() }

// allows reports whether the filter of the process lets a call pass.
func (b *sandbox) allows(nr uint64, args [6]uint64) bool {
	return b.filter.Judge(uint32(nr), args).Allows()
}

// allowsJob reports whether the filter lets the calls of j pass. They differ from the call of the guest.
func (b *sandbox) allowsJob(j *job) bool {
	return b.allows(uint64(j.plan.Nr), j.plan.Args) && !slices.ContainsFunc(j.pre, func(c stub.Call) bool { return !b.allows(c.Nr, c.Args) })
}

// numberNewThreads gives the slots of new threads their outer numbers. The kernel writes only the inner one.
func (s *Shadow) numberNewThreads() {
	for i := range s.Region.Slots {
		if sl := s.Region.Slot(i); s.Numbers != nil && sl.TID == 0 && sl.Inner != 0 {
			sl.TID = uint32(s.Numbers.Born(id.HomePID(sl.Inner)))
			sl.Inner = 0
		}
	}
}
