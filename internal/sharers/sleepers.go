package sharers

import (
	"cmp"
	"errors"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// Most processes of a desktop sleep. While none of its threads gets a processor, a process has the same descriptors
// and mappings, unless it shares them with another one. Only the queues of its sockets can change.

// sleepers remembers what the sleeping processes have, so that a pass need not read them again. One pass at a time
// may use it.
type sleepers struct {
	clocks map[int]time.Duration           // CPU time of each process at the last pass
	byPID  map[int]*sleeper                // nil for a process that must be read
	empty  func() (map[uint64]bool, error) // kern.EmptyStreams, once in each pass
}

type sleeper struct {
	runs    map[int]procfs.SchedStat // of each thread
	files   map[File]bool            // nil: not read yet
	sockets []entry
	shared  map[image.Object]bool // of its shared areas; nil: not read yet
}

// pass is runPass without the sleepers that have no target.
func (ss *sleepers) pass(fs procfs.FS, all []*search) {
	ss.admit(fs)
	ss.empty = sync.OnceValues(kern.EmptyStreams)
	passOver(fs, all, func(p process) bool { return ss.lacks(p, all) })
}

// admit adds the processes that sleep, unless they have run since the last pass.
func (ss *sleepers) admit(fs procfs.FS) {
	pids, _ := fs.PIDs() // the pass reports the error
	clocks, kept, fresh := map[int]time.Duration{}, map[int]*sleeper{}, map[int]*sleeper{}
	for _, pid := range pids {
		clocks[pid], _ = kern.UsedTime(pid) // zero if it has ended
		before, seen := ss.clocks[pid]
		known, judged := ss.byPID[pid]
		switch {
		case seen && before != clocks[pid]:
		case judged:
			kept[pid] = known
		default:
			fresh[pid] = newSleeper(fs, pid)
		}
	}
	ss.clocks, ss.byPID = clocks, kept
	if len(fresh) == 0 {
		return
	}
	joined, err := joinedProcesses(fs)
	if err != nil { // a process has ended; the next pass tries again
		return
	}
	maps.Copy(kept, fresh)
	for _, pid := range joined {
		kept[pid] = nil
	}
}

// newSleeper returns nil if a thread of process pid is on a processor.
func newSleeper(fs procfs.FS, pid int) *sleeper {
	runs := runsOf(fs, pid)
	for tid := range runs {
		call, err := fs.Syscall(pid, tid)
		sameTable, _ := kern.SameDescriptors(pid, tid) // false after an error
		if err != nil || call.PC == 0 || !sameTable {
			return nil
		}
	}
	if len(runs) == 0 {
		return nil
	}
	return &sleeper{runs: runs}
}

// runsOf returns counters that change as soon as a thread gets a processor, or nil. A CPU clock can be a tick late.
func runsOf(fs procfs.FS, pid int) map[int]procfs.SchedStat {
	runs := map[int]procfs.SchedStat{}
	tids, _ := fs.Tasks(pid) // empty if it has ended
	for _, tid := range tids {
		st, err := fs.SchedStat(pid, tid)
		if err != nil || st.Slices == 0 {
			return nil
		}
		runs[tid] = st
	}
	return runs
}

// joinedProcesses returns the processes that share their memory or their table of descriptors with another one.
func joinedProcesses(fs procfs.FS) (joined []int, failure error) {
	pids, failure := fs.PIDs()
	pids = slices.DeleteFunc(pids, func(pid int) bool {
		_, err := kern.DescriptorTable.Order(pid, pid)
		return isDenied(err) // the pass cannot read it either
	})
	for _, part := range []kern.Part{kern.AddressSpace, kern.DescriptorTable} {
		slices.SortFunc(pids, func(a, b int) int { // a sort compares all pairs that end as neighbours
			order, err := part.Order(a, b)
			failure = cmp.Or(failure, err)
			if order == 0 && a != b {
				joined = append(joined, a, b)
			}
			return order
		})
	}
	return joined, failure
}

// lacks reports whether p still sleeps, and has no target of the searches.
func (ss *sleepers) lacks(p process, all []*search) bool {
	x := ss.byPID[p.pid]
	if x == nil {
		return false
	}
	inSockets := false
	for _, s := range all {
		if x.mayOpen(p, s) || x.mayMap(p, s) {
			return false
		}
		inSockets = inSockets || len(s.byFile) > 0 && !s.Rough
	}
	if inSockets && ss.mayHaveParked(p, x) {
		return false
	}
	return maps.Equal(x.runs, runsOf(p.fs, p.pid))
}

func (x *sleeper) mayOpen(p process, s *search) bool {
	if len(s.byFile) > 0 && x.files == nil && x.readFiles(p) != nil {
		return true
	}
	for file := range s.byFile {
		if x.files[file] {
			return true
		}
	}
	return false
}

func (x *sleeper) readFiles(p process) error {
	dir, err := kern.OpenPlain(p.fs.Path(p.pid, "fd"), os.O_RDONLY)
	if err != nil {
		return err
	}
	defer dir.Close()
	numbers, err := p.fs.FDNumbers(p.pid)
	if err != nil {
		return err
	}
	r, files := reading{process: p, tid: p.pid}, map[File]bool{}
	var sockets []entry
	for _, fd := range numbers {
		e, err := r.entry(dir, fd)
		if err != nil || e.file.name != "" {
			return cmp.Or(err, errors.New("a file is only known by its name, which can change"))
		}
		files[e.file] = true
		if e.socket {
			sockets = append(sockets, e)
		}
	}
	x.files, x.sockets = files, sockets
	return nil
}

func (x *sleeper) mayMap(p process, s *search) bool {
	if len(s.byObject) == 0 {
		return false
	}
	if s.Private || x.shared == nil && !x.readAreas(p) {
		return true
	}
	for object := range s.byObject {
		if x.shared[object] {
			return true
		}
	}
	return false
}

func (x *sleeper) readAreas(p process) bool {
	shared := map[image.Object]bool{}
	hasMemory, err := p.eachArea(false, func(_ int, _ procfs.Area, o image.Object) { shared[o] = true })
	if hasMemory && err == nil {
		x.shared = shared
	}
	return x.shared != nil
}

func (ss *sleepers) mayHaveParked(p process, x *sleeper) bool {
	empty, _ := ss.empty() // without the list, each socket is read
	return slices.ContainsFunc(x.sockets, func(e entry) bool {
		if empty[e.file.inode] {
			return false
		}
		info, err := p.fs.FDInfo(p.pid, e.fd)
		return err != nil || info.InFlight > 0
	})
}
