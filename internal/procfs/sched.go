package procfs

import (
	"bytes"
	"time"

	"mosix/internal/abi"
)

// SchedStat is /proc/PID/task/TID/schedstat. /proc/PID/schedstat counts only the first thread.
type SchedStat struct {
	CPU    time.Duration // time spent running on a processor
	Wait   time.Duration // time in a run queue or throttled by a quota; added when a wait ends
	Slices uint64        // number of times the thread got a processor
}

// Ready returns the time for which the task was running or runnable.
func (s SchedStat) Ready() time.Duration { return s.CPU + s.Wait }

// ParseSchedStat parses a schedstat file.
func ParseSchedStat(b []byte) (SchedStat, error) {
	line, _ := cutLine(b)
	s := scanner{b: line}
	st := SchedStat{CPU: time.Duration(s.uint()), Wait: time.Duration(s.uint()), Slices: s.uint()}
	return st, s.err
}

// Sleep has the scheduler counters that distinguish one sleep of a thread from the next.
type Sleep struct {
	// Began is when the thread last ran, by the clock of its processor; 0 if the kernel does not
	// report it. Linux 6.12 and newer set it to 0 when they migrate a sleeping thread that is still
	// in a run queue (delayed dequeue).
	Began    time.Duration
	Ran      time.Duration // CPU time of the thread until the last timer tick
	Switches uint64        // number of context switches
	Yields   uint64        // number of those in which the thread went to sleep or stopped
}

// ParseSleep parses /proc/PID/task/TID/sched.
func ParseSleep(b []byte) (sl Sleep, err error) {
	err = eachKey(b, func(key []byte, s *scanner) {
		switch string(bytes.TrimRight(key, " ")) {
		case "se.exec_start":
			sl.Began = s.millis()
		case "se.sum_exec_runtime":
			sl.Ran = s.millis()
		case "nr_switches":
			sl.Switches = s.uint()
		case "nr_voluntary_switches":
			sl.Yields = s.uint()
		}
	})
	return sl, err
}

// millis reads milliseconds with six decimal places.
func (s *scanner) millis() time.Duration {
	ms := s.uint()
	s.want('.')
	return time.Duration(ms)*time.Millisecond + time.Duration(s.uint())
}

// Call is a system call with its arguments.
type Call struct {
	NR   uint64
	Args [6]uint64
}

// Syscall is /proc/PID/task/TID/syscall.
type Syscall struct {
	Call        // the call that the thread sleeps in; NR is abi.NoCall if it runs or is in no call
	PC   uint64 // instruction pointer; 0 if the thread is running
}

// Runs reports whether the thread is running or runnable. The kernel does not show its call then.
func (s Syscall) Runs() bool { return s.PC == 0 }

// ParseSyscall parses /proc/PID/task/TID/syscall.
func ParseSyscall(b []byte) (Syscall, error) {
	c := Syscall{Call: Call{NR: abi.NoCall}}
	line, _ := cutLine(b)
	if string(line) == "running" {
		return c, nil
	}
	s := scanner{b: line}
	if nr := s.int(); nr >= 0 {
		c.NR = uint64(nr)
		for i := range c.Args {
			c.Args[i] = s.pointer()
		}
	}
	_, c.PC = s.pointer(), s.pointer() // the first value is the stack pointer
	return c, s.end()
}

// pointer skips blanks and reads a hexadecimal number with the prefix 0x.
func (s *scanner) pointer() uint64 {
	s.spaces()
	s.want('0')
	s.want('x')
	return s.hex()
}
