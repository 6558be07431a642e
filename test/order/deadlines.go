package order

import (
	"fmt"
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/hostend"
	"mosix/internal/abi"
)

// socketTimeout is what remains of SO_RCVTIMEO when a read is interrupted.
const socketTimeout = time.Second

// timedWait is what the laws know about the present call of a guest's thread.
type timedWait struct {
	sentUntil int64 // the deadline of its last request, or 0
	until     int64 // its deadline, once home has interrupted it
	sleeps    bool  // home's kernel has a restart block for it
	begun     bool  // an attempt has waited, and no handler has run since
	homeward  bool  // it has a result that is right only at home
}

// checkTimeout is called for each request. One that continues a wait gets only the remaining time.
func (h *host) checkTimeout(c *hostend.Call) {
	x := &h.p.task(c.TID).wait
	if c.Nr == abi.SysClockNanosleep && x.sleeps && !c.Restart || c.Restart && abi.TimeoutOf(uint64(c.Nr)) != abi.TimeoutNone {
		broken(LawDeadline, "host and home's kernel disagree on a restart block")
	}
	d, timed := c.Request.Timeout()
	if !timed || c.Nr != abi.SysRtSigtimedwait {
		return
	}
	x.sentUntil = h.Now() + int64(d)
	if x.until != 0 && x.sentUntil != max(x.until, h.Now()) {
		broken(LawDeadline, fmt.Sprintf("the deadline of thread %d moves by %v", c.TID, time.Duration(x.sentUntil-x.until)))
	}
}

// noteInterruption is called for each result.
func (h *host) noteInterruption(c *hostend.Call, res homeproxy.Result) {
	x := &h.p.task(c.TID).wait
	x.homeward = x.homeward || res.Homeward && res.Ret >= 0
	switch {
	case res.Ret == -abi.ERestartBlock:
		x.sleeps = true
	case res.Ret != -abi.EINTR || x.until != 0:
	case res.Left > 0:
		x.until = h.Now() + int64(res.Left)
	default:
		x.until = x.sentUntil
	}
}

// checkTimedOut is called when t gets EAGAIN from its socket.
func (h *host) checkTimedOut(t *task) {
	if t.wait.until == 0 || h.Now() < t.wait.until {
		broken(LawDeadline, fmt.Sprintf("the read of thread %d times out early", t.tid))
	}
}

// checkDeadlines checks a guest that has rested for longer than socketTimeout.
func (h *host) checkDeadlines() {
	for _, t := range h.p.tasks {
		if t.wait.until != 0 && h.w.opOf(t).nr == abi.SysRead {
			broken(LawDeadline, fmt.Sprintf("the read of thread %d waits beyond its timeout", t.tid))
		}
	}
}
