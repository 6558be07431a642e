package kern

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// HeedSignals restores the default action of all signals that this process has inherited as
// ignored. Otherwise the programs that it starts would ignore them too. Go's runtime and os/signal
// leave some of them ignored. For example, make starts programs with posix_spawn, which leaves the
// C library's signals 32 and 33 ignored.
func HeedSignals() {
	const ignored = 1                                           // SIG_IGN
	type action struct{ handler, flags, restorer, mask uint64 } // the kernel's struct sigaction
	for sig := uintptr(1); sig <= 64; sig++ {
		var a action
		const size = unsafe.Sizeof(a.mask)
		if _, _, e := unix.RawSyscall6(unix.SYS_RT_SIGACTION, sig, 0, uintptr(unsafe.Pointer(&a)), size, 0, 0); e != 0 || a.handler != ignored {
			continue
		}
		a = action{}
		_, _, _ = unix.RawSyscall6(unix.SYS_RT_SIGACTION, sig, uintptr(unsafe.Pointer(&a)), 0, size, 0, 0)
	}
}
