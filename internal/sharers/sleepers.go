package sharers

import (
	"cmp"
	"errors"
	"iter"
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
	least  int                             // number of new sleepers that is worth the search for shared tables
	clocks map[int]time.Duration           // CPU time of each process at the last pass
	byPID  map[int]*sleeper                // nil for a process that must be read
	empty  func() (map[uint64]bool, error) // kern.EmptyStreams, once in each pass
}

type sleeper struct {
	runs  map[int]procfs.SchedStat // of each thread
	table []entry                  // nil: not read yet
	// objects has what its shared areas map, and for true what all its areas map. An entry is missing until it is read.
	objects map[bool]map[image.Object]bool
}

func newLine() *line {
	ss := &sleepers{least: 32}
	return &line{pass: ss.pass}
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
			fresh[pid] = nil
		}
	}
	ss.clocks, ss.byPID = clocks, kept
	if len(fresh) < ss.least {
		return
	}
	for pid := range fresh {
		fresh[pid] = newSleeper(fs, pid)
	}
	joined, err := joinedProcesses(fs)
	if err != nil {
		return
	}
	maps.Copy(kept, fresh)
	for _, pid := range joined {
		kept[pid] = nil
	}
}

// newSleeper returns nil if a thread of process pid is on a processor.
func newSleeper(fs procfs.FS, pid int) *sleeper {
	tids, _ := fs.Tasks(pid) // empty if it has ended
	runs := runsOf(fs, pid, slices.Values(tids))
	for tid := range runs {
		call, err := fs.Syscall(pid, tid)
		sameTable, _ := kern.SameDescriptors(pid, tid) // false after an error
		if err != nil || call.PC == 0 || !sameTable {
			return nil
		}
	}
	again, _ := fs.Tasks(pid) // likewise
	if len(runs) == 0 || !slices.Equal(tids, again) {
		return nil
	}
	return &sleeper{runs: runs, objects: map[bool]map[image.Object]bool{}}
}

// runsOf returns counters that change as soon as a thread gets a processor, or nil. A CPU clock can be a tick late.
func runsOf(fs procfs.FS, pid int, tids iter.Seq[int]) map[int]procfs.SchedStat {
	runs := map[int]procfs.SchedStat{}
	for tid := range tids {
		st, err := fs.SchedStat(pid, tid)
		if err != nil || st.Slices == 0 {
			return nil
		}
		runs[tid] = st
	}
	return runs
}

// joinedProcesses returns the processes that share their memory or their table of descriptors with another one.
func joinedProcesses(fs procfs.FS) (joined []int, err error) {
	pids, err := fs.PIDs()
	for _, part := range []kern.Part{kern.AddressSpace, kern.DescriptorTable} {
		var sorted []int
		for _, pid := range pids {
			var twin int
			sorted, twin = insert(sorted, pid, part)
			if twin != 0 {
				joined = append(joined, pid, twin)
			}
		}
	}
	return joined, err
}

// insert adds pid to the processes that are sorted by their part. twin is one that shares it, or 0. For a process
// that cannot be compared it is pid itself.
func insert(sorted []int, pid int, part kern.Part) (_ []int, twin int) {
	low, high := 0, len(sorted)
	for low < high {
		middle := (low + high) / 2
		order, err := part.Order(pid, sorted[middle])
		switch {
		case err != nil && !isComparable(pid):
			return sorted, pid
		case err != nil: // the other one has ended
			sorted = slices.Delete(sorted, middle, middle+1)
			high--
		case order == 0:
			twin = sorted[middle]
			return slices.Insert(sorted, middle, pid), twin
		case order < 0:
			high = middle
		default:
			low = middle + 1
		}
	}
	return slices.Insert(sorted, low, pid), 0
}

func isComparable(pid int) bool {
	_, err := kern.SameDescriptors(pid, pid)
	return err == nil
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
		inSockets = inSockets || len(s.byFile) > 0
	}
	if inSockets && ss.mayHaveParked(p, x) {
		return false
	}
	exact := slices.ContainsFunc(all, func(s *search) bool { return !s.Glance })
	return !exact || maps.Equal(x.runs, runsOf(p.fs, p.pid, maps.Keys(x.runs)))
}

func (x *sleeper) mayOpen(p process, s *search) bool {
	if len(s.byFile) == 0 {
		return false
	}
	if x.table == nil && x.readTable(p) != nil {
		return true
	}
	return slices.ContainsFunc(x.table, func(e entry) bool { return len(matchesOf([]*search{s}, e.file, Descriptor{p.pid, e.fd})) > 0 })
}

func (x *sleeper) readTable(p process) error {
	dir, err := kern.OpenPlain(p.fs.Path(p.pid, "fd"), os.O_RDONLY)
	if err != nil {
		return err
	}
	defer dir.Close()
	numbers, err := p.fs.FDNumbers(p.pid)
	if err != nil {
		return err
	}
	r, table := reading{process: p, tid: p.pid}, []entry{}
	for _, fd := range numbers {
		e, err := r.entry(dir, fd)
		if err != nil || e.file.name != "" {
			return cmp.Or(err, errors.New("a file is only known by its name, which can change"))
		}
		table = append(table, e)
	}
	x.table = table
	return nil
}

func (x *sleeper) mayMap(p process, s *search) bool {
	if len(s.byObject) == 0 {
		return false
	}
	if x.objects[s.Private] == nil && !x.readAreas(p, s.Private) {
		return true
	}
	for object := range s.byObject {
		if x.objects[s.Private][object] {
			return true
		}
	}
	return false
}

func (x *sleeper) readAreas(p process, private bool) bool {
	objects := map[image.Object]bool{}
	hasMemory, err := p.eachArea(private, func(_ int, _ procfs.Area, o image.Object) { objects[o] = true })
	if !hasMemory || err != nil {
		return false
	}
	x.objects[private] = objects
	return true
}

func (ss *sleepers) mayHaveParked(p process, x *sleeper) bool {
	empty, _ := ss.empty() // without the list, each socket is read
	return slices.ContainsFunc(x.table, func(e entry) bool {
		if !e.socket || empty[e.file.inode] {
			return false
		}
		info, err := p.fs.FDInfo(p.pid, e.fd)
		return err != nil || info.InFlight > 0
	})
}
