// Package history remembers what mosix has done with each process, and puts moves and decisions into
// sentences. Its one invariant: text of a user goes only into the fields that api.History.Hide
// removes, so every user may read the rest.
package history

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"mosix/internal/id"
	"mosix/node/api"
)

// Limits of a Log. Processes that still run are never forgotten.
const (
	mostEnded = 1000
	mostSteps = 30
	mostText  = 400 // bytes of a command or a sentence
	mostPath  = 4096
)

// lossShown is for how long a lost process is a warning of mosixctl status.
const lossShown = 24 * time.Hour

// Log holds the histories of one home, oldest first. It is stored as JSON.
type Log struct {
	Jobs []Job `json:"jobs"`
}

// Job is the history of one process.
type Job struct {
	Start uint64 `json:"start"` // see id.Process
	UID   uint32 `json:"uid"`
	api.History
}

// Process returns the identity of the job's process.
func (j *Job) Process() id.Process { return id.Process{Home: j.Home, PID: j.PID, Start: j.Start} }

// Latest returns the last job that had this PID, or nil. Begin and End invalidate the result.
func (l *Log) Latest(pid id.HomePID) *Job {
	for i := range slices.Backward(l.Jobs) {
		if l.Jobs[i].PID == pid {
			return &l.Jobs[i]
		}
	}
	return nil
}

// Find returns the job of p, or nil. Begin and End invalidate the result.
func (l *Log) Find(p id.Process) *Job {
	for i := range slices.Backward(l.Jobs) {
		if l.Jobs[i].Process() == p {
			return &l.Jobs[i]
		}
	}
	return nil
}

// Begin returns the job of the running process p, and creates it if necessary.
func (l *Log) Begin(p id.Process, uid uint32, user, command string) *Job {
	j := l.Find(p)
	if j == nil || j.End != nil {
		l.Jobs = append(l.Jobs, Job{Start: p.Start, History: api.History{PID: p.PID, Home: p.Home, Where: p.Home, Steps: []api.Step{}}})
		j = &l.Jobs[len(l.Jobs)-1]
	}
	j.UID, j.User, j.Command = uid, user, cut(command)
	return j
}

// Note adds a step. A full history keeps its first step and the latest ones.
func (j *Job) Note(now time.Time, summary, detail string) {
	if len(j.Steps) >= mostSteps {
		j.Steps = slices.Delete(j.Steps, 1, 2)
		j.Omitted++
	}
	j.Steps = append(j.Steps, api.Step{UnixMS: now.UnixMilli(), Summary: cut(summary), Detail: cut(detail)})
}

// Moved adds a move that succeeded or failed.
func (j *Job) Moved(now time.Time, m api.Move) {
	switch {
	case m.Result == api.ResultMoved:
		j.Moves++
		j.Note(now, "It "+Move(m), strings.TrimSuffix(fmt.Sprintf("frozen for %.1f ms, %.1f ms in all, %d bytes; %s", m.FreezeMS, m.TotalMS, m.Bytes, m.Reason), "; "))
	case m.Result == api.ResultFailed && m.Cause != api.CauseLost: // End reports a loss
		j.Note(now, fmt.Sprintf("It did not get from %s to %s.", m.From, m.To), "")
		j.Steps[len(j.Steps)-1].Error = cut(m.Error)
	}
}

// Stay names a process that is away, and its host.
type Stay struct {
	Process id.Process
	UID     uint32
	Host    id.Node
}

// Work is what a guest has done since the previous report of its host.
type Work struct {
	Span, CPU time.Duration
	Talk      float64 // seconds of waiting for home per CPU second
}

// Ending is what the agent knows about the end of a process.
type Ending struct {
	Known  bool
	Status int        // as wait4 gives it
	Signal string     // name of the signal in Status
	Lost   string     // why it has ended, if it would have survived at home
	Saved  *api.Saved // the agent kills it after this checkpoint
}

// End records the end of p, unless it is already recorded.
func (l *Log) End(now time.Time, p id.Process, e Ending) {
	j := l.Find(p)
	if j == nil || j.End != nil {
		return
	}
	end := &api.End{UnixMS: now.UnixMilli(), Summary: fmt.Sprintf("It ended on %s. The agent did not learn its exit status.", j.Where)}
	if signal := e.Status & 0x7f; e.Known && signal != 0 {
		end.Signal, end.Summary = signal, fmt.Sprintf("It was ended on %s by signal %d (%s).", j.Where, signal, e.Signal)
	} else if e.Known {
		status := e.Status >> 8 & 0xff
		end.ExitStatus, end.Summary = &status, fmt.Sprintf("It ended on %s with status %d.", j.Where, status)
	}
	if e.Lost != "" {
		end.Lost, end.Summary = true, cut(fmt.Sprintf("It was lost, because it had no copy at home: %s.", e.Lost))
	}
	if s := e.Saved; s != nil {
		end.Saved = &api.Saved{Dir: s.Dir[:min(len(s.Dir), mostPath)], Node: cut(s.Node)}
		end.Summary = fmt.Sprintf("It was saved in a checkpoint, and then ended on %s.", j.Where)
	}
	j.End = end
	l.forget()
}

// forget removes one ended job if there are too many. The short children of guests must not displace
// the other jobs, so the oldest job that never moved, and was neither lost nor saved, goes first.
func (l *Log) forget() {
	ended, plain, oldest, oldestPlain := 0, 0, -1, -1
	older := func(i, than int) bool { return than < 0 || l.Jobs[i].End.UnixMS < l.Jobs[than].End.UnixMS }
	for i := range l.Jobs {
		j := &l.Jobs[i]
		if j.End == nil {
			continue
		}
		if ended++; older(i, oldest) {
			oldest = i
		}
		if j.Moves == 0 && !j.End.Lost && j.End.Saved == nil {
			if plain++; older(i, oldestPlain) {
				oldestPlain = i
			}
		}
	}
	if plain > mostEnded/10 {
		oldest = oldestPlain
	}
	if ended > mostEnded {
		l.Jobs = slices.Delete(l.Jobs, oldest, oldest+1)
	}
}

// Warnings returns one warning for each host with which processes were lost in the last day.
func (l *Log) Warnings(now time.Time) (ws []api.Warning) {
	lost, hosts := map[id.Node][]*Job{}, []id.Node{}
	for i := range l.Jobs {
		if j := &l.Jobs[i]; j.End != nil && j.End.Lost && now.Sub(time.UnixMilli(j.End.UnixMS)) < lossShown {
			if lost[j.Where] = append(lost[j.Where], j); len(lost[j.Where]) == 1 {
				hosts = append(hosts, j.Where)
			}
		}
	}
	for _, host := range hosts {
		last := slices.MaxFunc(lost[host], func(a, b *Job) int { return int(a.End.UnixMS - b.End.UnixMS) })
		text := fmt.Sprintf("Process %d of %s was lost on %s (%s)", last.PID, last.User, host, time.UnixMilli(last.End.UnixMS).In(now.Location()).Format("Mon 15:04"))
		if more := len(lost[host]) - 1; more > 0 {
			text += fmt.Sprintf(", and %d more in the last 24 hours", more)
		}
		ws = append(ws, api.Warning{What: api.WarnLost, Node: host, Text: fmt.Sprintf("%s. mosixctl explain %d says why.", text, last.PID)})
	}
	return ws
}

func cut(s string) string {
	if len(s) <= mostText {
		return s
	}
	return strings.ToValidUTF8(s[:mostText], "") + "…"
}
