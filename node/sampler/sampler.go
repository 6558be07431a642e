// Package sampler measures a node: its load, its memory, and the processes that use its processors.
// Its one invariant: load is measured, not sampled. The kernel counts for each task how long it was
// on a processor or waited for one. The load is the difference over the period. So nothing is lost
// of a task that lives until the next look.
//
// A process that starts and ends between two looks is not seen. The young processes that a look
// does find stand for those that it misses: they count with the share of their own short life in
// which they were ready.
//
// A thread that wakes up while a quota stops its group is ready until the quota lets it run. So a
// thread that mostly sleeps counts for more under a quota than without, just as a user has to wait
// longer for it.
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

	"mosix/internal/config"
	"mosix/internal/procfs"
)

// Options of a Sampler.
type Options struct {
	FS     procfs.FS // zero: /proc
	Config config.Config
	// Exclude reports whether a process is no load of the node, such as a keeper. It is called once
	// for each process and period. The agent itself is always left out.
	Exclude func(pid int) bool
	// Follow is how long a process must have been ready in all before it is followed and reported.
	// Default: 2 s.
	Follow time.Duration
	// Speed of a processor, 1 = standard. Default: measured, and saved in the state directory.
	Speed float64
	Log   *slog.Logger
}

// Snapshot is the result of Sample.
type Snapshot struct {
	Load      float64 // ready tasks, averaged over the period, per unit of capacity
	Ready     float64 // the same, not divided by capacity
	CPUs      float64 // processors, or the share of them that a quota leaves
	Speed     float64 // of one processor
	MemTotal  uint64  // bytes
	MemFree   uint64  // bytes that can be had without paging
	Period    time.Duration
	Tasks     int       // tasks that were looked at
	Processes []Process // those that were ready for Options.Follow in all, by PID
	Young     []Process // other processes that compute and have just started or called execve
}

// Process is one process that uses, or wants to use, the processors of this node. Guests are seen with the number that
// the sampler's own PID namespace gives to them.
type Process struct {
	PID        int
	Start      uint64 // clock ticks since boot: tells it from a later process of the same number
	Command    string
	State      byte // as in ps
	PPID       int
	Session    int
	TTY        int           // device number of its terminal; 0: none
	CPU        time.Duration // used so far, by all its threads
	Ready      time.Duration // on a processor or waiting for one, in all
	ReadyLast  time.Duration // of it, in the last period
	ReadyTasks float64       // its threads that were ready, averaged over the last period
	Age        time.Duration
	RSS        uint64 // bytes
	Threads    int
	Children   int  // number of children whose start was seen
	Young      bool // it computes and has just started or called execve
}

// Sampler measures a node, once per period. It is not safe for concurrent use.
type Sampler struct {
	opt     Options
	self    int // the agent's number in the PID namespace of /proc; 0: not known
	limits  limits
	speed   float64
	ordered atomic.Uint64 // speed from SetSpeed for the next sample, as bits; 0: none
	files   files

	turn   int
	last   time.Duration // time of the last Sample
	procs  map[int]*process
	pids   []int // the processes, ascending, as list has found them
	newest int   // the last PID or TID that the kernel had given when pids was read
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
		files: files{FS: opt.FS, buf: make([]byte, 16<<10), steady: map[string]*steady{}},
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

// listTurns is after how many periods the processes are listed in any case: a process that was
// started with a given PID (set_tid of clone3) does not change the last PID.
const listTurns = 16

// list returns the processes, ascending. It reads the directory only if the kernel has given a
// number to a new process or thread since the last time.
func (s *Sampler) list() ([]int, error) {
	newest, ok := s.files.newest() // before the directory is read: a later process is then found by the next call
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

// Sample measures the period that ended at now, a reading of any clock that does not jump. The
// first call only starts the measurement: it returns load 0 and no processes.
func (s *Sampler) Sample(now time.Duration) (Snapshot, error) {
	if v := s.ordered.Swap(0); v != 0 {
		s.speed = math.Float64frombits(v)
	}
	snap := Snapshot{Speed: s.speed, CPUs: s.cpus()}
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
