package procfs

import (
	"slices"
	"sync"

	"mosix/internal/id"
	"mosix/internal/kern"
)

// A task in a PID namespace below the agent's has two numbers. The agent sees the outer one, and the task
// itself the inner one.

// Nested reports whether the task is in a PID namespace below the reader's.
func (s *Status) Nested() bool { return len(s.NSPID) > 1 }

// Inner returns the number that task tid has for itself. It returns tid if the task has ended.
func (fs FS) Inner(tid int) int {
	if st, err := fs.Status(tid); err == nil {
		return st.InnerPID()
	}
	return tid
}

// SeenBy returns the number by which process parent knows its child.
func (fs FS) SeenBy(parent, child int) int {
	if p, _ := fs.Status(parent); p.Nested() {
		if c, _ := fs.Status(child); len(c.NSPID) >= len(p.NSPID) {
			return c.NSPID[len(p.NSPID)-1]
		}
	}
	return child
}

// ChildCalled is the reverse of SeenBy. It returns 0 if a nested parent has no such child.
func (fs FS) ChildCalled(parent, number int) int {
	if p, _ := fs.Status(parent); !p.Nested() {
		return number
	}
	tids, _ := fs.Tasks(parent) // a task can end at any time
	for _, tid := range tids {
		children, _ := fs.Children(parent, tid)
		if i := slices.IndexFunc(children, func(c int) bool { return fs.SeenBy(parent, c) == number }); i >= 0 {
			return children[i]
		}
	}
	return 0
}

// Maker returns the UID of the ordinary creator of the user namespace of process pid, as for a rootless
// container. Nothing in that namespace has more rights than this user.
func (fs FS) Maker(pid int) (uid uint32, ok bool) {
	if !fs.Live() {
		return 0, false
	}
	uid, ok = kern.UserNSOwner(pid)
	return uid, ok && uid != 0
}

// User returns the UID of the owner of the process with this status. Guests and keepers belong to
// root, also if a user has their UID.
func (fs FS) User(st *Status) uint32 {
	if uid, ok := fs.Maker(st.PID); ok {
		return uid
	}
	if st.Nested() && fs.Role(st.PID) != Native {
		return 0
	}
	return st.UID.Real
}

// Numbers translates the numbers of the threads of a nested process. It remembers threads that have ended,
// and returns 0 for unknown ones. A nil Numbers translates nothing.
type Numbers struct {
	pid int

	mu           sync.Mutex
	inner, outer map[id.HomePID]id.HomePID
}

// NumbersOf returns the Numbers of process pid, or nil if it is not nested.
func NumbersOf(pid int) *Numbers {
	if st, _ := Default.Status(pid); !st.Nested() {
		return nil
	}
	n := &Numbers{pid: pid, inner: map[id.HomePID]id.HomePID{}, outer: map[id.HomePID]id.HomePID{}}
	n.lookLocked()
	return n
}

// Inner returns the inner number of a thread.
func (n *Numbers) Inner(outer id.HomePID) id.HomePID {
	if n == nil {
		return outer
	}
	return n.find(n.inner, outer)
}

// Outer returns the outer number of a thread.
func (n *Numbers) Outer(inner id.HomePID) id.HomePID {
	if n == nil {
		return inner
	}
	return n.find(n.outer, inner)
}

// Born is like Outer for a new thread. Either of its numbers may have belonged to an earlier one.
func (n *Numbers) Born(inner id.HomePID) id.HomePID {
	if n != nil {
		n.mu.Lock()
		n.lookLocked()
		n.mu.Unlock()
	}
	return n.Outer(inner)
}

func (n *Numbers) find(in map[id.HomePID]id.HomePID, tid id.HomePID) id.HomePID {
	n.mu.Lock()
	defer n.mu.Unlock()
	if in[tid] == 0 {
		n.lookLocked()
	}
	return in[tid]
}

func (n *Numbers) lookLocked() {
	tids, _ := Default.Tasks(n.pid) // a thread can end at any time
	for _, tid := range tids {
		if st, err := Default.TaskStatus(n.pid, tid); err == nil {
			outer, inner := id.HomePID(tid), id.HomePID(st.InnerPID())
			if was := n.inner[outer]; n.outer[was] == outer {
				delete(n.outer, was)
			}
			n.inner[outer], n.outer[inner] = inner, outer
		}
	}
}
