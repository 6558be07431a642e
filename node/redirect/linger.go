package redirect

import (
	"sync"

	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/tracer"
)

// lingering has the PIDs of the session leaders whose terminals the agent keeps open.
var lingering sync.Map

// linger keeps the terminal at descriptor fd of p open until p ends, if p leads its session. No shell has that
// terminal. A terminal program takes the last close for the job's end, and hangs up.
func linger(p *tracer.Process, fd int) error {
	pid := p.PID
	if st, err := procfs.Default.Stat(pid); err != nil || st.Session != pid || st.TTY == 0 {
		return err
	}
	terminal, err := kern.PidfdGetfd(p.Pidfd, fd, "terminal")
	if err != nil {
		return err
	}
	pidfd, err := kern.PidfdOpen(pid)
	if err != nil {
		terminal.Close()
		return err
	}
	go func() {
		defer terminal.Close()
		defer pidfd.Close()
		if _, kept := lingering.LoadOrStore(pid, true); !kept {
			_, _ = kern.PidfdWait(pidfd, -1) // a poll of an open pidfd does not fail
			lingering.Delete(pid)
		}
	}()
	return nil
}
