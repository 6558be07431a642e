package api

import (
	"time"

	"mosix/internal/id"
)

// Queue describes a queue of mosixctl run. The queue sends it as the body of POST /v1/queue.
type Queue struct {
	Name        string  `json:"name"` // such as q1; unique within a home directory
	Node        id.Node `json:"node"`
	User        string  `json:"user,omitempty"` // set by the agent
	State       string  `json:"state"`
	Command     string  `json:"command"` // shortened to MaxQueueText bytes
	Detached    bool    `json:"detached"`
	Total       int     `json:"total"`
	Done        int     `json:"done"` // includes Failed
	Running     int     `json:"running"`
	Failed      int     `json:"failed"`
	LeftSeconds float64 `json:"left_seconds"` // 0: there is no estimate
	BeganUnixMS int64   `json:"began_unix_ms"`
	Status      *int    `json:"status,omitempty"` // the exit status, after the end
	MovedTo     id.Node `json:"moved_to,omitempty"`
	MovedAs     string  `json:"moved_as,omitempty"` // its name on that node
}

// The values of Queue.State.
const (
	QueueRunning     = "running"
	QueueFinished    = "finished"
	QueueCancelled   = "cancelled"
	QueueInterrupted = "interrupted"
	QueueMoved       = "moved"
	QueueRemoved     = "removed" // makes the agent forget the queue
)

const (
	// MaxQueueText is the size in bytes of the longest text in a Queue.
	MaxQueueText = 256
	// QueueReportEvery is the time between two reports of a running queue.
	QueueReportEvery = time.Second
)
