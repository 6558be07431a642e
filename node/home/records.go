package home

import (
	"fmt"
	"maps"
	"strings"
	"time"

	"mosix/balancer/agent"
	"mosix/balancer/budget"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/procfs"
	"mosix/internal/tracer"
	"mosix/internal/wire"
	"mosix/migrator/freeze"
	"mosix/migrator/stay"
	"mosix/node/api"
	"mosix/node/control"
	"mosix/node/ferry"
	"mosix/node/history"
	"mosix/node/metrics"
)

// record is a Home's state of one process.
type record struct {
	id id.Process

	// Home.mu guards the fields below.
	State
	passing bool          // the process comes home only to move on to another node
	leg     *api.Move     // its last homecoming
	wayOut  time.Duration // duration of its last move from home
	settled time.Time     // when Account got its last stay
	used    image.Usage   // CPU time on other nodes up to the last homecoming
	usedBy  map[id.HomePID]image.Usage
}

// State describes a process that has moved, or is moving.
type State struct {
	Target      id.Node // target of the Order in progress, or ""
	Moves       int
	Recalled    bool // it last came home for another reason than a call of its own
	Epoch       id.Epoch
	LockedUntil time.Time // end of the lock that follows a homecoming for a system call
	LastHome    time.Time
	Left        map[id.Node]time.Time // when the process last left each host
	UID         uint32
	Command     string
	Account     agent.Account
	Writes      agent.Writes // as measured by the last attempt to leave
	Meter       *ferry.Meter // follows the move under way, or is nil

	away *away // nil: at home

	// The fields below are set only in copies, by stateLocked and complete.
	view    stay.View
	Moving  bool
	Process id.Process
	Used    time.Duration // CPU time on other nodes up to the last homecoming
	// These fields are set only while the process is away.
	Where      id.Node       // its host; "": it is at home
	Privileged bool          // it left with root's rights
	CPU        time.Duration // total CPU time, as the host reports it
	Traffic    wire.TrafficBody
	Copy       Copy
}

// Copy describes the copy that home keeps of a process that is away.
type Copy struct {
	At  time.Time // when the copy was taken; zero: there is none
	Why string    // a sentence that says why there is none
}

// stateLocked returns the state of a process, except for the fields that away.mu guards.
func (h *Home) stateLocked(r *record, now stay.Time) State {
	s := r.State
	s.view = h.machine.View(r.id, now)
	s.Moving = s.view.Moving
	s.Process, s.Used, s.Left = r.id, time.Duration(r.used.Run), maps.Clone(r.Left)
	if a := r.away; a != nil {
		s.Where, s.Privileged = a.where, a.privileged
	}
	return s
}

// complete adds the fields that away.mu guards. It is called without Home.mu, so that waiting for
// one process's lock never delays other processes.
func (s *State) complete() {
	if a := s.away; a != nil {
		a.mu.Lock()
		s.CPU, s.Traffic = a.cpu, a.traffic
		a.mu.Unlock()
		s.Copy = a.copies.describe(s.view)
	}
}

// record finds or makes the record of a process.
func (h *Home) record(p id.Process) *record {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.recordLocked(p)
}

func (h *Home) recordLocked(p id.Process) *record {
	r := h.records[p]
	if r == nil {
		r = &record{id: p, State: State{Left: map[id.Node]time.Time{}}}
		h.records[p] = r
	}
	return r
}

// setTarget sets State.Target until done is called. If two orders compete, the target of the first
// order stays.
func (h *Home) setTarget(p id.Process, to id.Node) (done func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	r := h.recordLocked(p)
	if r.Target != "" {
		return func() {}
	}
	r.Target = to
	return func() {
		h.mu.Lock()
		r.Target = ""
		h.mu.Unlock()
		h.tidy(r)
	}
}

// follow returns a meter for a move of the processes rs. Their states show it until done is called.
func (h *Home) follow(rs ...*record) (m *ferry.Meter, done func()) {
	set := func(m *ferry.Meter) {
		h.mu.Lock()
		defer h.mu.Unlock()
		for _, r := range rs {
			r.Meter = m
		}
	}
	m = &ferry.Meter{}
	set(m)
	return m, func() { set(nil) }
}

