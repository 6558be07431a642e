package home

import (
	"fmt"

	"mosix/homeproxy"
	"mosix/homeproxy/homeend"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/wire"
)

// exec calls execve in the shadow while the guest waits in its own execve. On success the process
// is at home, and the guest is killed. If the process is already moving home, it calls execve after
// it has arrived. exec returns false if the request is malformed.
func (a *away) exec(tid id.HomePID, seq id.Seq, req homeproxy.Request) bool {
	e, ok := homeproxy.ParseExec(req)
	if !ok {
		return false
	}
	a.mu.Lock()
	again := a.executing == seq
	a.executing = seq
	a.mu.Unlock()
	if again {
		return true // a repeated request: the goroutine of the first request will answer
	}
	a.shadow().Step(func(m *homeend.Machine) { m.Executes(true) })
	a.h.Spawn(func() {
		var gone bool
		res := homeproxy.Result{Ret: -abi.ERestartNoInt, NeedsCopy: true} // a failure leaves the guest running
		if holds, err := a.shadow().AwaitOutbox(a.h.Context); err == nil && !holds {
			res = homeproxy.Result{}
			res.Ret, gone = a.tryExec(tid, e)
		}
		a.shadow().Step(func(m *homeend.Machine) { m.Executes(false) })
		a.mu.Lock()
		a.executing = 0
		s := a.conn
		a.mu.Unlock()
		switch {
		case gone:
			a.h.Log.Debug("a guest called execve: the process is at home again", "process", a.r.id)
		case s != nil:
			s.Result(tid, seq, res)
			s.Flush()
		}
	})
	return true
}

// tryExec returns the result of execve; gone is true if the process now runs at home. It ends
// its trip before the caller answers the guest.
func (a *away) tryExec(tid id.HomePID, e homeproxy.Exec) (ret int64, gone bool) {
	if a.h.beginTrip(a.r) != nil {
		return homeproxy.Unserved, false
	}
	defer a.h.endTrip(a.r)
	done, ok := a.use()
	if !ok {
		return homeproxy.Unserved, false
	}
	defer done()
	ret, gone, err := a.shadow().Exec(tid, e, a.follower)
	if err != nil {
		a.h.Log.Warn("the shadow had errors during the execve of its guest", "process", a.r.id, "done", gone, "err", err)
	}
	if gone {
		a.mu.Lock()
		s := a.conn
		a.mu.Unlock()
		if s != nil {
			s.queue(wire.Kill, nil)
			s.Flush()
		}
		a.h.Watcher.Noted(a.r.id, fmt.Sprintf("It came home from %s, because it started another program (execve).", a.where))
		a.h.markHome(a)
	}
	return ret, gone
}
