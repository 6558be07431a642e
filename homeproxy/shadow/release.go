package shadow

import (
	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/mem"
	"mosix/internal/stub"
)

// GiveBack frees the shadow's memory after the guest has taken over. It keeps shared areas, areas
// for which kept returns true, and the pages with the arguments and environment, which ps shows.
// The other areas become inaccessible, so a debugger gets an error instead of zeros. The ranges in
// common, which other processes share copy-on-write, are not freed. done is called when the memory
// is freed.
func (s *Shadow) GiveBack(m *image.Process, kept func(image.Area) bool, common []mem.Range, done func()) error {
	s.mu.Lock()
	defer s.unlock()
	var calls []stub.Call
	keep := mem.Normalize(append(s.busyLocked(), m.Layout.Arguments()))
	for _, a := range m.Areas {
		if a.Shared || kept(a) {
			continue
		}
		for _, r := range mem.Subtract([]mem.Range{a.Range}, keep) {
			for _, x := range mem.Subtract([]mem.Range{r}, common) {
				calls = append(calls, emptyCall(x))
			}
			if a.Prot&abi.ProtExec == 0 || s.filter == nil { // PR_SET_MDWE would not let it become executable again
				calls = append(calls, stub.Call{Nr: abi.SysMprotect, Args: [6]uint64{uint64(r.Start), r.Len(), abi.ProtNone}})
			}
		}
	}
	return s.doLocked(calls, true, done)
}

// Drop frees the ranges rs, which GiveBack has kept because its argument common listed them.
func (s *Shadow) Drop(rs []mem.Range, done func()) error {
	s.mu.Lock()
	defer s.unlock()
	var calls []stub.Call
	for _, r := range mem.Subtract(rs, s.busyLocked()) {
		calls = append(calls, emptyCall(r))
	}
	return s.doLocked(calls, true, done)
}

// emptyCall returns the madvise call that frees the memory in r, even if it is locked.
func emptyCall(r mem.Range) stub.Call {
	return stub.Call{Nr: abi.SysMadvise, Args: [6]uint64{uint64(r.Start), r.Len(), abi.MadvDontNeedLocked}}
}
