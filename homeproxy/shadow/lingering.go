package shadow

import (
	"math"
	"os"
	"slices"

	"mosix/internal/kern"
)

// lingering has this agent's descriptors of files that the process has closed since its copy, oldest
// first. The kernel tells watchers of a close only when the last descriptor goes.
type lingering []closedFile

type closedFile struct {
	*os.File
	at int64 // the position in the journal behind its close
}

// keep takes a copy of the descriptor fd of a process.
func (l *lingering) keep(pidfd *os.File, fd int32, at int64) {
	if f, err := kern.PidfdGetfd(pidfd, int(fd), "descriptor of a shadow"); err == nil { // or watchers learn it early
		*l = append(*l, closedFile{f, at})
	}
}

func (l *lingering) closeUpTo(cut int64) {
	*l = slices.DeleteFunc(*l, func(f closedFile) bool {
		if f.at <= cut {
			f.Close()
		}
		return f.at <= cut
	})
}

func (l *lingering) closeAll() { l.closeUpTo(math.MaxInt64) }

// closeFiles closes all descriptors that the agent has taken from the process.
func (g *guard) closeFiles() {
	closeEnds(g.ends)
	g.lingering.closeAll()
}

// Linger keeps the files that the process has closed since its copy open until done is called, even
// after Close. A takeover cuts their tails off before that.
func (s *Shadow) Linger() (done func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var l lingering
	if s.guard != nil {
		l, s.guard.lingering = s.guard.lingering, nil
	}
	return l.closeAll
}
