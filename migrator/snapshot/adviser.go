package snapshot

import (
	"errors"
	"slices"
	"time"

	"mosix/internal/image"
	"mosix/internal/mem"
	"mosix/internal/procfs"
)

// Adviser caches the flags that a process has set on its areas with madvise and mlock.
type Adviser struct {
	// Often says that the process is stopped again and again, for copies.
	Often bool
	// Leaves says that the process moves from its home to a host. No agent sees its calls.
	Leaves bool
	// Calls counts the calls whose advice must not be missed. It is set while the process is stopped.
	Calls uint64

	seen  uint64 // Calls when known was read
	known []image.Area
	at    time.Time     // when known was read
	took  time.Duration // how long that has taken

	special     bool        // see procfs.Layout
	reclaimable []mem.Range // likewise
}

// ErrSpecial means that a process has done, after it was checked, what would have kept it at home.
var ErrSpecial = errors.New("the process has begun to use a protection key, mseal, mbind or userfaultfd while it was copied")

// Check returns ErrSpecial if the last Advise has seen such memory in a process at home.
func (v *Adviser) Check() error {
	if v.special {
		return ErrSpecial
	}
	return nil
}

// Limits below which /proc/PID/smaps can be read quickly: resident pages, and bytes of page tables.
// Reading smaps takes about 10 ms per GiB in small pages. It also takes a few ms per MiB of page
// tables, even if the tables are almost empty.
const (
	quickBytes  = 64 << 20
	quickTables = 1 << 20
)

// Advise adds the advice from /proc/PID/smaps to the areas in as, and returns them. While the
// process is stopped (held), it reads smaps again if the process leaves, or if that is fast. So it misses other
// advice than that of Calls which a large guest sets just before. While the process runs, Advise returns
// the areas from smaps instead of as. Otherwise an area that is missing in smaps would have no
// advice, and the target would map it with MAP_NORESERVE.
func (v *Adviser) Advise(as []image.Area, pid int, exclude mem.Range, held, home bool) []image.Area {
	if !held || v.Leaves || v.known == nil || v.Calls != v.seen || v.isStale(as, pid) {
		t0 := time.Now()
		if l, err := procfs.Default.Layout(pid, "smaps", exclude); err == nil {
			if v.Leaves || v.Calls > 0 {
				procfs.Default.AddPolicies(pid, &l)
			}
			v.special = l.Special
			v.reclaimable = l.Reclaimable
			if v.known, v.at, v.took = l.Areas, t0, time.Since(t0); held {
				v.seen = v.Calls
			}
			if !home {
				image.AtHome(v.known)
			}
			if !held && len(v.known) > 0 && image.CheckAreas(v.known) == nil {
				return v.markReclaimable(slices.Clone(v.known))
			}
		}
	}
	image.Advise(as, v.known)
	return v.markReclaimable(as)
}

// markReclaimable adds image.Reclaimable to the areas of a process that leaves, and returns them.
func (v *Adviser) markReclaimable(as []image.Area) []image.Area {
	for i := range as {
		if v.Leaves && slices.ContainsFunc(v.reclaimable, as[i].Overlaps) {
			as[i].Advice |= image.Reclaimable
		}
	}
	return as
}

// isStale reports whether smaps must be read again for the stopped process pid, whose areas are as.
// Between two copies with the same areas, it is read only so often that this takes 0.5 % of the time.
func (v *Adviser) isStale(as []image.Area, pid int) bool {
	const share = 200
	same := func(a, b image.Area) bool { return a.Range == b.Range && a.Prot == b.Prot && a.Object == b.Object }
	// New memory at the same address must not inherit an advice that changes what a child gets.
	forFork := func(a image.Area) bool { return a.Advice&(image.DontFork|image.WipeOnFork) != 0 }
	if v.Often && time.Since(v.at) > share*v.took || slices.ContainsFunc(v.known, forFork) {
		return true
	}
	return !(v.Often && slices.EqualFunc(as, v.known, same)) && quickSmaps(pid)
}

// quickSmaps reports whether /proc/PID/smaps of a process can be read fast.
func quickSmaps(pid int) bool {
	st, _ := procfs.Default.Status(pid) // zero if the process has ended
	return st.VMRSSBytes <= quickBytes && st.VMPTEBytes <= quickTables
}
