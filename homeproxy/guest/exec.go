package guest

import (
	"mosix/homeproxy"
	"mosix/homeproxy/hostend"
	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/stub"
)

// execLocked sends an execve home. If the call succeeds, the process runs at home and this guest
// ends. If it fails, the thread continues here.
func (g *Guest) execLocked(c *call, name string, args [6]uint64) step {
	st := g.signalsLocked(c.host)
	if g.threads.count() > 1 || st.Pending != 0 || g.machine.Coming(c.TID) != 0 {
		return hostend.ComeHome(name) // home's kernel must deal with the other threads and the pending signals
	}
	inputs := anchorCheck{Guest: g}
	e, errno, ok := homeproxy.GatherExec(c.Nr, args, &inputs, stub.SlotDataSize/2)
	switch {
	case errno != 0 && !inputs.met:
		return hostend.Answer(-int64(errno))
	case !ok, inputs.met:
		return hostend.ComeHome(name)
	}
	e.Heard, e.Mask = g.machine.Heard(), st.Blocked
	c.exec = true
	return hostend.Forward(e.Request())
}

// execResultLocked handles home's answer to a failed execve. A successful execve has no answer.
func (g *Guest) execResultLocked(c *call, res homeproxy.Result) step {
	switch {
	case res.Ret == homeproxy.Unserved:
		return hostend.ComeHome(homeproxy.Lookup(c.Nr).Name)
	case res.Ret >= 0, abi.IsRestart(res.Ret):
		return hostend.Answer(-int64(kern.EINVAL)) // a correct home never sends such a result
	}
	return hostend.Answer(res.Ret)
}
