// Package watchdogs notices which processes read the CPU time or memory of a job in /proc. Package
// balancer/watchdog judges them. The one invariant: no reader waits for the agent.
package watchdogs

import (
	"context"
	"errors"
	"os"
	"sync"
	"time"

	"mosix/balancer/watchdog"
	"mosix/internal/id"
	"mosix/internal/kern"
)

// Table has the jobs whose readers are noticed. The zero value follows no job until Run is called.
type Table struct {
	mu     sync.Mutex
	events *kern.Fanotify
	jobs   map[id.Process]*job
	files  map[kern.Inode]*file
}

// job is a followed process. Table.mu guards it.
type job struct {
	id     id.Process
	files  []*file
	looks  watchdog.Record
	reaped uint64 // the last result of reapedAround
}

// file is a watched file in /proc.
type file struct {
	handle *os.File
	inode  kern.Inode
	name   string
	job    *job // nil for a file of PID 1
}

func now() time.Duration { return time.Duration(kern.Now(kern.ClockBoottime)) }

// Run notices readers until ctx ends. It calls watched after each read of a job that must be at
// home. It returns an error if the kernel does not offer fanotify to this program.
func (t *Table) Run(ctx context.Context, watched func(id.Process)) error {
	events, err := kern.FanotifyOpen()
	if err != nil {
		return err
	}
	t.mu.Lock()
	t.events, t.jobs, t.files = events, map[id.Process]*job{}, map[kern.Inode]*file{}
	t.watchLocked(nil, openFiles(1))
	t.mu.Unlock()
	context.AfterFunc(ctx, t.close)

	known, self := readers{}, os.Getpid()
	var pace pace
	for {
		reads, err := events.Next()
		if errors.Is(err, os.ErrClosed) { // other errors concern a process that has ended
			return nil
		}
		for _, read := range reads {
			if read.PID == self || read.PID == 0 {
				continue
			}
			if p, ok := t.judge(known.find(read.PID), read.File); ok {
				watched(p)
			}
			pace.reads++
		}
		if pace.finishSecond() {
			known.forgetOld()
		}
	}
}

// pace limits the work that a reader in a tight loop can cause.
type pace struct {
	began time.Time
	reads int
}

// finishSecond reports whether a second is over. After too many reads it waits for that.
func (p *pace) finishSecond() bool {
	const mostReads = 1000
	rest := time.Second - time.Since(p.began)
	if rest > 0 && p.reads < mostReads {
		return false
	}
	time.Sleep(rest)
	*p = pace{began: time.Now()}
	return true
}

// judge enters a read of the file inode. ok says that the read has counted, and its job p is watched.
func (t *Table) judge(r *reader, inode kern.Inode) (p id.Process, ok bool) {
	t.mu.Lock()
	f := t.files[inode]
	t.mu.Unlock()
	if f == nil {
		return p, false
	}
	if f.job == nil {
		r.listed[f.name] = true
		return p, false
	}
	j := f.job
	line := jobLine(j.id)
	if len(line) == 0 {
		return p, false
	}
	facts := watchdog.Reader{Line: r.line, Args: r.args, Lists: r.listed[f.name]}
	if len(r.line) == 0 {
		facts.Reaped = t.noteReaped(j, line)
	}
	interest := watchdog.Judge(line, facts)
	t.mu.Lock()
	defer t.mu.Unlock()
	j.looks.Note(interest, now())
	return j.id, interest != watchdog.None && j.looks.Watched(now())
}

// noteReaped reports whether a process around the job has waited for a child since the last call.
func (t *Table) noteReaped(j *job, line watchdog.Line) bool {
	reaped := reapedAround(line)
	t.mu.Lock()
	defer t.mu.Unlock()
	changed := reaped != j.reaped
	j.reaped = reaped
	return changed
}

// Watched reports whether p must be at home. It does not block.
func (t *Table) Watched(p id.Process) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	j := t.jobs[p]
	return j != nil && j.looks.Watched(now())
}

// FollowLeaving follows a process that is about to leave. The children that its supervisors have
// waited for until now cannot be later readers.
func (t *Table) FollowLeaving(p id.Process) {
	j, line := t.follow(p), jobLine(p)
	if j != nil && len(line) > 0 {
		t.noteReaped(j, line)
	}
}

// FollowOnly follows the processes ps. It forgets all others, unless they were recently watched.
func (t *Table) FollowOnly(ps []id.Process) {
	wanted := map[*job]bool{}
	for _, p := range ps {
		wanted[t.follow(p)] = true
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, j := range t.jobs {
		stays := wanted[j] || j.looks.Matters(now()) && exists(j.id)
		if !stays {
			t.forgetLocked(j.files)
			delete(t.jobs, j.id)
		}
	}
}

// follow returns the job of p, or nil if Run is not running.
func (t *Table) follow(p id.Process) *job {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.events == nil || t.jobs[p] != nil {
		return t.jobs[p]
	}
	j := &job{id: p}
	if line := jobLine(p); len(line) > 0 {
		j.reaped = reapedAround(line) // children that have ended before cannot be readers
	}
	j.files = t.watchLocked(j, openFiles(int(p.PID)))
	t.jobs[p] = j
	return j
}

// watchLocked returns those of files that it could watch for j, and closes the others.
func (t *Table) watchLocked(j *job, files []*file) (watched []*file) {
	for _, f := range files {
		inode, err := t.events.Watch(f.handle)
		if err != nil || t.files[inode] != nil {
			f.handle.Close()
			continue
		}
		f.inode, f.job = inode, j
		t.files[inode] = f
		watched = append(watched, f)
	}
	return watched
}

func (t *Table) forgetLocked(files []*file) {
	for _, f := range files {
		t.events.Forget(f.handle)
		f.handle.Close()
		delete(t.files, f.inode)
	}
}

func (t *Table) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.events.Close()
	for _, f := range t.files {
		f.handle.Close()
	}
	t.events, t.jobs, t.files = nil, nil, nil
}
