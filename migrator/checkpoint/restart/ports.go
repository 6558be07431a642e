package restart

import (
	"fmt"
	"net/netip"
	"os"
	"strings"
	"syscall"
	"time"

	"mosix/migrator/checkpoint"
)

// boundWhenFree is bound, but waits for closed TCP connections. Without SO_REUSEADDR, they keep their port for a minute.
func boundWhenFree(s *checkpoint.Socket, address checkpoint.Text) (int, error) {
	for late := time.Now().Add(70 * time.Second); ; time.Sleep(500 * time.Millisecond) {
		fd, err := bound(s, address)
		if err != syscall.EADDRINUSE || s.Domain == syscall.AF_UNIX || s.Type != syscall.SOCK_STREAM || time.Now().After(late) {
			return fd, err
		}
		if !onlyClosedUse(string(address)) {
			return bound(s, address) // the last one may just have gone
		}
	}
}

// onlyClosedUse reports whether TCP connections have the port of address, and no process has one of them open.
func onlyClosedUse(address string) (used bool) {
	const local, inode = 1, 9              // columns
	own, _ := netip.ParseAddrPort(address) // bound has checked it
	for _, table := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		text, _ := os.ReadFile(table) // IPv6 may be off
		for line := range strings.Lines(string(text)) {
			if f := strings.Fields(line); len(f) > inode && strings.HasSuffix(f[local], fmt.Sprintf(":%04X", own.Port())) {
				if used = true; f[inode] != "0" {
					return false
				}
			}
		}
	}
	return used
}
