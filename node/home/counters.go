package home

import (
	"fmt"

	"mosix/internal/image"
	"mosix/internal/procfs"
	"mosix/migrator/eligible"
)

// countersOpened recalls a Java virtual machine if another process reads its performance counters.
// Home's copy of the counters is not updated while the process is away.
func (a *away) countersOpened() {
	a.h.Spawn(func() {
		f, err := eligible.Gather(procfs.Default, int(a.r.id.PID), eligible.Options{Thorough: true})
		if err != nil {
			return // the process has ended
		}
		for _, s := range f.Shared {
			if s.Statistics && len(s.Others) > 0 {
				a.callHome(image.Refusal{What: eligible.SharedMemory, Evidence: fmt.Sprintf("process %d reads its counters", s.Others[0].PID)})
				return
			}
		}
	})
}
