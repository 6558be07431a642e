package homeproxy

import (
	"encoding/binary"

	"mosix/internal/abi"
	"mosix/internal/mem"
)

// CopiesMemory reports whether a call reads or writes the memory of another process.
func CopiesMemory(nr uint32) bool { return nr == abi.SysProcessVMReadv || nr == abi.SysProcessVMWritev }

// PermitPlan returns a call that asks the kernel whether the shadow may access the memory of process
// pid. The call reads a byte at an invalid address. So it transfers nothing, and fails with EFAULT
// only if access is permitted. base is the address of the slot's data area.
func PermitPlan(pid uint64, base mem.Addr) Plan {
	const iovec, invalid = 16, 1 << 63
	var data []byte
	for _, v := range []uint64{uint64(base) + 2*iovec, 1, invalid, 1} {
		data = binary.LittleEndian.AppendUint64(data, v)
	}
	return Plan{Nr: abi.SysProcessVMReadv, Args: [6]uint64{pid, uint64(base), 1, uint64(base) + iovec, 1}, Writes: []Write{{Data: data}}}
}
