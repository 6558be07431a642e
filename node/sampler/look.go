package sampler

import (
	"time"

	"mosix/internal/mem"
	"mosix/internal/procfs"
)

const (
	// coldAfter is the number of consecutive idle samples after which a process is cold. A cold
	// process is read less often, unless its CPU time shows that it computes.
	coldAfter = 8
	// coldTurns is the number of periods between two reads of a cold process. Its activity in
	// between is counted at the next read, as an average.
	coldTurns = 4
	// youth is the number of periods for which a process is young after its start or last execve. A
	// young process counts as computing if it was ready for at least youngReady in one period.
	youth      = 3
	youngReady = 100 * time.Millisecond
	// idle is the average number of ready tasks below which a process counts as idle.
	idle = 0.002
	// slack is the tolerance for the age of a process. Start times have a resolution of 10 ms, and
	// reading all processes takes time.
	slack = 50 * time.Millisecond
)

// process is the sampler's record of a process.
type process struct {
	pid      int
	turn     int           // Sampler.turn of the last sample that listed the process
	looked   time.Duration // when its counters were last read or known to be unchanged
	used     time.Duration // its CPU time just before its counters were last read
	idle     int           // number of consecutive samples in which it was idle
	excluded bool          // Options.Exclude returned true for it
	info     procfs.Stat
	stat     kept          // descriptor of its stat file
	tasks    map[int]*task // its threads, keyed by TID
	ready    time.Duration // total ready time of all its threads at the last read
	dead     procfs.SchedStat
	children int           // number of children whose start was seen
	executed time.Duration // when its command name changed, by execve; 0: never
}

// task is one thread.
type task struct {
	turn int
	last procfs.SchedStat
	file kept // descriptor of its schedstat file
}

// look measures one process, and adds it to the snapshot.
func (s *Sampler) look(pid int, now, up time.Duration, snap *Snapshot) {
	p := s.procs[pid]
	young := p == nil
	if young {
		info, err := s.files.info(pid, nil)
		if err != nil {
			return // it has ended
		}
		p = &process{pid: pid, info: info, looked: s.last, tasks: map[int]*task{}}
		s.procs[pid] = p
	}
	p.turn = s.turn
	excluded := s.opt.Exclude != nil && s.opt.Exclude(pid)
	included := p.excluded && !excluded // for example a pooled process that has become a guest
	if p.excluded = excluded; excluded {
		return
	}
	age := max(0, up-time.Duration(p.info.Start)*procfs.Tick)
	elapsed := now - p.looked
	var used time.Duration
	known := false
	if s.files.used != nil {
		var err error
		used, err = s.files.used(pid)
		known = err == nil
	}
	if s.files.counts && !young && !included && s.rests(p, known, used-p.used, now) {
		s.report(p, 0, 0, age, snap)
		return
	}
	grown, tasks, ok := s.advance(p, elapsed)
	if !ok {
		// it has ended; if its PID is in use again, the next sample finds the new process
		s.forget(pid)
		s.newest = 0
		return
	}
	p.looked, p.used = now, used
	snap.Tasks += tasks
	if included || young && (s.turn == 1 || age > elapsed+slack) {
		return // its earlier CPU time does not count for this period
	}
	if young {
		if parent := s.procs[p.info.PPID]; parent != nil {
			parent.children++
		}
		// The average over the process's short life counts for the whole period. It stands in for
		// other processes that started and ended between two samples.
		elapsed = min(elapsed, max(age, procfs.Tick))
		grown = min(grown, time.Duration(tasks)*elapsed)
	}
	if elapsed <= 0 {
		return
	}
	average := float64(grown) / float64(elapsed)
	snap.Ready += average
	if young && grown < youngReady && average >= idle {
		snap.Newborn = append(snap.Newborn, Process{PID: pid, Start: p.info.Start, ReadyTasks: average})
	}
	if p.idle++; average >= idle {
		p.idle = 0
	}
	if p.ready >= s.opt.Follow {
		s.refresh(p, &p.stat, now)
	}
	s.report(p, grown, average, age, snap)
}

