package guest

import (
	"slices"

	"mosix/internal/abi"
	"mosix/internal/id"
)

// A core file contains the program's memory, which home does not have. So if a signal would end the
// process with a core file, the process first moves home and gets the signal there. It also moves
// home for a call that sends it such a signal, and for a fault in its own instructions (see
// faults.go).

// dumps reports whether sig ends the process with a core file, if a thread with the signal state st
// takes it.
func (g *Guest) dumps(sig int, st signalState) bool {
	return g.cores && abi.DumpsCore(sig) && (st.caught|st.ignored)&abi.SigBit(sig) == 0
}

// dumpsHereLocked is dumps for a signal that is about to reach thread tid or, if process is true, any
// thread.
func (g *Guest) dumpsHereLocked(tid id.HomePID, process bool, sig int) bool {
	return sig > 0 && sig <= abi.NSig && g.cores && abi.DumpsCore(sig) && g.dumps(sig, g.signalState(g.PID)) && !g.blockedByLocked(tid, process, sig)
}

// ends reports whether the guest is going home to end there with a core file. Such a guest
// makes no more calls.
func (in *inbox) ends() bool {
	return slices.ContainsFunc(in.waiting, func(s signal) bool { return s.home })
}

// GoHome starts the move home. why is for the log.
func (g *Guest) GoHome(why string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.goHomeLocked(why)
}

// goHomeLocked starts the move home, unless the move has already started. why is for the log.
func (g *Guest) goHomeLocked(why string) {
	if !g.homeward {
		g.homeward = true
		g.link.WantHome(why)
	}
}
