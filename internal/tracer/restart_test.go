package tracer

import (
	"testing"

	"mosix/internal/abi"
)

func TestShowRestart(t *testing.T) {
	const again, block, noInt = abi.SysRestartSyscall, ^uint64(abi.ERestartBlock - 1), ^uint64(abi.ERestartNoInt - 1)
	syscall, other := [2]byte{0x0f, 0x05}, [2]byte{0x48, 0x3d}
	for _, c := range []struct {
		name       string
		next       [2]byte
		regs, want [3]uint64 // OrigRAX, RAX, RIP
	}{
		{"repeated", other, [3]uint64{again, noInt, 102}, [3]uint64{again, block, 102}},
		{"prepared, in the kernel", syscall, [3]uint64{abi.SysPoll, again, 100}, [3]uint64{abi.SysPoll, block, 102}},
		{"prepared, in the program", syscall, [3]uint64{abi.NoCall, again, 100}, [3]uint64{again, block, 102}},
		{"a read of 219 bytes", other, [3]uint64{abi.SysRead, again, 102}, [3]uint64{abi.SysRead, again, 102}},
		{"finished", other, [3]uint64{again, 0, 102}, [3]uint64{again, 0, 102}},
		{"another call is repeated", other, [3]uint64{abi.SysPoll, noInt, 102}, [3]uint64{abi.SysPoll, noInt, 102}},
	} {
		r := abi.Regs{OrigRAX: c.regs[0], RAX: c.regs[1], RIP: c.regs[2]}
		showRestart(&r, c.next)
		if got := [3]uint64{r.OrigRAX, r.RAX, r.RIP}; got != c.want {
			t.Errorf("%s: %#x, want %#x", c.name, got, c.want)
		}
	}
}
