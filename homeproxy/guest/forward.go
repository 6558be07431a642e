package guest

import (
	"mosix/homeproxy"
	"mosix/internal/abi"
)

// forwardLocked reads the inputs of a call from the guest's memory, to send it home.
func (g *Guest) forwardLocked(c *call, row *homeproxy.Row, args [6]uint64) step {
	if g.interruptedLocked(c.host) {
		return repeat
	}
	c.c = homeproxy.NewCall(c.nr, args)
	c.c.PID = int(g.Leader)
	if row.NeedsMask(args) {
		st := g.signalState(c.host)
		if c.mask = st.blocked; st.pending&^st.blocked&^st.ignored != 0 {
			return repeat // the handler must run first: this signal would not interrupt a forwarded call
		}
	}
	g.threads.of(c.tid).goOn(c)
	inputs := anchorCheck{Guest: g}
	req, errno, class := c.c.Gather(&inputs)
	switch {
	case class == homeproxy.ComeHome, inputs.met, c.c.Writes(g.meetsAnchor):
		return comeHome(row.Name)
	case errno != 0:
		return answer(-int64(errno))
	}
	if c.ownMask(&req); c.hasOwn && c.ownMaskAdmits(g.signalState(c.host)) {
		return answer(-abi.ERestartNoHnd)
	}
	req.Mask = c.mask
	g.applyTimeoutLocked(c, &req)
	return forward(req)
}

// resultLocked returns the step that follows home's result for c.
func (g *Guest) resultLocked(c *call, res homeproxy.Result) step {
	if !res.Kept && !res.NeedsCopy && !abi.IsRestart(res.Ret) { // a further piece does not begin at the copy
		c.copy = 0
	}
	switch {
	case res.NeedsCopy:
		return g.Copies.needLocked(c)
	case res.AtHome:
		return comeHome(homeproxy.Lookup(c.nr).Name)
	case c.wish != nil:
		return g.cloneResultLocked(c, res)
	case c.exec:
		return g.execResultLocked(c, res)
	case c.nr == abi.SysMmap:
		return g.mapResultLocked(c, res)
	case homeproxy.CopiesMemory(c.nr):
		return g.permitResultLocked(c, res.Ret)
	}
	if res.Homeward {
		if c.homeward = mappedFileWritten; c.cancels && res.Ret > 0 {
			c.homeward = "a stop has interrupted its " + homeproxy.Lookup(c.nr).Name
		}
	}
	switch {
	case c.nr == abi.SysFutex:
		return answer(homeproxy.FutexResult(c.req.Args, res.Ret))
	case c.c != nil:
		return g.scatterLocked(c, res)
	case res.Ret < 0:
		return answer(res.Ret)
	}
	return proceed // class Both: home has made the call, now the guest's kernel makes it
}

// scatterLocked writes the outputs of a forwarded call into the guest's memory. A transfer may
// continue with a further request.
func (g *Guest) scatterLocked(c *call, res homeproxy.Result) step {
	// The results of two threads can pass each other. All threads use this one, so it must not lack a reaped child.
	if c.nr == sysTimes && res.Ret >= 0 && c.started.Before(g.used.reaped) {
		return forward(c.req)
	}
	g.timers.amendLocked(g, c, &res)
	g.amendLocked(c, &res)
	if c.until == 0 && res.Left > 0 {
		c.until = g.monotonic() + int64(res.Left)
	}
	if c.nr == abi.SysRtSigpending && res.Ret == 0 {
		g.addPendingLocked(c, &res)
	}
	g.showMemoryLocked(c, &res)
	// The kernel never cuts a transfer of a regular file short, so a stop by this agent must not.
	if abi.IsRestart(res.Ret) && c.c.Total() > 0 && (res.Regular || g.undisturbedLocked(c)) {
		c.restart = false
		return forward(c.req)
	}
	ret, again := c.c.Scatter(res, g)
	cut := !again && !c.expired && ret > 0 && (abi.IsRestart(res.Ret) || c.cancels && c.c.Short(res))
	if g.threads.of(c.tid).cut = (partial{}); cut {
		g.threads.of(c.tid).cut = partial{c.nr, c.notif.Args, uint64(ret)}
	}
	if again || cut && g.undisturbedLocked(c) {
		// Send the next piece, or the rest of a transfer that this agent's Cancel has cut short.
		if req, errno, class := c.c.Gather(g); errno == 0 && (class == homeproxy.Home || class == homeproxy.Both) {
			req.Mask, c.restart = c.mask, false
			return forward(req)
		}
	}
	return answer(ret)
}
