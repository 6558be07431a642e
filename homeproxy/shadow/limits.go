package shadow

import (
	"encoding/binary"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// newLimit returns the resource and the hard limit that a call of setrlimit or prlimit sets. what is
// -1 for other calls.
func newLimit(req homeproxy.Request) (what int, hard uint64) {
	switch {
	case len(req.In) == 0 || len(req.In[0].Data) != 16:
		return -1, 0
	case req.Nr == abi.SysSetrlimit:
		what = int(int32(req.Args[0]))
	case req.Nr == abi.SysPrlimit:
		what = int(int32(req.Args[1]))
	default:
		return -1, 0
	}
	return what, binary.LittleEndian.Uint64(req.In[0].Data[8:])
}

// limitsMemory reports whether a call sets a hard limit on memory. The process must come home first:
// afterwards its shadow may be unable to map the guest's areas.
func limitsMemory(req homeproxy.Request) bool {
	what, hard := newLimit(req)
	return (what == kern.LimitAS || what == kern.LimitData) && hard != procfs.Unlimited
}
