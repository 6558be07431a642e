package records

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/node/api"
	"mosix/node/control"
	"mosix/node/history"
)

// histories keeps the history of each process of this home that has been away.
type histories struct {
	mu      sync.Mutex
	log     history.Log
	changed bool                    // log has changed since it was saved
	running map[id.Process]*os.File // pidfds of the jobs that have not ended; nil if none could be opened
}

// resume takes over the log of an earlier agent.
func (h *histories) resume(log history.Log) {
	h.log, h.running = log, map[id.Process]*os.File{}
	for i := range log.Jobs {
		j := &log.Jobs[i]
		if j.End == nil {
			h.running[j.Process()] = pidfdOf(j.Process())
		}
		for k := range j.Steps { // an older agent wrote this advice, but its moves are gone
			j.Steps[k].Summary = strings.Replace(j.Steps[k].Summary, "; mosixctl moves says why", "", 1)
		}
	}
}

// pidfdOf returns a pidfd of p, or nil if p has ended.
func pidfdOf(p id.Process) *os.File {
	f, err := kern.PidfdOpen(int(p.PID))
	if err != nil {
		return nil
	}
	if st, err := procfs.Default.Stat(int(p.PID)); err != nil || st.Start != p.Start {
		f.Close()
		return nil
	}
	return f
}

// left notes that a process is away.
func (h *histories) left(s history.Stay, command string) {
	user := control.UserName(s.UID)
	name, _ := procfs.Default.Comm(int(s.Process.PID)) // fails only if the process has ended
	h.mu.Lock()
	defer h.mu.Unlock()
	j := h.log.Begin(s.Process, s.UID, user, command)
	j.Name, j.Where, h.changed = name, s.Host, true
	if h.running[s.Process] == nil {
		h.running[s.Process] = pidfdOf(s.Process)
	}
}

// begin gives the running process p a history, even if it has never moved. It reports whether that is new.
func (h *histories) begin(p id.Process) (isNew bool) {
	pid := int(p.PID)
	st, err := procfs.Default.Status(pid)
	words, _ := procfs.Default.Cmdline(pid) // these fail only if the process has ended
	name, _ := procfs.Default.Comm(pid)     // likewise
	uid := procfs.Default.User(&st)
	user := control.UserName(uid)
	h.mu.Lock()
	defer h.mu.Unlock()
	if isNew = err == nil && h.log.Find(p) == nil; isNew {
		h.running[p] = pidfdOf(p)
	}
	if err == nil {
		h.log.Begin(p, uid, user, strings.Join(words, " ")).Name = name
	}
	return isNew
}

// Arrived records that p has moved here for good, unless it has a history. dir gets its exit status.
func (h *histories) Arrived(p id.Process, dir string) (isNew bool) {
	if isNew = h.begin(p); isNew {
		h.update(p, func(j *history.Job) { j.Note(time.Now(), "It moved here for good.", "mosixctl checkpoints "+dir) })
	}
	return isNew
}

// Saved records the end of a job that the agent is about to kill after a checkpoint.
func (h *histories) Saved(root id.Process, job []id.Process, where api.Saved) {
	h.begin(root)
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, p := range job {
		h.endLocked(p, history.Ending{Known: true, Status: int(syscall.SIGKILL), Saved: &where})
	}
}

// update calls change with the job of p, if it has one.
func (h *histories) update(p id.Process, change func(*history.Job)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if j := h.log.Find(p); j != nil {
		change(j)
		h.changed = true
	}
}

// ended records the end of a process that was away.
func (h *histories) ended(p id.Process, e history.Ending) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.endLocked(p, e)
}

// endLocked records the end of p. If e lacks the status, it asks the kernel.
func (h *histories) endLocked(p id.Process, e history.Ending) {
	if st, err := procfs.Default.Stat(int(p.PID)); !e.Known && err == nil && st.Start == p.Start && st.State == 'Z' {
		e.Status, e.Known = st.ExitStatus, true
	}
	if f := h.running[p]; f != nil {
		if !e.Known {
			e.Status, e.Known = kern.ReapedStatus(f)
		}
		f.Close()
	}
	delete(h.running, p)
	e.Signal = kern.SignalName(e.Status & 0x7f)
	h.log.End(time.Now(), p, e)
	h.changed = true
}

// NoticeEnds records the end of processes that have ended at home, or while no agent ran.
func (r *Past) NoticeEnds() {
	h := &r.histories
	h.mu.Lock()
	defer h.mu.Unlock()
	for p, f := range h.running {
		var ended bool
		if f == nil {
			st, err := procfs.Default.Stat(int(p.PID))
			ended = err != nil || st.Start != p.Start || st.State == 'Z' || st.State == 'X'
		} else {
			ended, _ = kern.PidfdWait(f, 0) // after an error the next call tries again
		}
		if ended && !r.earnings.isAway(p) { // otherwise Past.Ended will know more
			h.endLocked(p, history.Ending{})
		}
	}
}

// History returns the history of the process with this PID, or of the last one that had it.
func (r *Past) History(pid id.HomePID) (control.History, error) {
	r.NoticeEnds()
	present, err := procfs.Default.Stat(int(pid))
	h := &r.histories
	h.mu.Lock()
	defer h.mu.Unlock()
	j := h.log.Latest(pid)
	if j == nil || err == nil && present.Start != j.Start {
		return control.History{}, fmt.Errorf("process %d has no history: %w", pid, control.ErrNoProcess)
	}
	out := control.History{UID: j.UID, History: j.History}
	out.Steps = slices.Clone(j.Steps)
	return out, nil
}

// EndOf reports whether p has ended, also if another process has its PID now. summary says how; it is
// empty if the history of p is forgotten.
func (r *Past) EndOf(p id.Process) (summary string, ended bool) {
	r.NoticeEnds()
	h := &r.histories
	h.mu.Lock()
	defer h.mu.Unlock()
	j := h.log.Find(p)
	switch {
	case j == nil:
		return "", true
	case j.End == nil:
		return "", false
	}
	return j.End.Summary, true
}

// EndedJobs returns the jobs that have ended, as in api.Ended. A pid of 0 selects all.
func (r *Past) EndedJobs(pid id.HomePID) (all []control.History) {
	r.NoticeEnds()
	h := &r.histories
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, j := range h.log.Jobs {
		if pid == 0 {
			j.Steps, j.Omitted = []api.Step{}, j.Omitted+len(j.Steps)
		}
		if j.End != nil && (pid == 0 || j.PID == pid) {
			j.Steps = slices.Clone(j.Steps)
			all = append(all, control.History{UID: j.UID, History: j.History})
		}
	}
	slices.SortStableFunc(all, func(a, b control.History) int { return cmp.Compare(a.End.UnixMS, b.End.UnixMS) })
	return all
}

// Losses returns the warnings about lost processes.
func (h *histories) Losses() []api.Warning {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.log.Warnings(time.Now())
}
