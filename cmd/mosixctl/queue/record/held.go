package record

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"mosix/cmd/mosixctl/queue"
)

// F_OFD_GETLK and F_OFD_SETLK. A child can inherit such a lock, and a reader can test it without taking it.
const (
	getLock = 36
	setLock = 37
)

// TempPrefix begins the name of the directory that has the job log of a queue in a terminal.
const TempPrefix = "mosix-queue-"

// Held is a record whose lock this process has.
type Held struct {
	Record
	lock *os.File
}

// Hold locks the record. It fails while the queue runs.
func (r Record) Hold() (*Held, error) {
	f, err := os.OpenFile(r.Path(lockFile), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	err = syscall.FcntlFlock(f.Fd(), setLock, &syscall.Flock_t{Type: syscall.F_WRLCK})
	if err == nil {
		return &Held{r, f}, nil
	}
	f.Close()
	if errors.Is(err, syscall.EAGAIN) {
		return nil, fmt.Errorf("queue %s still runs; mosixctl jobs cancel %[1]s ends it", r.Name())
	}
	return nil, fmt.Errorf("lock %s: %w", f.Name(), err)
}

func (r Record) isHeld() (bool, error) {
	f, err := os.Open(r.Path(lockFile))
	if err != nil {
		return false, err
	}
	defer f.Close()
	lock := syscall.Flock_t{Type: syscall.F_RDLCK}
	err = syscall.FcntlFlock(f.Fd(), getLock, &lock)
	return lock.Type != syscall.F_UNLCK, err
}

// Release gives up the lock. A process from Start keeps it.
func (h *Held) Release() { h.lock.Close() }

// Remove deletes the record, and the temporary files of a killed queue. A job log of --joblog stays.
func (h *Held) Remove() error {
	s, _ := h.stored() // a damaged record can be removed too
	temp := filepath.Dir(string(s.Log))
	var err error
	if s.Temporary && strings.HasPrefix(filepath.Base(temp), TempPrefix) && queue.CheckOwnDir(temp) == nil {
		err = os.RemoveAll(temp)
	}
	err = errors.Join(err, os.RemoveAll(h.Path(stateFile))) // no command can resume it now
	h.Release()                                             // NFS keeps a name for an open file
	return errors.Join(err, os.RemoveAll(h.Dir))
}

// Clear deletes the output, the job log and the plan in the record, after the queue has moved.
func (h *Held) Clear() (err error) {
	for _, file := range []string{PlanFile, Stdout, Stderr, Log, queue.OutputDir(Log)} {
		err = errors.Join(err, os.RemoveAll(h.Path(file)))
	}
	return err
}

// Cancel asks the queue to end. s is its state.
func (r Record) Cancel(s State) error {
	if err := s.CheckHere(); err != nil {
		return err
	}
	if err := os.WriteFile(r.Path(cancelFile), nil, 0o600); err != nil {
		return err
	}
	err := syscall.Kill(s.Process.PID, syscall.SIGTERM)
	_ = syscall.Kill(s.Process.PID, syscall.SIGCONT) // for a queue after Ctrl-Z; another may have ended already
	return err
}

// TakeCancel reports whether Cancel was called, and removes its mark.
func (h *Held) TakeCancel() bool { return os.Remove(h.Path(cancelFile)) == nil }