// tidy removes the record of a process about which no move has found out anything.
func (h *Home) tidy(r *record) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if r.Moves == 0 && r.Writes.Rate == 0 && h.isUnusedLocked(r) && h.records[r.id] == r {
		delete(h.records, r.id)
	}
}

func (h *Home) isUnusedLocked(r *record) bool {
	return r.Target == "" && h.machine.View(r.id, uptime()).Phase == stay.AtHome
}

// sweep removes the records of processes that have ended at home.
func (h *Home) sweep() {
	for _, s := range h.All() {
		if s.away != nil || s.Moving || exists(s.Process) {
			continue
		}
		h.mu.Lock()
		if r := h.records[s.Process]; r != nil && h.isUnusedLocked(r) {
			delete(h.records, r.id)
		}
		h.mu.Unlock()
	}
}

// moved counts a move of a process of this home and enters it into the history. If the process came
// home only to go on to another host, both parts are one entry.
func (h *Home) moved(r *record, m api.Move, direction string, st ferry.Stats) {
	h.Metrics.MoveDone(metrics.Move{Result: m.Result, Direction: direction, Cause: m.Cause, Freeze: st.Freeze, Total: st.Total, Bytes: st.Bytes, Rounds: st.Rounds})
	h.book.with(func(k *budget.Book) { k.Moved(r.id, st.Bytes, direction == metrics.Home) })
	if direction == metrics.Home && m.Result == api.ResultMoved {
		h.mu.Lock()
		r.leg = &m
		passing := r.passing
		h.mu.Unlock()
		if passing {
			return
		}
	}
	h.remember(r, m)
}

// remember enters a move into the history.
func (h *Home) remember(r *record, m api.Move) {
	m.EndedUnixMS = time.Now().UnixMilli()
	if st, err := procfs.Default.Stat(int(r.id.PID)); err == nil && st.Start == r.id.Start {
		m.Name = st.Comm
	}
	if m.Refusals == nil {
		m.Refusals = image.Refusals{}
	}
	h.mu.Lock()
	if m.Result == api.ResultMoved {
		r.Moves++
	}
	uid := r.UID
	h.history = append(h.history, control.Move{UID: uid, Move: m})
	if len(h.history) > 2000 {
		h.history = append([]control.Move(nil), h.history[1000:]...)
	}
	h.mu.Unlock()
	h.Watcher.Moved(r.id, uid, m)
	h.Event(api.Event{Kind: api.EventMove, PID: m.PID, Home: m.Home, To: m.To, Text: moveText(m), Summary: fmt.Sprintf("%s %s", r.id, history.Move(m))})
}

func exists(p id.Process) bool {
	start, err := freeze.StartTime(int(p.PID))
	return err == nil && start == p.Start
}

// IsAlive reports whether a process of this node exists and is not a zombie.
func IsAlive(p id.Process) bool {
	st, err := procfs.Default.Stat(int(p.PID))
	return err == nil && st.Start == p.Start && st.State != 'Z' && st.State != 'X'
}

// isEnding reports whether a process has ended or was killed. It becomes a zombie only when its memory is free.
func isEnding(p id.Process) bool { return lifeOf(p) != stay.Alive }

func lifeOf(p id.Process) stay.Life {
	switch {
	case !IsAlive(p):
		return stay.Dead
	case tracer.IsKilled(int(p.PID)):
		return stay.Dying
	}
	return stay.Alive
}

// moveText describes a move that has ended.
func moveText(m api.Move) string {
	p := id.Process{Home: m.Home, PID: m.PID}
	if m.Cause == api.CauseLost {
		return fmt.Sprintf("%s has ended: %s", p, m.Error)
	}
	if m.Call != "" {
		m.Cause += ", " + m.Call
	}
	switch m.Result {
	case api.ResultMoved:
		return fmt.Sprintf("%s moved from %s to %s (%s): frozen for %.1f ms, %.1f ms in all", p, m.From, m.To, m.Cause, m.FreezeMS, m.TotalMS)
	case api.ResultRefused:
		var why []string
		for _, r := range m.Refusals { // omit the evidence, which only the owner may read
			why = append(why, r.Why)
		}
		return fmt.Sprintf("%s did not go from %s to %s (%s): %s", p, m.From, m.To, m.Cause, strings.Join(why, "; "))
	}
	return fmt.Sprintf("%s did not get from %s to %s (%s); mosixctl moves says why", p, m.From, m.To, m.Cause)
}
