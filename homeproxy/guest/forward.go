package guest

import (
	"bytes"

	"mosix/homeproxy"
	"mosix/homeproxy/hostend"
	"mosix/internal/abi"
)

// forwardLocked reads the inputs of a call from the guest's memory, to send it home.
func (g *Guest) forwardLocked(c *call) step {
	inputs := anchorCheck{Guest: g}
	return g.machine.Gather(c.Call, &inputs, func() bool { return inputs.met || c.Data.Writes(g.meetsAnchor) })
}

// resultLocked returns the step that follows home's result for c.
func (g *Guest) resultLocked(c *call, res homeproxy.Result) step {
	switch {
	case c.wish != nil:
		return g.cloneResultLocked(c, res)
	case c.Nr == abi.SysMmap:
		return g.mapResultLocked(c, res)
	case homeproxy.CopiesMemory(c.Nr):
		return g.permitResultLocked(c, res.Ret)
	case c.Nr == abi.SysFutex:
		return hostend.Answer(homeproxy.FutexResult(c.Request.Args, res.Ret))
	case c.Data != nil:
		return g.scatterLocked(c, res)
	case res.Ret < 0:
		return hostend.Answer(res.Ret)
	case c.Nr == abi.SysRtSigaction:
		g.machine.SetAction(int(int32(c.Args[0])), abi.GetSigAction(c.Request.In[0].Data).Flags)
	}
	return hostend.Proceed // class Both: home has made the call, now the guest's kernel makes it
}

// scatterLocked writes the outputs of a forwarded call into the guest's memory. A transfer may
// continue with a further request.
func (g *Guest) scatterLocked(c *call, res homeproxy.Result) step {
	// The results of two threads can pass each other. All threads use this one, so it must not lack a reaped child.
	if c.Nr == sysTimes && res.Ret >= 0 && c.started.Before(g.used.reaped) {
		return hostend.Forward(c.Request)
	}
	g.amendTimersLocked(c, &res)
	g.amendLocked(c, &res)
	if c.Nr == abi.SysRtSigpending && res.Ret == 0 {
		g.addPendingLocked(c, &res)
	}
	g.showMemoryLocked(c, &res)
	return g.machine.Scatter(c.Call, res)
}

// amendTimersLocked tells the machine of a call that concerns timers, and corrects its result.
func (g *Guest) amendTimersLocked(c *call, res *homeproxy.Result) {
	const settime, getoverrun, remove, valueOff = 223, 225, 226, 16 // valueOff: offset of it_value in struct itimerspec
	switch timer := int(int32(c.Args[0])); {
	case res.Ret < 0:
	case c.Nr == abi.SysRtSigtimedwait:
		if b := written(res, c.Args[1], len(abi.Siginfo{})); b != nil {
			g.machine.Taken((*abi.Siginfo)(b))
		}
	case c.Nr == getoverrun:
		res.Ret = g.machine.Overruns(timer, res.Ret)
	case c.Nr == remove, c.Nr == settime:
		spec := c.Request.Input(c.Args[2])
		g.machine.TimerSet(timer, c.Nr == remove || len(spec) > valueOff && len(bytes.Trim(spec[valueOff:], "\x00")) == 0)
	}
}
