package home

import (
	"fmt"
	"slices"

	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/procfs"
	"mosix/migrator/eligible"
)

// countersOpened recalls a Java virtual machine if another process reads its performance counters.
// Home's copy of the counters is not updated while the process is away. The same holds for an MPI
// job and its files.
func (a *away) countersOpened() {
	a.h.Spawn(func() {
		f, err := eligible.Gather(procfs.Default, int(a.r.id.PID), eligible.Options{Thorough: true})
		if err != nil {
			return // the process has ended
		}
		a.h.mu.Lock()
		family := a.h.machine.Family(a.r.id)
		a.h.mu.Unlock()
		stranger := func(h eligible.Holder) bool {
			return !slices.ContainsFunc(family, func(p id.Process) bool { return int(p.PID) == h.PID })
		}
		for _, s := range f.Shared {
			if i := slices.IndexFunc(s.Others, stranger); s.OfJob() && i >= 0 && !a.hadArea(image.Area.IsAnchored) {
				a.callHome(image.Refusal{What: eligible.SharedMemory, Evidence: fmt.Sprintf("process %d has opened a file of its MPI job", s.Others[i].PID)})
				return
			}
			if s.Statistics && len(s.Others) > 0 {
				a.callHome(image.Refusal{What: eligible.SharedMemory, Evidence: fmt.Sprintf("process %d reads its counters", s.Others[0].PID)})
				return
			}
		}
	})
}
