package api

import "mosix/internal/id"

// Gains answers GET /v1/gains: what mosix was worth to one node. Days and weeks are those of the
// node's time zone, and a week begins on Monday.
type Gains struct {
	Node        id.Node    `json:"node"`
	SinceUnixMS int64      `json:"since_unix_ms"` // when the node began to count
	Today       GainPeriod `json:"today"`
	Week        GainPeriod `json:"week"`
	All         GainPeriod `json:"all"`
}

// ClusterGains is the output of mosixctl gains -A.
type ClusterGains struct {
	Nodes   []Gains   `json:"nodes"`
	Missing []Missing `json:"missing,omitempty"`
}

// GainPeriod is the gain of one period: in total, for each user, and for each other node.
type GainPeriod struct {
	Gain
	// Users names a user of this node by name, and a user of another node as UID@NODE.
	Users []NamedGain `json:"users,omitempty"`
	Nodes []NamedGain `json:"nodes,omitempty"`
}

// NamedGain is the part of a gain that belongs to one user or node.
type NamedGain struct {
	Name string `json:"name"`
	Gain
}

// Gain holds measured CPU times and estimated waiting times.
type Gain struct {
	BorrowedCPUSeconds float64 `json:"borrowed_cpu_seconds"` // used by this node's processes on other nodes
	LentCPUSeconds     float64 `json:"lent_cpu_seconds"`     // used by guests on this node
	// SavedSeconds is the waiting time saved, less the three costs below. A loss is negative.
	SavedSeconds    float64 `json:"saved_seconds"`
	MovesSeconds    float64 `json:"moves_seconds"`
	CallsSeconds    float64 `json:"calls_seconds"`    // system calls that went home, and copies
	RepeatedSeconds float64 `json:"repeated_seconds"` // work and time lost with a host
}

// Plus returns the sum of g and o.
func (g Gain) Plus(o Gain) Gain {
	return Gain{g.BorrowedCPUSeconds + o.BorrowedCPUSeconds, g.LentCPUSeconds + o.LentCPUSeconds, g.SavedSeconds + o.SavedSeconds,
		g.MovesSeconds + o.MovesSeconds, g.CallsSeconds + o.CallsSeconds, g.RepeatedSeconds + o.RepeatedSeconds}
}

// Totals returns g without the parts of users and nodes.
func (g Gains) Totals() Gains {
	g.Today, g.Week, g.All = GainPeriod{Gain: g.Today.Gain}, GainPeriod{Gain: g.Week.Gain}, GainPeriod{Gain: g.All.Gain}
	return g
}
