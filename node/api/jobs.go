package api

import "mosix/internal/id"

// CheckpointRequest is the body of POST /v1/checkpoint. The connection then carries a checkpoint.Stream.
type CheckpointRequest struct {
	PID    id.HomePID `json:"pid"`
	Stop   bool       `json:"stop,omitempty"`
	Saved  Saved      `json:"saved,omitzero"`   // with Stop: for the history of the job
	Copies bool       `json:"copies,omitempty"` // the asker knows checkpoint.Job.Held
	Hold   bool       `json:"hold,omitempty"`   // it wants that in any case
}

// RehomeRequest is the body of POST /v1/rehome. The connection then leads to a mosixctl of the asker on the node To.
type RehomeRequest struct {
	To string `json:"to"`
}

// NextPID is the body of POST /v1/next-pid, and its answer: the PID that would have been next.
type NextPID struct {
	PID id.HomePID `json:"pid"`
	In  id.HomePID `json:"in,omitempty"` // a process of the asker in another PID namespace; the answer is 0 then
}

// Opener answers POST /v1/opener with the paths of the two forms of keeper.Opener.
type Opener struct {
	Path   string `json:"path"`
	Clocks string `json:"clocks"` // makes no PID namespace
}

// ClockShift is the body of POST /v1/shift-clocks: the offsets for the new time namespace of a process of the asker.
type ClockShift struct {
	PID       id.HomePID `json:"pid"`
	Monotonic int64      `json:"monotonic_ns"`
	Boottime  int64      `json:"boottime_ns"`
}

// Arrival is the body of POST /v1/arrival: a job of the asker has moved here for good, and is about to run.
type Arrival struct {
	PID id.HomePID `json:"pid"`
	Dir string     `json:"dir"` // gets its exit status
}

// RedirectRequest is the body of POST /v1/redirect.
type RedirectRequest struct {
	PID id.HomePID `json:"pid"`
	// Streams has the absolute paths for standard input, output and error. An empty one stays as it is.
	Streams  [3][]byte `json:"streams"`
	Terminal string    `json:"terminal,omitempty"` // replaces the terminal of the job
	NoHangup bool      `json:"no_hangup,omitempty"`
}

// Redirected is the answer to a RedirectRequest.
type Redirected struct {
	PIDs []id.HomePID `json:"pids"` // the process, and the descendants that had the same files
}
