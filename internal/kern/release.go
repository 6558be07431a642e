package kern

import "golang.org/x/sys/unix"

// ReleaseMemory frees the private memory of a process that was killed, with the caller's CPU time
// (process_mrelease, Linux 5.15). It fails for a process that is not about to end.
func ReleaseMemory(pid int) error {
	fd, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if _, _, errno := unix.Syscall(unix.SYS_PROCESS_MRELEASE, uintptr(fd), 0, 0); errno != 0 {
		return errno
	}
	return nil
}
