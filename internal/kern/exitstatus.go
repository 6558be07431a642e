package kern

import (
	"os"

	"golang.org/x/sys/unix"
)

// ReapedStatus returns the wait status of the process behind pidfd, after its parent has waited for
// it. ok is false before that, and on Linux before 6.15.
func ReapedStatus(pidfd *os.File) (status int, ok bool) {
	info := unix.PidfdInfo{Mask: unix.PIDFD_INFO_EXIT}
	err := unix.IoctlPidfdInfo(int(pidfd.Fd()), &info)
	return int(info.Exit_code), err == nil && info.Mask&unix.PIDFD_INFO_EXIT != 0
}

// SignalName returns a name such as SIGTERM.
func SignalName(sig int) string {
	if name := unix.SignalName(unix.Signal(sig)); name != "" {
		return name
	}
	return "a real-time signal"
}
