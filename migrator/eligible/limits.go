package eligible

import (
	"bytes"
	"fmt"
	"os"
	"strconv"

	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/pack"
	"mosix/internal/procfs"
	"mosix/internal/stub"
)

// spareMaps is the number of extra areas that a process needs while it moves. They are for the
// region, the vDSO, and areas that are split until their memory is complete.
const spareMaps = 64

// localMaxMaps returns vm.max_map_count of this node, or 0 if it cannot be read.
func localMaxMaps() int {
	b, err := os.ReadFile("/proc/sys/vm/max_map_count")
	if err != nil {
		return 0
	}
	n, _ := strconv.Atoi(string(bytes.TrimSpace(b)))
	return n
}

// Confined reports whether a process with these hard limits, RLIMIT_AS and RLIMIT_DATA, might be
// unable to come home. Its shadow then needs more memory than the program, for a moment.
func Confined(space, data uint64) bool {
	return min(space, data) != procfs.Unlimited && !kern.MayLiftLimits()
}

// ConfinedWhy explains the refusal of a process that is Confined.
const ConfinedWhy = "It has a hard limit on its memory (ulimit -v or -d), under which it might be unable to come home; set only the soft limit, or give the agent CAP_SYS_RESOURCE."

// isCramped reports whether the page of counts, which RLIMIT_AS counts too, could soon make an mmap fail.
func (f *Facts) isCramped() bool {
	const margin = 1 << 20
	var size uint64
	for i := range f.Areas {
		size += f.Areas[i].Len()
	}
	return size < f.SpaceLimit && f.SpaceLimit-size < margin
}

// judgeSize refuses processes with more areas than a kernel allows, or with more threads and areas
// than fit into the region. Otherwise the move would fail after all memory was copied.
func judgeSize(r *refusals, f *Facts, t *Target) {
	if f.Confined {
		r.add(Limit, ConfinedWhy, "/proc/%d/limits", f.PID)
	}
	if f.isCramped() {
		r.add(Limit, "It has nearly used up its address space (ulimit -v), and a move takes some of the rest; raise the limit.", "/proc/%d/limits", f.PID)
	}
	const few = 300 // most processes have fewer areas and threads
	if len(f.Areas) < few && len(f.Threads) < few {
		return
	}
	if n := len(f.Areas); n > few {
		limit, where := localMaxMaps(), "here"
		if t != nil && t.MaxMaps > 0 && (limit == 0 || t.MaxMaps < limit) {
			limit, where = t.MaxMaps, "on "+t.name()
		}
		if limit > 0 && n+spareMaps > limit {
			r.add(TooManyAreas, fmt.Sprintf("It has nearly as many areas of memory as the kernel allows, and needs some more to move: raise vm.max_map_count %s.", where),
				"%d lines in /proc/%d/maps, and vm.max_map_count is %d", n, f.PID, limit)
		}
	}
	if size := recordSize(f); size > stub.RecordSize {
		r.add(TooManyThreads, "It has more threads and areas of memory than mosix has room to describe; a process with fewer threads moves.",
			"%d threads and %d areas need %d KiB of %d", len(f.Threads), len(f.Areas), size>>10, stub.RecordSize>>10)
	}
}

// recordSize estimates the size of the process's image without its memory, in bytes. The result may
// be a little too large.
func recordSize(f *Facts) int {
	const most = 16 << 10 // maximum size of the image without its threads and areas
	w := &pack.Writer{}
	xstate := 576 // the legacy area and the header of XSAVE
	for _, s := range f.CPU.XSave {
		xstate = max(xstate, int(s.Offset+s.Size))
	}
	var th image.Thread
	th.XState, th.Comm = make([]byte, xstate), "sixteen letters."
	th.Pending = make([]abi.Siginfo, 1)
	thread := image.ThreadSize(&th)
	areas := make([]image.Area, len(f.Areas))
	for i := range areas {
		areas[i].Name = f.Areas[i].Name
	}
	image.EncodeAreas(w, areas)
	return most + len(w.B) + thread*len(f.Threads)
}
