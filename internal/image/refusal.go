package image

import "strings"

// Refusal is a reason why a process cannot move now. It is a value, not an error: the process keeps
// running on its current node.
type Refusal struct {
	What     string `json:"what"`     // a stable word for programs: "seccomp", "privileged", "device-mapping", …
	Why      string `json:"why"`      // one sentence for people, with the remedy
	Evidence string `json:"evidence"` // the observation: "Seccomp: 2 in /proc/4711/status"
}

func (r Refusal) String() string {
	if r.Evidence == "" {
		return r.Why
	}
	return r.Why + " (" + r.Evidence + ")"
}

// Refusals lists all reasons why a process cannot move.
type Refusals []Refusal

func (rs Refusals) String() string {
	texts := make([]string, len(rs))
	for i, r := range rs {
		texts[i] = r.String()
	}
	return strings.Join(texts, "; ")
}
