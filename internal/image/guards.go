package image

import (
	"strconv"
	"strings"

	"mosix/internal/abi"
	"mosix/internal/mem"
)

// If a host's kernel lacks MADV_GUARD_INSTALL, an empty memfd with PROT_NONE is mapped in place of
// guard pages. The name of this guard memfd encodes the protection of the surrounding area.
// JoinGuards joins the pieces into one area again.
const guardFile = "mosix-guard:"

// GuardName returns the name of the memfd for guard pages in an area with protection prot.
func GuardName(prot uint8) string { return guardFile + strconv.Itoa(int(prot)) }

// guardProt returns the protection that the name of a guard memfd encodes. name is in the form of
// /proc/PID/maps.
func guardProt(name string) (prot uint8, ok bool) {
	name, ok = strings.CutPrefix(name, "/memfd:"+guardFile)
	n, err := strconv.ParseUint(strings.TrimSuffix(name, " (deleted)"), 10, 8)
	return uint8(n), ok && err == nil && n <= abi.ProtRead|abi.ProtWrite|abi.ProtExec
}

// unguarded changes a into private memory if it maps a guard memfd, and reports whether it did.
func (a *Area) unguarded() bool {
	prot, ok := guardProt(a.Name)
	if !ok {
		return false
	}
	if a.Prot == abi.ProtNone { // another value was set by the program's own mprotect, and stays
		a.Prot = prot
	}
	*a = Area{Range: a.Range, Prot: a.Prot}
	return true
}

// JoinGuards turns the areas that map a guard memfd into private memory, and joins them with the memory
// next to them. It also returns their ranges. It reuses the array of as.
func JoinGuards(as []Area) (out []Area, guards []mem.Range) {
	out = as[:0]
	// ends is true if the last area of out ends with guard pages. only is true if that area has
	// nothing but guard pages.
	ends, only := false, false
	for _, a := range as {
		guard := a.unguarded()
		if guard {
			guards = append(guards, a.Range)
		}
		n := len(out)
		switch {
		case n == 0 || !guard && !ends || out[n-1].End != a.Start || !out[n-1].joins(a) || !guard && !only && out[n-1].Advice != a.Advice:
			out = append(out, a)
			only = guard
		case only:
			a.Start = out[n-1].Start
			out[n-1] = a
			only = guard
		default:
			out[n-1].End = a.End
		}
		ends = guard
	}
	return out, guards
}

// joins reports whether a and b are private memory with the same protection.
func (a Area) joins(b Area) bool {
	return a.Prot == b.Prot && !a.File && !b.File && !a.Shared && !b.Shared && !a.GrowsDown && !b.GrowsDown
}
