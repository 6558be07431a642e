package guest

import (
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/files"
	"mosix/homeproxy/hostend"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/tracer"
)

// call is the part of a system call that the machine does not know.
type call struct {
	*hostend.Call
	host    int
	notif   kern.Notif
	started time.Time
	ticket  files.Ticket
	atStop  func(*tracer.Thread) error // see stop

	filling *filling
	wish    *homeproxy.Clone
}

type step = hostend.Step

// stop returns the step that stops the thread, and calls f. Unless f ends the call, the thread repeats it.
func (c *call) stop(f func(*tracer.Thread) error) step {
	c.atStop = f
	return hostend.Stop
}

func noticeOf(tid id.HomePID, n kern.Notif) hostend.Notice {
	return hostend.Notice{TID: tid, ID: n.ID, IP: n.IP, Nr: uint32(n.Nr), Args: n.Args}
}

// isInjected reports whether this agent has injected the call n into the thread.
func (t *thread) isInjected(n *kern.Notif) bool {
	if n.Arch != homeproxy.ArchAMD64 {
		return false
	}
	switch n.Nr {
	case abi.SysClone:
		return t.cloning != nil && [5]uint64(n.Args[:5]) == *t.cloning
	case abi.SysUserfaultfd, abi.SysClose, abi.SysRtSigaction, abi.SysRtSigqueueinfo, abi.SysRtTgsigqueue, abi.SysRtSigtimedwait:
		return t.injecting
	}
	return t.injecting && asksOwnAddress(n)
}
