package jobs

import (
	"os"
	"os/signal"
	"sync"
	"syscall"

	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/migrator/checkpoint/restart"
)

// terminal lends the controlling terminal to a restarted job, as a shell does. Errors mean that the terminal has
// hung up, or that the job has ended.
type terminal struct {
	tty     *os.File // nil: there is nothing to lend
	signals chan os.Signal
	canary  *canary // in the group of the job, if it has its own

	mu     sync.Mutex
	group  int         // of the job; 0: that of this process
	modes  *kern.Modes // of the job; may be nil
	shells *kern.Modes // not nil while the job has the terminal
}

func ownStat() procfs.Stat {
	self, _ := procfs.Default.Stat(os.Getpid()) // a restart fails without /proc
	return self
}

// begin is called before the job runs. If a pager reads its output, the job gets the terminal only when it asks.
func (t *terminal) begin(job *restart.Job) {
	if job.Detached {
		return
	}
	if t.tty, _ = os.OpenFile("/dev/tty", os.O_RDWR, 0); t.tty == nil { // there is none
		return
	}
	t.group, t.modes, t.signals = job.Group, job.Modes, make(chan os.Signal, 2)
	out, err := os.Stdout.Stat()
	piped := err == nil && out.Mode().Type() == os.ModeNamedPipe
	if !piped {
		t.lend()
	}
	if job.Group == 0 {
		return
	}
	t.canary = new(newCanary(job.Group))
	signal.Notify(t.signals, syscall.SIGTSTP, syscall.SIGCONT)
	go func() {
		for sig := range t.signals {
			if sig == syscall.SIGCONT && !piped {
				t.lend()
			}
			t.send(sig.(syscall.Signal))
		}
	}()
}

// send reports whether the job has a process group on this terminal, and gives that a signal.
func (t *terminal) send(sig syscall.Signal) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.group != 0 && syscall.Kill(-t.group, sig) == nil
}

// lend gives the terminal to the job, if this process is in the foreground.
func (t *terminal) lend() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if self := ownStat(); self.Foreground != self.Group {
		return false
	}
	if t.shells, _ = kern.TerminalModes(t.tty); t.modes != nil { // see terminal
		_ = t.modes.Set(t.tty) // see terminal
	}
	return t.group != 0 && kern.SetForeground(t.tty, t.group) == nil
}

// takeBack undoes lend, and reports whether there was anything to undo.
func (t *terminal) takeBack() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	self, shells := ownStat(), t.shells
	if t.shells = nil; shells == nil || t.group == 0 && self.Foreground != self.Group {
		return false
	}
	if t.group != 0 && self.Foreground != self.Group {
		t.group = self.Foreground
	}
	t.modes, _ = kern.TerminalModes(t.tty)                          // see terminal
	_, _ = kern.SetForeground(t.tty, self.Group), shells.Set(t.tty) // likewise
	return true
}

// stopped passes a stop of the job on to the process group that the user's shell knows.
func (t *terminal) stopped(sig syscall.Signal) {
	switch self := ownStat(); {
	case !t.send(0):
	case sig == syscall.SIGSTOP && (self.Group == self.Session || !t.takeBack()): // its sender continues it
	case self.Group == self.Session, (sig == syscall.SIGTTIN || sig == syscall.SIGTTOU) && self.Foreground == self.Group:
		t.lend() // no shell would continue this process
		t.send(syscall.SIGCONT)
	default:
		t.takeBack()
		_ = syscall.Kill(0, syscall.SIGSTOP) // it may signal itself
	}
}

func (t *terminal) end() {
	if t.tty != nil {
		signal.Stop(t.signals)
		close(t.signals)
		t.takeBack()
		t.tty.Close()
	}
}
