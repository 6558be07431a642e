package homeproxy

import (
	"mosix/internal/abi"
	"mosix/internal/mem"
)

// Unmaps returns the memory that a call removes or replaces, except for the source of mremap.
func Unmaps(nr uint32, args [6]uint64) mem.Range {
	const remapFixed = 2
	switch {
	case nr == abi.SysMunmap, nr == abi.SysMmap && args[3]&abi.MapFixed != 0:
		return mem.Range{Start: mem.Addr(args[0]), End: mem.Addr(args[0] + args[1])}
	case nr == abi.SysMremap && args[3]&remapFixed != 0:
		return mem.Range{Start: mem.Addr(args[4]), End: mem.Addr(args[4] + args[2])}
	}
	return mem.Range{}
}
