package sharers

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"mosix/internal/kern"
	"mosix/internal/procfs"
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

// FindForMember is Find for a caller that needs no complete list. If process pid writes a target that a crowd has,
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
		return len(uses) >= crowdSize && slices.ContainsFunc(uses, func(u Use) bool { return u.PID == pid && u.Writes })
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

// ParentShares reports whether the parent of process pid has the open file of fd under the same number. That
// needs no search. If the result is false, other processes may still have the file.
func ParentShares(pid, fd int) bool {
	st, err := procfs.Default.Stat(pid)
	return err == nil && kern.SameOpenFile(pid, fd, st.PPID, fd)
}
