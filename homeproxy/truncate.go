package homeproxy

import "encoding/binary"

// Truncates reports whether r is an open with O_TRUNC.
func Truncates(r Request) bool {
	return (r.Nr == nrOpen || r.Nr == nrOpenat) && openFlags(r.Nr, r.Args)&openTruncate != 0
}

// WithoutTruncation returns the open r without O_TRUNC.
func WithoutTruncation(r Request) Request {
	if r.Nr == nrOpenat {
		r.Args[2] &^= openTruncate
	} else {
		r.Args[1] &^= openTruncate
	}
	return r
}

// ShowEmptied changes a struct stat as if its file had been truncated to 0 bytes. at is the time of
// that truncation, in ns since 1970.
func ShowEmptied(stat []byte, at int64) {
	const sizeOff, blocksOff, mtimeOff, ctimeOff, statSize = 48, 64, 88, 104, 144
	if len(stat) != statSize {
		return
	}
	le := binary.LittleEndian
	le.PutUint64(stat[sizeOff:], 0)
	le.PutUint64(stat[blocksOff:], 0)
	for _, off := range []int{mtimeOff, ctimeOff} {
		le.PutUint64(stat[off:], uint64(at/1e9))
		le.PutUint64(stat[off+8:], uint64(at%1e9))
	}
}

// IgnoresContent reports whether r, whose reach is ReachesFile, gets the same result whatever a regular file contains.
func IgnoresContent(r Request) bool { return r.Nr == nrFcntl || AsksTerminal(r.Nr, r.Args) }
