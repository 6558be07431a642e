package kern

import (
	_ "unsafe" // for go:linkname

	"golang.org/x/sys/unix"
)

// A goroutine in an ordinary system call keeps its P until sysmon, the scheduler's monitor, takes
// the P away. That takes up to 10 ms if other Ps are idle, and during this time sysmon polls every
// 20 µs. For an agent that waits on a futex for each forwarded call, this costs a quarter of its
// CPU time. runtime.entersyscallblock releases the P at once. The Go runtime keeps both functions
// below available to linkname (go.dev/issue/67401).

//go:linkname entersyscallblock runtime.entersyscallblock
func entersyscallblock()

//go:linkname exitsyscall runtime.exitsyscall
func exitsyscall()

// blockingSyscall6 is unix.Syscall6 for a call that is expected to block.
//
//go:nosplit
//go:noinline
//go:norace
//go:uintptrescapes
func blockingSyscall6(trap, a1, a2, a3, a4, a5, a6 uintptr) (r1 uintptr, err unix.Errno) {
	entersyscallblock()
	r1, _, err = unix.RawSyscall6(trap, a1, a2, a3, a4, a5, a6)
	exitsyscall()
	return r1, err
}
