package thaw

import (
	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/region"
	"mosix/internal/stub"
	"mosix/internal/tracer"
)

// Ahead returns the system calls that prepare shadow pid for the areas want, while its guest still
// runs. The calls map missing private memory. They also make areas writable that became PROT_NONE
// when the shadow's memory was freed. Most memory can then be written before the guest is stopped.
// Fill completes the layout.
func Ahead(pid int, g *region.Region, want []image.Area) ([]stub.Call, error) {
	cur, err := areas(pid, "maps", g)
	if err != nil {
		return nil, err
	}
	return ahead(cur, want), nil
}

func ahead(cur, want []image.Area) []stub.Call {
	var calls []stub.Call
	for _, p := range pieces(cur, want) {
		switch {
		case p.Prot == abi.ProtNone:
		case p.cur == nil && !p.File && !p.GrowsDown:
			c := mapCall(p.Area, writableProt(p.Area))
			c.Args[3] = c.Args[3]&^abi.MapFixed | abi.MapFixedNoReplace
			calls = append(calls, c)
		case p.stays() && p.cur.Prot == abi.ProtNone && !p.cur.Shared:
			calls = append(calls, tracer.NewCall(abi.SysMprotect, uint64(p.Start), p.Len(), uint64(writableProt(p.Area))))
		}
	}
	return portions(calls)
}
