package ledger

import (
	"errors"
	"fmt"
	"slices"

	"mosix/homeproxy"
	"mosix/homeproxy/burst"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/image"
)

// Takeover has all that the copy lacks.
type Takeover struct {
	Steps   []Step // see Ledger.Undo
	Kept    map[id.HomePID][]Outcome
	Signals []Entry
	Inputs  []Entry // see Ledger.Inputs
	// Diverged has the threads of the shadow that have made a call which the copy does not know. Their
	// kernel can no longer continue an interrupted sleep.
	Diverged map[id.HomePID]bool
}

// Resume gives the image p of the copy the results and signals that belong to it. m is its memory.
func (t *Takeover) Resume(p *image.Process, m homeproxy.Memory) (err error) {
	for i := range p.Threads {
		th := &p.Threads[i]
		err = errors.Join(err, replay(th, t.Kept[th.TID], m))
		// A signal handler of the shadow, too, ends the kernel's memory of a sleep.
		if int64(th.Regs.RAX) == -abi.ERestartBlock && th.Regs.OrigRAX != abi.NoCall && th.Until == 0 && (t.Diverged[th.TID] || len(t.Signals) > 0) {
			th.Regs.RAX = ^uint64(abi.ERestartNoHnd - 1)
		}
	}
	for _, e := range t.Signals {
		var si abi.Siginfo
		copy(si[:], e.Data)
		if th := threadOf(p, e.TID); th != nil {
			th.Pending = append(th.Pending, si)
		} else if e.TID == 0 || si.Code() != abi.SITkill { // otherwise its thread was never created
			p.AddSignal(si, id.HomePID(e.Size))
		}
	}
	for i := range p.Threads {
		interrupt(p, &p.Threads[i])
	}
	return err
}

// interrupt makes sure that th leaves its wait if a pending signal ends it. A takeover makes all signals
// pending at once, and the kernel alone would not do that. It looks only at the SA_RESTART of the lowest
// signal, and gives the signals of the process to the thread that happens to run first.
func interrupt(p *image.Process, th *image.Thread) {
	code := -int64(th.Regs.RAX)
	transfers := code < 0 // a call with a count waits for its rest in a detour, which every handler ends
	if th.Regs.OrigRAX == abi.NoCall || !transfers && (!abi.IsRestart(-code) || code == abi.ERestartNoInt) {
		return
	}
	ends := func(si abi.Siginfo) bool {
		sig := si.Signo()
		if sig < 1 || sig > abi.NSig || th.Mask&abi.SigBit(sig) != 0 {
			return false
		}
		act := p.Actions[sig]
		return act.Handler > abi.SigIgn && (code != abi.ERestartSys || act.Flags&abi.SARestart == 0)
	}
	if !slices.ContainsFunc(th.Pending, ends) {
		i := slices.IndexFunc(p.Pending, func(si abi.Siginfo) bool { return ends(si) && takerOf(p, si.Signo()) == th })
		if i < 0 {
			return
		}
		th.Pending = append(th.Pending, p.Pending[i])
		p.Pending = slices.Delete(p.Pending, i, i+1)
	}
	if code == abi.ERestartSys {
		th.Regs.RAX = ^uint64(abi.ERestartNoHnd - 1)
	}
}

// takerOf returns the thread that gets a signal for the process, or nil. Like the kernel it prefers the leader.
func takerOf(p *image.Process, sig int) *image.Thread {
	for i := range p.Threads {
		if p.Threads[i].Mask&abi.SigBit(sig) == 0 {
			return &p.Threads[i]
		}
	}
	return nil
}

func threadOf(p *image.Process, tid id.HomePID) *image.Thread {
	for i := range p.Threads {
		if p.Threads[i].TID == tid {
			return &p.Threads[i]
		}
	}
	return nil
}

// replay ends the call at which th stands, as far as home has made it.
func replay(th *image.Thread, all []Outcome, m homeproxy.Memory) error {
	const eintr = 4
	r := &th.Regs
	call := homeproxy.NewCall(uint32(r.OrigRAX), r.Args())
	if done := int64(r.RAX); done > 0 && r.OrigRAX != abi.NoCall { // the copy has interrupted a transfer
		call.GoOn(done)
	}
	for _, o := range all {
		if len(o.Result) == 0 {
			continue
		}
		req, err := homeproxy.ParseRequest(o.Request)
		res, err2 := homeproxy.ParseResult(o.Result)
		switch {
		case err != nil || err2 != nil:
			return errors.Join(err, err2)
		case req.Nr == burst.Call:
			touch(th, req, res)
			continue
		case uint64(req.Nr) != r.OrigRAX || call.Class() != homeproxy.Home && !homeproxy.ActsAtHome(req.Nr) && req.Nr != abi.SysFutex:
			continue // the thread makes the call again, with the same effect
		}
		ret := res.Ret
		if _, errno, class := call.Gather(m); errno == 0 && class != homeproxy.ComeHome && req.Nr != abi.SysFutex {
			ret, _ = call.Scatter(res, m)
			call.Short(res) // a further outcome has the rest
		} else if len(res.Out) > 0 {
			return fmt.Errorf("the copy lacks the arguments of %s of thread %d", call.Row.Name, th.TID)
		}
		switch {
		case req.Nr == abi.SysFutex:
			ret = homeproxy.FutexResult(req.Args, ret)
		case ret == -eintr && abi.TimeoutOf(r.OrigRAX) != abi.TimeoutNone: // a mere stop ends these calls with EINTR too
			ret = -abi.ERestartNoHnd
		}
		switch {
		case !abi.IsRestart(ret):
			r.RAX, th.Until = uint64(ret), 0
		case ret != -abi.ERestartNoInt: // the thread has begun to wait, so a signal can end the call
			r.RAX = uint64(ret)
		}
	}
	return nil
}

// touch gives th the registers after an access to anchored memory.
func touch(th *image.Thread, req homeproxy.Request, res homeproxy.Result) {
	const xmmOff, xmmSize, presentOff, sse = 160, 16, 512, 2 // of the XSAVE area
	var before burst.Touch
	var after burst.State
	if res.Ret != 0 || len(req.In) != 1 || len(res.Out) != 1 || !burst.Decode(req.In[0].Data, &before) || !burst.Decode(res.Out[0].Data, &after) {
		return
	}
	after.Apply(&th.Regs)
	if _, xmm, _ := before.Operand(); xmm >= 0 && len(th.XState) > presentOff {
		copy(th.XState[xmmOff+xmm*xmmSize:], after.Vector[:])
		th.XState[presentOff] |= sse
	}
}
