package procfs

import (
	"bytes"
	"os"
)

// GuestCmdline returns the first 4096 bytes that /proc/PID/cmdline of a guest would have if it were not
// hidden; see image.Layout.Hidden. It reads them from the guest's memory, and returns nil after an error.
func (fs FS) GuestCmdline(pid int) []byte {
	st, err := fs.Stat(pid)
	if err != nil || st.ArgStart >= st.EnvStart || st.EnvStart > st.EnvEnd {
		return nil
	}
	memory, err := os.Open(fs.Path(pid, "mem"))
	if err != nil {
		return nil
	}
	defer memory.Close()
	b := make([]byte, min(st.EnvEnd-st.ArgStart, 4096))
	if _, err := memory.ReadAt(b, int64(st.ArgStart)); err != nil {
		return nil
	}
	args := b[:min(st.EnvStart-st.ArgStart, uint64(len(b)))]
	if len(args) == len(b) || args[len(args)-1] == 0 {
		return args
	}
	title, _, _ := bytes.Cut(b, []byte{0}) // setproctitle has continued in the environment
	return title
}
