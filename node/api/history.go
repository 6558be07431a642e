package api

import "mosix/internal/id"

// History answers GET /v1/history?pid=N: what mosix has done with a process, which may have ended.
// Only a process that has run on another node has a history.
type History struct {
	PID     id.HomePID `json:"pid"`
	Home    id.Node    `json:"home"`
	User    string     `json:"user"`
	Command string     `json:"command"`
	Hidden  bool       `json:"hidden,omitempty"` // it belongs to another user: Command was removed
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
}

// End says how a process has ended.
type End struct {
	UnixMS  int64  `json:"unix_ms"` // when the agent noticed it
	Summary string `json:"summary"`
	// At most one of ExitStatus and Signal is set, and none if the agent did not learn the status.
	ExitStatus *int `json:"exit_status,omitempty"`
	Signal     int  `json:"signal,omitempty"`
	Lost       bool `json:"lost,omitempty"` // it has ended because it ran on another node
}
