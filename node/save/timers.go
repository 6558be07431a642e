package save

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/procfs"
	"mosix/migrator/checkpoint"
	"mosix/migrator/eligible"
	"mosix/migrator/freeze"
)

// addTimers adds the timers and the pending signals of the process. Its timers run on while it is frozen. One that
// expires in between must be either armed or pending, so addTimers looks at them before and after the signals.
func (m *member) addTimers(p *checkpoint.Process, img *image.Process) error {
	threads := slices.Clone(img.Threads)
	armed, err := m.readTimers(p)
	for before := -1; err == nil && armed != before; {
		copy(img.Threads, threads)
		if before, err = armed, m.AddPending(img, freeze.AllPending); err == nil && armed > 0 {
			armed, err = m.readTimers(p)
		}
	}
	if err != nil {
		return fmt.Errorf("read the timers of process %d: %w", m.P.PID, err)
	}
	if !isArmed(p.Alarm) && img.Pends(int(syscall.SIGALRM)) { // the kernel arms it again when that signal is taken
		p.Alarm[2], p.Alarm[3] = p.Alarm[0], p.Alarm[1]
	}
	for _, t := range p.Timers {
		if t.Left[0]|t.Left[1] != 0 && t.Signal > 0 && m.Overdue()&abi.SigBit(t.Signal) != 0 {
			return refuse(image.Refusal{What: eligible.TimerSignal, Why: "It blocks a pending signal of a timer, whose overruns only this kernel can count; try again later.",
				Evidence: fmt.Sprint("process ", m.P.PID)})
		}
	}
	return doomed(m.P.PID, img)
}

// isArmed takes a struct itimerval or itimerspec.
func isArmed(timer [4]uint64) bool { return timer[2]|timer[3] != 0 }

// readTimers fills in the timers of p, and returns how many are armed.
func (m *member) readTimers(p *checkpoint.Process) (armed int, err error) {
	read := func(into *[4]uint64, nr uint64, which int) {
		if err = cmp.Or(err, query(m.P.Leader(), into, nr, uint64(which))); isArmed(*into) {
			armed++
		}
	}
	read(&p.Alarm, abi.SysGetitimer, 0)
	timers, unread := procfs.Default.Timers(m.P.PID)
	if !errors.Is(unread, os.ErrNotExist) { // a kernel without the file cannot restart anyway
		err = cmp.Or(err, unread)
	}
	slices.SortFunc(timers, func(a, b procfs.Timer) int { return a.ID - b.ID })
	p.Timers = make([]checkpoint.Timer, len(timers))
	for i, t := range timers {
		p.Timers[i] = timerOf(t)
		read(&p.Timers[i].Left, syscall.SYS_TIMER_GETTIME, t.ID)
	}
	return armed, err
}

func timerOf(t procfs.Timer) checkpoint.Timer {
	const toThread = 4 // SIGEV_THREAD_ID
	how, whom, _ := strings.Cut(t.Notify, "/")
	x := checkpoint.Timer{ID: t.ID, Clock: t.Clock, Signal: t.Signal, Value: t.Value, Notify: max(0, slices.Index([]string{"signal", "none", "thread"}, how))}
	if tid, ok := strings.CutPrefix(whom, "tid."); ok {
		n, _ := strconv.Atoi(tid) // the kernel prints a number
		x.Notify, x.Thread = x.Notify|toThread, id.HomePID(procfs.Default.Inner(n))
	}
	return x
}
