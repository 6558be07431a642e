package kern

import (
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// IsTerminal reports whether f is a terminal.
func IsTerminal(f *os.File) bool {
	_, err := termios(f)
	return err == nil
}

// RawTerminal puts the terminal f into raw mode (cfmakeraw): reads return every byte at once,
// without echo, editing or signals. The returned function restores the previous mode.
func RawTerminal(f *os.File) (restore func() error, err error) {
	was, err := termios(f)
	if err != nil {
		return nil, fmt.Errorf("read the settings of terminal %s: %w", f.Name(), err)
	}
	raw := *was
	raw.Iflag &^= unix.IGNBRK | unix.BRKINT | unix.PARMRK | unix.ISTRIP | unix.INLCR | unix.IGNCR | unix.ICRNL | unix.IXON
	raw.Oflag &^= unix.OPOST
	raw.Lflag &^= unix.ECHO | unix.ECHONL | unix.ICANON | unix.ISIG | unix.IEXTEN
	raw.Cflag &^= unix.CSIZE | unix.PARENB
	raw.Cflag |= unix.CS8
	raw.Cc[unix.VMIN], raw.Cc[unix.VTIME] = 1, 0
	if err := setTermios(f, &raw); err != nil {
		return nil, fmt.Errorf("make terminal %s raw: %w", f.Name(), err)
	}
	return func() error { return setTermios(f, was) }, nil
}

// TerminalRead returns for how many bytes a read of the terminal f waits (VMIN), and how long a
// pause ends it (VTIME). Both are 0 in canonical mode.
func TerminalRead(f *os.File) (least uint64, pause time.Duration, err error) {
	t, err := termios(f)
	if err != nil || t.Lflag&unix.ICANON != 0 {
		return 0, 0, err
	}
	return uint64(t.Cc[unix.VMIN]), time.Duration(t.Cc[unix.VTIME]) * time.Second / 10, nil
}

func termios(f *os.File) (t *unix.Termios, err error) {
	cerr := control(f, func(fd int) { t, err = unix.IoctlGetTermios(fd, unix.TCGETS) })
	if cerr != nil {
		return nil, cerr
	}
	return t, err
}

func setTermios(f *os.File, t *unix.Termios) (err error) {
	if cerr := control(f, func(fd int) { err = unix.IoctlSetTermios(fd, unix.TCSETS, t) }); cerr != nil {
		return cerr
	}
	return err
}

// control calls do with f's descriptor. f.Fd would make the descriptor blocking; control does not.
func control(f *os.File, do func(fd int)) error {
	c, err := f.SyscallConn()
	if err != nil {
		return err
	}
	return c.Control(func(fd uintptr) { do(int(fd)) })
}

// IsTerminal reports whether the file is a terminal, but not the master of a pseudoterminal.
func (f FileFacts) IsTerminal() bool {
	return f.Mode&unix.S_IFMT == unix.S_IFCHR && (f.RdevMajor == 4 || f.RdevMajor == 5 && f.RdevMinor < 2 || f.RdevMajor >= 136 && f.RdevMajor <= 143)
}

// Modes are the settings of a terminal.
type Modes unix.Termios

// TerminalModes returns the modes of the terminal f.
func TerminalModes(f *os.File) (*Modes, error) {
	t, err := termios(f)
	if err != nil {
		return nil, err
	}
	return (*Modes)(t), nil
}

// Set gives the terminal f these modes.
func (m *Modes) Set(f *os.File) error { return setTermios(f, (*unix.Termios)(m)) }

// SetForeground gives the controlling terminal f to a process group, also from the background.
func SetForeground(f *os.File, group int) (err error) {
	OnDyingThread(func() {
		if err = unix.PthreadSigmask(unix.SIG_BLOCK, &unix.Sigset_t{Val: [16]uint64{1 << (unix.SIGTTOU - 1)}}, nil); err == nil {
			err = WithNumber(f, func(fd int) error { return unix.IoctlSetPointerInt(fd, unix.TIOCSPGRP, group) })
		}
	})
	return err
}
