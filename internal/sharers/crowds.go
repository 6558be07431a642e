package sharers

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// crowdSize is the number of uses from which an object counts as that of a crowd, such as a large pool.
	crowdSize = 16
	// crowdTime is how long the result of one member serves the others.
	crowdTime = 5 * time.Second
)

type crowd struct {
	Result
	at time.Time
}

var crowds = struct {
	mu      sync.Mutex
	byQuery map[string]crowd
}{byQuery: map[string]crowd{}}

// FindForMember is Find for a judgement of process pid that a move repeats. If pid shares a target with a crowd,
// the result can be crowdTime old. Otherwise each member would cause a search of all others. q must not skip pid.
func FindForMember(q Query, pid int) Result {
	key := fmt.Sprint(q)
	crowds.mu.Lock()
	maps.DeleteFunc(crowds.byQuery, func(_ string, c crowd) bool { return time.Since(c.at) > crowdTime })
	known := crowds.byQuery[key]
	crowds.mu.Unlock()
	if known.has(pid) {
		return known.clone()
	}
	found := crowd{Find(q), time.Now()}
	if found.has(pid) {
		crowds.mu.Lock()
		crowds.byQuery[key] = found
		crowds.mu.Unlock()
	}
	return found.clone()
}

func (c crowd) has(pid int) bool {
	return slices.ContainsFunc(c.Uses, func(uses []Use) bool {
		return len(uses) >= crowdSize && slices.ContainsFunc(uses, func(u Use) bool { return u.PID == pid })
	})
}

func (c crowd) clone() Result {
	r := c.Result
	r.Uses = nil
	for _, uses := range c.Uses {
		r.Uses = append(r.Uses, slices.Clone(uses))
	}
	return r
}