// rests reports whether this sample can skip the counters of a process, because it has not run or
// is cold. ran is the CPU time used since the counters were last read; it is valid only if known is
// true.
func (s *Sampler) rests(p *process, known bool, ran, now time.Duration) bool {
	turn := (s.turn+p.pid)%coldTurns == 0
	if known && ran == 0 {
		p.looked = now
		p.idle++
		if turn && p.ready >= s.opt.Follow {
			s.refresh(p, &p.stat, now) // its RSS can change while it does not run
		}
		return true
	}
	if turn || p.idle < coldAfter {
		return false
	}
	if s.files.used == nil {
		return true
	}
	return known && float64(ran) < idle*float64(now-p.looked)
}

// advance reads the counters of all threads of a process and returns by how much their ready time
// grew.
func (s *Sampler) advance(p *process, elapsed time.Duration) (grown time.Duration, tasks int, ok bool) {
	tids, err := s.files.tids(p.pid, len(p.tasks) <= 1)
	if err != nil {
		return 0, 0, false
	}
	follow := p.ready >= s.opt.Follow
	var live time.Duration
	for _, tid := range tids {
		t := p.tasks[tid]
		if t == nil {
			t = &task{}
		}
		var st procfs.SchedStat
		if s.files.counts {
			st, err = s.files.counters(p.pid, tid, &t.file, follow)
		} else {
			st, err = s.files.guess(p.pid, tid, t.last, elapsed)
		}
		if err != nil {
			continue // it has ended since it was listed
		}
		if st.Ready() < t.last.Ready() {
			return 0, 0, false // its TID belongs to another thread now
		}
		grown += st.Ready() - t.last.Ready()
		live += st.Ready()
		t.last, t.turn = st, s.turn
		p.tasks[tid] = t
		tasks++
	}
	for tid, t := range p.tasks {
		if t.turn != s.turn {
			p.dead.CPU += t.last.CPU
			p.dead.Wait += t.last.Wait
			s.files.drop(&t.file)
			delete(p.tasks, tid)
		}
	}
	p.ready = live + p.dead.Ready()
	return grown, tasks, tasks > 0
}

// refresh reads the stat file of a process again. If k is not nil, the descriptor stays open in k.
func (s *Sampler) refresh(p *process, k *kept, now time.Duration) {
	info, err := s.files.info(p.pid, k)
	if err != nil {
		return
	}
	if info.Comm != p.info.Comm {
		p.executed = now
	}
	p.info = info
}

// report adds a process to the snapshot if it is followed, or young and computing.
func (s *Sampler) report(p *process, grown time.Duration, average float64, age time.Duration, snap *Snapshot) {
	followed := p.ready >= s.opt.Follow
	if p.info.Flags&procfs.FlagKthread != 0 || !followed && grown < youngReady {
		return
	}
	began := age
	if !followed {
		s.refresh(p, nil, p.looked)
	}
	if p.executed != 0 {
		began = min(began, p.looked-p.executed)
	}
	young := grown >= youngReady && began <= youth*snap.Period
	if !followed && !young {
		return
	}
	cpu := p.dead.CPU
	for _, t := range p.tasks {
		cpu += t.last.CPU
	}
	// The stat file also counts threads that started and ended between two samples, but only in
	// units of 10 ms.
	counted := p.info.CPU()
	x := Process{
		PID: p.pid, Start: p.info.Start, Command: p.info.Comm, State: p.info.State, PPID: p.info.PPID, Session: p.info.Session, TTY: int(p.info.TTY),
		CPU: max(cpu, counted), Ready: max(p.ready, counted), ReadyLast: grown, ReadyTasks: average, Age: age, RSS: uint64(p.info.RSSPages) * mem.PageSize,
		Threads: len(p.tasks), Children: p.children, Young: young,
	}
	if followed {
		snap.Processes = append(snap.Processes, x)
	} else {
		snap.Young = append(snap.Young, x)
	}
}

// forget removes a process that has ended, and closes its descriptors.
func (s *Sampler) forget(pid int) {
	p := s.procs[pid]
	for _, t := range p.tasks {
		s.files.drop(&t.file)
	}
	s.files.drop(&p.stat)
	delete(s.procs, pid)
}
