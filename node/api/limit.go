package api

import "mosix/internal/id"

// Limit says what keeps a home from using more processors of other nodes.
type Limit struct {
	Node id.Node `json:"node"`
	What string  `json:"what"` // "copies", "calls" or "moves" on its link; "agent"; "memory"
	Text string  `json:"text"` // a sentence with the figures, for people
}

// Advice says how the limit of its home, or its protection, holds a process back.
type Advice struct {
	Text            string `json:"text"`
	ProtectOffHelps bool   `json:"protect_off_helps"` // Text recommends mosixctl run --protect off
}
