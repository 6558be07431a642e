package record

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"mosix/cmd/mosixctl/queue"
	"mosix/internal/replace"
	"mosix/migrator/checkpoint"
	"mosix/node/api"
)

// State is the content of state.json. Its size does not depend on the number of jobs.
type State struct {
	api.Queue
	Process    checkpoint.Instance `json:"process,omitzero"`
	Log        checkpoint.Text     `json:"joblog,omitempty"`
	Temporary  bool                `json:"temporary,omitempty"`   // Log is in a temporary directory of its own
	Output     checkpoint.Text     `json:"output,omitempty"`      // the file with the printed standard output, if there is one
	DueUnixMS  int64               `json:"due_unix_ms,omitempty"` // the estimated end
	Disposable bool                `json:"disposable,omitempty"`  // the queue has ended, and its record keeps no results
}

// View is the part of a State that commands print.
type View struct {
	api.Queue
	PID    int             `json:"pid,omitempty"` // while the queue runs
	Output checkpoint.Text `json:"output,omitempty"`
	Log    checkpoint.Text `json:"joblog,omitempty"`
}

// View returns the part of s that commands print.
func (s State) View() View {
	v := View{Queue: s.Queue}
	if s.State == api.QueueMoved || s.State == api.QueueRemoved {
		return v
	}
	v.Output = s.Output
	if s.Runs() {
		v.PID = s.Process.PID
	}
	if !s.Temporary {
		v.Log = s.Log
	}
	return v
}

// Runs reports whether the queue has not ended.
func (s State) Runs() bool { return s.State == api.QueueRunning }

// End sets the final state and the exit status.
func (s *State) End(state string, status int) {
	s.State, s.Status = state, &status
	s.Running, s.LeftSeconds, s.DueUnixMS = 0, 0, 0
}

// CheckHere returns an error unless the queue runs on this machine.
func (s State) CheckHere() error {
	switch {
	case s.State == api.QueueMoved:
		return fmt.Errorf("queue %s has moved to %s, and is %s there; give the command on that node", s.Name, s.MovedTo, s.MovedAs)
	case !s.Runs():
		return fmt.Errorf("queue %s does not run: it is %s", s.Name, s.State)
	case !s.Process.Runs():
		return fmt.Errorf("queue %s runs on %s; give the command on that node", s.Name, s.Node)
	}
	return nil
}

func parseState(b []byte) (s State, err error) {
	if err := json.Unmarshal(b, &s); err != nil {
		return State{}, err
	}
	if !s.Runs() && s.Status == nil {
		return State{}, errors.New("the queue has ended without an exit status")
	}
	return s, nil
}

func (r Record) stored() (State, error) {
	if err := queue.CheckOwnDir(r.Dir); err != nil {
		return State{}, err
	}
	b, err := os.ReadFile(r.Path(stateFile))
	if err != nil {
		return State{}, err
	}
	s, err := parseState(b)
	if err != nil {
		return s, fmt.Errorf("%s is damaged (%w); mosixctl jobs remove %s deletes the queue", r.Path(stateFile), err, r.Name())
	}
	s.Name = r.Name()
	return s, nil
}

// State returns the present state. The queue counts as running exactly while its record is locked.
func (r Record) State() (State, error) {
	held, err := r.isHeld() // first, because a queue writes its last state before it unlocks
	if err != nil {
		return State{}, err
	}
	s, err := r.stored()
	switch {
	case err != nil:
		return s, err
	case held:
		s.State, s.Status = api.QueueRunning, nil
		s.LeftSeconds = max(time.Until(time.UnixMilli(s.DueUnixMS)).Seconds(), 0)
	case s.Runs():
		s.End(api.QueueInterrupted, 128+int(syscall.SIGKILL))
	}
	return s, nil
}

// SetState replaces the state on the disk.
func (h *Held) SetState(s State) error {
	b, err := json.Marshal(s)
	if err != nil {
		return err
	}
	return replace.File(h.Path(stateFile), b, 0o600)
}
