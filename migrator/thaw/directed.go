package thaw

import (
	"strings"

	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/region"
	"mosix/internal/stub"
)

// Directed reports whether a signal was sent to thread tid of shadow pid alone, and not to the
// whole process. The thread has received that signal. The siginfo shows the answer only for tgkill.
// For POSIX timers and descriptors, Directed asks the kernel. The kernel has no answer for a queued
// signal (SI_QUEUE). One from another process never counts as directed: sigqueue(3) cannot name a thread,
// and the signal would be lost if that thread blocked it and ended. The host and image.Process.AddSignal
// still give it to that thread if it accepts it. One from the process itself counts as directed if the
// first thread would have received a signal for the whole process.
func Directed(pid, tid int, g *region.Region, si *abi.Siginfo) bool {
	fd, ready := si.ReadyFD()
	switch code := si.Code(); {
	case code == abi.SITkill:
		return true
	case code == abi.SITimer:
		return timerSignalsThread(pid, si.TimerID(), tid != pid)
	case ready:
		return ownedByThread(pid, fd)
	case code == abi.SIQueue && tid != pid:
		return si.Sender() == procfs.Default.Inner(pid) && passedBy(pid, tid, g, abi.SigBit(si.Signo()))
	}
	return false
}

// timerSignalsThread reports whether the POSIX timer id of process pid signals one thread. It
// returns the value of gone if the timer was deleted.
func timerSignalsThread(pid, id int, gone bool) bool {
	timers, err := procfs.Default.Timers(pid)
	if err != nil {
		return false // the process has ended
	}
	for _, t := range timers {
		if t.ID == id {
			return strings.Contains(t.Notify, "/tid.")
		}
	}
	return gone
}

// ownedByThread reports whether signals of descriptor fd are for one thread (F_SETOWN_EX).
func ownedByThread(pid, fd int) bool {
	pidfd, err := kern.PidfdOpen(pid)
	if err != nil {
		return false // the process has ended
	}
	defer pidfd.Close()
	f, err := kern.PidfdGetfd(pidfd, fd, "descriptor")
	if err != nil {
		return false // fd was closed: the signal goes to the whole process
	}
	defer f.Close()
	is, err := kern.OwnerIsThread(f)
	return is && err == nil
}

// passedBy reports whether the first thread would have received the signal in bit, had it been sent
// to the process. Thread tid has received it instead. The first thread blocks all signals while it
// records a signal or is stopped. In that case passedBy uses its mask in the stub's loop
// (Slot.Idle).
func passedBy(pid, tid int, g *region.Region, bit uint64) bool {
	st, err := procfs.Default.TaskStatus(pid, pid)
	if err != nil || st.SigBlk&bit == 0 {
		return err == nil
	}
	return deaf(st.SigBlk) && slotOf(g, pid, func(s *stub.Slot) bool { return s.Idle&bit == 0 }) && slotOf(g, tid, func(s *stub.Slot) bool { return s.Mask&bit == 0 })
}

// deaf reports whether the signal mask set blocks all signals.
func deaf(set uint64) bool {
	// SIGKILL and SIGSTOP cannot be blocked, and SIGTRAP is not always blocked.
	const never = 1<<(abi.SIGKILL-1) | 1<<(abi.SIGSTOP-1) | 1<<(abi.SIGTRAP-1)
	return set|never == ^uint64(0)
}

// slotOf returns the result of f for the slot of thread tid of a shadow, or false if the thread has
// no slot.
func slotOf(g *region.Region, tid int, f func(*stub.Slot) bool) bool {
	for i := range g.Slots {
		if s := g.Slot(i); int(s.TID) == tid {
			return f(s)
		}
	}
	return false
}
