package console

import (
	"errors"
	"fmt"

	"mosix/node/control"
)

// Exit statuses of mosixctl. Programs rely on them: they are never renumbered.
const (
	ExitOK          = 0
	ExitFailed      = 1 // something went wrong; the message says what
	ExitUsage       = 2 // the command line is wrong
	ExitRefused     = 3 // the process may not move, and was not touched
	ExitUnreachable = 4 // no agent answers on the control socket

	// The commands "run" and "lab exec" return these statuses if they could not start the user's
	// command. Otherwise they return the command's status, or 128 plus the number of the signal
	// that killed it.
	ExitNotStarted    = 125 // mosixctl itself failed
	ExitNotExecutable = 126
	ExitNotFound      = 127
)

// exitError ends mosixctl with a status. If err is nil, no message is printed.
type exitError struct {
	code int
	err  error
}

func (e *exitError) Error() string {
	if e.err == nil {
		return fmt.Sprintf("exit status %d", e.code)
	}
	return e.err.Error()
}

func (e *exitError) Unwrap() error { return e.err }

// ExitWith returns an error that ends mosixctl with a status and, if err is not nil, a message.
func ExitWith(code int, err error) error { return &exitError{code, err} }

// Usagef returns an error about the command line.
func Usagef(format string, args ...any) error {
	return &exitError{ExitUsage, fmt.Errorf(format, args...)}
}

// runError marks an error that a running command returned. Errors without this mark come from
// cobra, and are about the command line.
type runError struct{ err error }

func (e runError) Error() string { return e.err.Error() }
func (e runError) Unwrap() error { return e.err }

// status returns the exit status for an error of cobra, or of a running command.
func status(err error) int {
	var exit *exitError
	var run runError
	switch {
	case err == nil:
		return ExitOK
	case errors.As(err, &exit):
		return exit.code
	case !errors.As(err, &run):
		return ExitUsage
	case errors.Is(err, control.ErrUnreachable):
		return ExitUnreachable
	}
	return ExitFailed
}

// HasMessage reports whether err has a message that was not printed yet.
func HasMessage(err error) bool {
	exit, ok := errors.AsType[*exitError](err)
	return err != nil && (!ok || exit.err != nil)
}

// Status returns the exit status for an error of a running command.
func Status(err error) int { return status(runError{err}) }
