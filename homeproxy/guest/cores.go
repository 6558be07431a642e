package guest

import (
	"mosix/homeproxy/hostend"
	"mosix/internal/abi"
	"mosix/internal/wire"
)

// A core file contains the program's memory, which home does not have. So if a signal would end the
// process with a core file, the process first moves home and gets the signal there. It also moves
// home for a call that sends it such a signal, and for a fault in its own instructions (see
// faults.go).

// dumpsLocked reports whether sig ends the process with a core file, if a thread takes it.
func (g *Guest) dumpsLocked(sig int) bool {
	if sig < 1 || sig > abi.NSig || !g.cores || !abi.DumpsCore(sig) {
		return false
	}
	st := g.signalsLocked(g.PID)
	return (st.Caught|st.Ignored)&abi.SigBit(sig) == 0
}

// Signal delivers a signal that has reached the shadow.
func (g *Guest) Signal(b wire.SignalBody) {
	g.Step(func(m *hostend.Machine) {
		g.table.Forget()
		m.Signal(b, g.dumpsLocked(b.Info.Signo()))
		if b.Info.Signo() >= abi.FirstRealTime && g.status.hasBacklog(g.PID, g.PID, m.Waiting()) {
			m.GoHome(manySignals)
		}
	})
}

// GoHome starts the move home. why is for the log.
func (g *Guest) GoHome(why string) { g.Step(func(m *hostend.Machine) { m.GoHome(why) }) }
