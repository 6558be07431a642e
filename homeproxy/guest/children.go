package guest

import (
	"mosix/homeproxy"
	"mosix/internal/id"
)

// children tracks the threads and processes that a guest is creating. The key of its maps is the
// home TID of the creating thread. Guest.mu guards it.
type children struct {
	atHome map[id.HomePID]*homeBirth
	vforks map[id.HomePID]*vforkWait
}

// homeBirth is a thread or process that exists at home but does not yet exist on this host.
type homeBirth struct {
	pid id.HomePID
	res homeproxy.Result
}

// vforkWait is a thread in vfork. It waits until its child, which uses its memory, executes a
// program or ends.
type vforkWait struct {
	child id.HomePID
	call  *call
	over  bool
}

func newChildren() children {
	return children{atHome: map[id.HomePID]*homeBirth{}, vforks: map[id.HomePID]*vforkWait{}}
}

// finish ends the clone b of thread tid. The thread may already have begun its next clone.
func (cs *children) finish(tid id.HomePID, b *homeBirth) {
	if cs.atHome[tid] == b {
		delete(cs.atHome, tid)
	}
}
