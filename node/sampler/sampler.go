// Package sampler measures a node: its load, its memory, and the processes that use its processors.
// Its one invariant: load comes from the kernel's time counters, not from counting runnable tasks
// at one instant. The kernel counts for each task how long it was on a processor or waited for one.
// The load is the growth of these counters over the period. So a task that lives until the next
// sample is counted in full.
//
// A process that starts and ends between two samples is not seen. The young processes that a sample
// finds stand in for the missed ones. Each counts with the fraction of its short life in which it
// was ready.
//
// A thread that wakes up while a CPU quota throttles its cgroup counts as ready until it may run.
// So a mostly sleeping thread adds more load under a quota. This matches the longer wait that its
// user sees.
package sampler

import (
	"fmt"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"mosix/balancer/load"
	"mosix/internal/config"
	"mosix/internal/procfs"
)

// Options configures a Sampler.
type Options struct {
	FS     procfs.FS // the zero value means /proc
	Config config.Config
	// Exclude reports whether a process, such as a keeper, must be left out of the load. It is
	// called once per process in each period. The agent itself is always left out.
	Exclude func(pid int) bool
	// Follow is the total ready time after which a process is "followed": its /proc files stay
	// open, and it appears in Snapshot.Processes. Default: 2 s.
	Follow time.Duration
	// Speed is the speed of a processor, 1 = standard. Default: measured, and saved in the state
	// directory.
	Speed float64
	Log   *slog.Logger
}

// Snapshot is the result of Sample.
type Snapshot struct {
	Load      float64 // ready tasks, averaged over the period, per unit of capacity
	Ready     float64 // ready tasks, averaged over the period
	CPUs      float64 // number of processors, or the CPU quota if that is lower
	Speed     float64 // speed of one processor
	Cores     load.Cores
	MemTotal  uint64 // bytes
	MemFree   uint64 // bytes available without paging
	Period    time.Duration
	Tasks     int       // number of tasks whose counters were read
	Processes []Process // followed processes (see Options.Follow), sorted by PID
	Young     []Process // other processes that compute and have just started or called execve
	// Newborn lists the processes that count in Ready, but are too new for Young. Only PID, Start and
	// ReadyTasks are set.
	Newborn []Process
}

// Process is one process that uses, or wants to use, the processors of this node. A guest appears
// with its PID in the sampler's PID namespace.
type Process = load.Process

// Sampler measures a node, once per period. It is not safe for concurrent use.
type Sampler struct {
	opt     Options
	self    int // the agent's PID in the PID namespace of /proc; 0: unknown
	limits  limits
	speed   float64
	ordered atomic.Uint64 // math.Float64bits of the speed from SetSpeed; 0: none pending
	files   files

	turn   int
	last   time.Duration // time of the last Sample
	procs  map[int]*process
	pids   []int // cached result of list: all PIDs, ascending
	newest int   // most recently allocated PID or TID when pids was read
}

// New prepares the measurement. The first measurement of the processor's speed takes up to 100 ms.
func New(opt Options) (*Sampler, error) {
	if opt.FS.Root == "" {
		opt.FS = procfs.Default
	}
	if opt.Follow == 0 {
		opt.Follow = 2 * time.Second
	}
	if opt.Log == nil {
		opt.Log = slog.Default()
	}
	s := &Sampler{
		opt: opt, speed: opt.Speed, limits: findLimits(opt.Config.Cgroup), procs: map[int]*process{},
		files: newFiles(opt.FS),
	}
	if s.speed <= 0 {
		var err error
		if s.speed, err = Speed(opt.Config.StateDir); err != nil {
			opt.Log.Warn("cannot save the speed of this node: the next start measures it again", "speed", s.speed, "err", err)
		}
	}
	pids, err := opt.FS.PIDs()
	if err != nil {
		return nil, fmt.Errorf("measure load: list processes: %w; is /proc mounted at %s?", err, opt.FS.Root)
	}
	if l, err := os.Readlink(filepath.Join(opt.FS.Root, "self")); err == nil {
		s.self, _ = strconv.Atoi(l)
	}
	s.files.used = clock(opt.FS, s.self)
	s.files.counts = len(pids) == 0 || slices.ContainsFunc(pids, func(pid int) bool {
		_, err := opt.FS.SchedStat(pid, pid)
		return err == nil
	})
	if !s.files.counts {
		opt.Log.Warn("this kernel has no /proc/PID/schedstat: load is counted from the tasks in state R, once per period", "proc", opt.FS.Root)
	}
	return s, nil
}

// Close closes the descriptors.
func (s *Sampler) Close() {
	for pid := range s.procs {
		s.forget(pid)
	}
	s.files.close()
}

// listTurns is the number of periods after which list rereads /proc unconditionally. A process
// created with set_tid of clone3 does not change the last PID in /proc/loadavg.
const listTurns = 16

// list returns all PIDs in ascending order. It rereads /proc only if the kernel has allocated a PID
// or TID since the last read, or every listTurns periods.
func (s *Sampler) list() ([]int, error) {
	newest, ok := s.files.newest() // read first, so the next call finds any later process
	if ok && newest == s.newest && s.turn%listTurns != 0 {
		s.pids = slices.DeleteFunc(s.pids, func(pid int) bool { return s.procs[pid] == nil })
		return s.pids, nil
	}
	pids, err := s.opt.FS.PIDs()
	if err == nil {
		s.pids, s.newest = pids, newest
	}
	return pids, err
}

// Sample measures the period that ended at now, which may come from any monotonic clock. The first
// call only starts the measurement: it returns load 0 and no processes.
func (s *Sampler) Sample(now time.Duration) (Snapshot, error) {
	if v := s.ordered.Swap(0); v != 0 {
		s.speed = math.Float64frombits(v)
	}
	snap := Snapshot{Speed: s.speed, CPUs: s.cpus()}
	if cores, online := machineCores(); snap.CPUs == float64(online) { // a quota or a cpuset may have any of them
		snap.Cores = cores
	}
	up, err := s.files.uptime()
	if err != nil {
		return snap, fmt.Errorf("measure load: %w", err)
	}
	pids, err := s.list()
	if err != nil {
		return snap, fmt.Errorf("measure load: list processes: %w", err)
	}
	if s.turn++; s.turn > 1 {
		snap.Period = now - s.last
	}
	for _, pid := range pids {
		if pid != s.self {
			s.look(pid, now, up, &snap)
		}
	}
	for pid, p := range s.procs {
		if p.turn != s.turn {
			s.forget(pid)
		}
	}
	s.last = now
	snap.Load = snap.Ready / (snap.CPUs * snap.Speed)

	var rss uint64
	for _, p := range snap.Processes {
		rss += p.RSS
	}
	if snap.MemTotal, snap.MemFree, err = s.memory(rss); err != nil {
		return snap, fmt.Errorf("measure memory: %w", err)
	}
	return snap, nil
}

// SetSpeed sets the speed of a processor, from the next sample on.
func (s *Sampler) SetSpeed(v float64) { s.ordered.Store(math.Float64bits(v)) }
