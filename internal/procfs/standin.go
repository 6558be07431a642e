package procfs

import "mosix/internal/kern"

// These methods change nothing, unless the agent is built with the tag standin. See kern.EmulatedCPU.

func (s *Stat) addEmulated() {
	used, computes := kern.EmulatedCPU(s.PID)
	s.UTime += uint64(used / Tick)
	if computes && s.State == 'S' {
		s.State = 'R'
	}
}

// WithEmulated returns the counters s of thread tid, with the times of its emulated core.
func (s SchedStat) WithEmulated(tid int) SchedStat {
	used, _ := kern.EmulatedCPU(tid)
	s.CPU += used
	s.Wait = kern.EmulatedWait(tid, s.Wait)
	return s
}
