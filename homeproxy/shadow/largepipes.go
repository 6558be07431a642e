package shadow

import (
	"os"
	"slices"
	"sync"

	"mosix/homeproxy/ledger"
	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// The kernel charges a pipe to the user that has created it. A user above pipe-user-pages-soft gets only
// tiny new pipes, so enlargements take at most half of that limit.
const (
	// mostEnlarged limits the bytes that are added to the pipes of a user with a high limit, or none.
	mostEnlarged = 512 << 20
	// plannedStreams is the number of one user's pipes for which room is kept. A full pipe cannot shrink again.
	plannedStreams = 100
)

// streamSizes are tried in this order. The first one needs CAP_SYS_RESOURCE.
var streamSizes = []int{4 << 20, 1 << 20, 512 << 10, 256 << 10, 128 << 10}

// largePipes has the pipes that this agent has enlarged. They stay large when their process comes home.
type largePipes struct {
	mu     sync.Mutex
	ofUser map[uint32][]largePipe
}

var enlarged = largePipes{ofUser: map[uint32][]largePipe{}}

type largePipe struct {
	path string // of a descriptor, in /proc
	file ledger.File
	size int
}

func (p largePipe) isClosed() bool {
	f, err := kern.Cached(p.path)
	return err != nil || fileIn(f) != p.file
}

// add enlarges the pipe f as far as its user has room. path names a descriptor of it in /proc.
func (l *largePipes) add(f *os.File, path string) {
	facts, err := kern.CachedOf(f)
	if err != nil {
		return
	}
	budget := min(procfs.Default.UserPipeBytes()/2, mostEnlarged)
	l.mu.Lock()
	defer l.mu.Unlock()
	open := slices.DeleteFunc(l.ofUser[facts.UID], largePipe.isClosed)
	most := pipeShare(budget, open)
	for _, size := range streamSizes {
		if size <= most && kern.SetPipeSize(f, size) == nil {
			open = append(open, largePipe{path, fileIn(facts), size})
			break
		}
	}
	l.ofUser[facts.UID] = open
}

// pipeShare returns the largest size of one more pipe, if it and those in open may grow by budget bytes in all.
// Each of plannedStreams pipes gets an equal part, and up to half of the bytes that these parts leave over.
func pipeShare(budget int, open []largePipe) int {
	part := 0
	for _, size := range streamSizes {
		if plannedStreams*(size-usualPipe) <= budget*3/4 {
			part = size - usualPipe
			break
		}
	}
	left := budget
	for _, p := range open {
		left -= p.size - usualPipe
	}
	over := left - part*max(plannedStreams-len(open), 1)
	return usualPipe + min(left, part+max(over, 0)/2)
}
