package homeproxy

import "mosix/internal/abi"

// Linux computes the text of a View at the first read, and keeps it for the reads that follow. A text that
// a host has amended cannot get into that buffer, so its rest would be lost if the process moved.

// IsStat reports whether v is the stat of a process or thread.
func (v View) IsStat() bool { return v == ViewStat || v == ViewThread }

// StatServedAway reports whether a guest can make the call req on a descriptor of its stat. At home, a line
// that is read in pieces lacks the CPU time of other nodes. So only very small reads go there: the guest's
// numbers can be longer than the shadow's, whose text would end too early for them.
func StatServedAway(req Request) bool {
	const smallest = 32
	reads := req.Nr == abi.SysRead || req.Nr == abi.SysPread64
	return req.Nr == abi.SysLseek || reads && req.Args[2] >= smallest
}

// ServedAway reports whether a guest can make the call req on a descriptor of v, its status or statm.
// position is that of the descriptor, and length that of the shadow's text.
func (v View) ServedAway(req Request, position, length uint64) bool {
	fits := req.Args[2] >= length+v.growth()
	switch req.Nr {
	case abi.SysRead: // a later read finds the end, or the rest of a text from before the move
		return position != 0 || fits
	case abi.SysPread64:
		return position == 0 && req.Args[3] == 0 && fits
	case abi.SysLseek: // any other offset makes the kernel keep the shadow's text
		return req.Args[1] == 0
	}
	return false
}

// growth returns by how many bytes a guest's text can be longer than its shadow's.
func (v View) growth() uint64 {
	if v == ViewStatm {
		return 32
	}
	return 128
}
