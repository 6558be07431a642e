package api

import (
	"slices"

	"mosix/internal/id"
)

// History answers GET /v1/history?pid=N: what mosix has done with a process, which may have ended.
// Only a process that has run on another node, or that a checkpoint has ended, has a history.
type History struct {
	PID     id.HomePID `json:"pid"`
	Home    id.Node    `json:"home"`
	User    string     `json:"user"`
	Command string     `json:"command"`
	Name    string     `json:"name,omitempty"`   // the kernel's name of the program; old records have none
	Hidden  bool       `json:"hidden,omitempty"` // it belongs to another user: see Hide
	Where   id.Node    `json:"where"`            // where it runs, or has ended
	Moves   int        `json:"moves"`
	Steps   []Step     `json:"steps"`                   // oldest first
	Omitted int        `json:"omitted_steps,omitempty"` // number of steps that are missing after the first
	Gain    Gain       `json:"gain"`                    // of the stays on other nodes that have ended
	End     *End       `json:"end,omitempty"`           // nil: it still runs
}

// Step is one thing that happened to a process.
type Step struct {
	UnixMS  int64  `json:"unix_ms"`
	Summary string `json:"summary"`          // a sentence for people
	Detail  string `json:"detail,omitempty"` // the figures behind it
	Error   string `json:"error,omitempty"`  // why a move has failed
}

// End says how a process has ended.
type End struct {
	UnixMS  int64  `json:"unix_ms"` // when the agent noticed it
	Summary string `json:"summary"`
	// At most one of ExitStatus and Signal is set, and none if the agent did not learn the status.
	ExitStatus *int   `json:"exit_status,omitempty"`
	Signal     int    `json:"signal,omitempty"`
	Lost       bool   `json:"lost,omitempty"`  // it has ended because it ran on another node
	Saved      *Saved `json:"saved,omitempty"` // it was killed after a checkpoint
}

// Saved says where the checkpoint of a job went. Both fields are empty in old records.
type Saved struct {
	Dir  string `json:"dir,omitempty"`  // an absolute path
	Node string `json:"node,omitempty"` // the target of mosixctl rehome
}

// Hide removes the text of the process's user from h. It changes nothing that h shares with a copy.
func (h *History) Hide() {
	h.Command, h.Name, h.Hidden, h.Steps = "", "", true, slices.Clone(h.Steps)
	for i := range h.Steps {
		h.Steps[i].Error = ""
	}
	if h.End != nil && h.End.Saved != nil {
		end := *h.End
		h.End, end.Saved = &end, &Saved{}
	}
}

// Ended answers GET /v1/ended: the processes of a home that have ended, in the order of their ends.
// They have no steps. With ?pid=N it has only those that had this PID, with their steps.
type Ended struct {
	Jobs []History `json:"jobs"`
}
