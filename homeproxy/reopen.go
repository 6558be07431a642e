package homeproxy

import (
	"encoding/binary"
	"fmt"

	"mosix/internal/mem"
)

// LocalFile is a file that a host has opened for a guest without asking home.
type LocalFile struct {
	*OpenFile
	FD      int32
	Flags   uint32 // the flags of open
	Path    string
	Content []byte
	At      int64 // file position
}

// Reopening is the sequence of calls by which the shadow gets the descriptor of a LocalFile. No
// other call may change the descriptor table during the sequence.
//
// The path may lead to another file by now. The program has already read from the old one. So the
// shadow then gets a sealed memfd with the old content.
type Reopening struct {
	Copy bool  // the descriptor is such a memfd
	Err  error // why the shadow lacks the descriptor

	file   *LocalFile
	step   reopenStep
	stray  int32 // a new descriptor with the wrong number
	filled int   // bytes that the memfd has
}

type reopenStep int

const (
	reopenClear reopenStep = iota // close what an earlier sequence has left
	reopenOpen
	reopenCompare
	reopenDiscard // close a descriptor of the wrong file
	reopenCreate
	reopenFill
	reopenMode
	reopenSeal
	reopenFlags
	reopenSeek
	reopenFail // close a descriptor that is of no use
	reopenDone
)

const (
	nrPwrite      = 18
	nrMemfdCreate = 319
	setFlags      = 4    // F_SETFL
	addSeals      = 1033 // F_ADD_SEALS
)

// NewReopening begins the sequence for f. again says that an earlier sequence may have been
// interrupted at any step.
func NewReopening(f *LocalFile, again bool) *Reopening {
	r := &Reopening{file: f, step: reopenOpen}
	if again {
		r.step = reopenClear
	}
	return r
}

// Request returns the next call. ok is false after the last one.
func (r *Reopening) Request() (req Request, ok bool) {
	const (
		in, out           = 2 * mem.PageSize, 1 << 20 // any two addresses: Lay replaces them
		atCwd             = 1<<32 - 100
		allSeals          = 0xf
		inodeAndBirth     = 0x100 | 0x800 // STATX_INO, STATX_BTIME
		cloexec, sealable = 1, 2          // flags of memfd_create
	)
	f := r.file
	fd := uint64(f.FD)
	call := func(nr uint32, data []byte, args ...uint64) (Request, bool) {
		req := Request{Nr: nr, Owed: true}
		if copy(req.Args[:], args); data != nil {
			req.In = []Blob{{in, data}}
		}
		return req, true
	}
	switch r.step {
	case reopenClear, reopenDiscard:
		return call(nrClose, nil, fd)
	case reopenOpen: // the extra flags matter if the path leads to a FIFO or terminal by now
		return call(nrOpenat, []byte(f.Path+"\x00"), atCwd, in, uint64(f.Flags|openNonblock|openNoCTTY))
	case reopenCompare:
		return call(nrStatx, []byte{0}, fd, in, atEmptyPath, inodeAndBirth, out)
	case reopenCreate:
		return call(nrMemfdCreate, []byte("mosix-replaced-file\x00"), in, sealable|flagIf(f.Flags&openCloexec != 0, cloexec))
	case reopenFill:
		rest := f.Content[r.filled:]
		return call(nrPwrite, rest, fd, in, uint64(len(rest)), uint64(r.filled))
	case reopenMode:
		return call(nrFchmod, nil, fd, uint64(binary.LittleEndian.Uint32(f.stat[statMode:])&0o777))
	case reopenSeal:
		return call(nrFcntl, nil, fd, addSeals, allSeals)
	case reopenFlags:
		return call(nrFcntl, nil, fd, setFlags, uint64(f.Flags&openNonblock))
	case reopenSeek:
		return call(nrLseek, nil, fd, uint64(f.At), seekSet)
	case reopenFail:
		return call(nrClose, nil, uint64(r.stray))
	}
	return Request{}, false
}

// Answered takes the result of the last Request. The result must not be a restart code.
func (r *Reopening) Answered(res Result) {
	f, next := r.file, r.step+1
	fail := func(stray int64, format string, a ...any) {
		r.Err, r.stray, next = fmt.Errorf(format, a...), int32(stray), reopenFail
		if stray < 0 {
			next = reopenDone
		}
	}
	switch r.step {
	case reopenOpen, reopenCreate:
		r.Copy = r.step == reopenCreate
		if res.Ret < 0 && !r.Copy {
			next = reopenCreate
		} else if res.Ret != int64(f.FD) {
			fail(res.Ret, "home returned %d instead of descriptor %d", res.Ret, f.FD)
		}
	case reopenCompare:
		if res.Ret == 0 && len(res.Out) == 1 && f.isFile(res.Out[0].Data) {
			next = reopenFlags
		}
	case reopenFill:
		if res.Ret <= 0 || res.Ret > int64(len(f.Content)-r.filled) {
			fail(int64(f.FD), "home returned %d for a write to the copy", res.Ret)
			break
		}
		r.filled, next = r.filled+int(res.Ret), reopenFill
	case reopenSeek:
		next = reopenDone
	}
	if next == reopenFill && r.filled == len(f.Content) {
		next++
	}
	if next == reopenSeek && f.At == 0 {
		next = reopenDone
	}
	r.step = next
}

// isFile reports whether the struct statx x describes the same file as f. A new file can get the
// inode number of a removed one, but it is then born after the last change of the old one.
func (f *OpenFile) isFile(x []byte) bool {
	const hasBirth, inode, birth, major, minor = 0x800, 32, 80, 136, 140
	if len(x) != sizeStatx {
		return false
	}
	le := binary.LittleEndian
	ma, mi := uint64(le.Uint32(x[major:])), uint64(le.Uint32(x[minor:]))
	dev := mi&0xff | ma<<8 | mi&^0xff<<12 // st_dev as the kernel encodes it
	born := int64(le.Uint64(x[birth:]))*1e9 + int64(le.Uint32(x[birth+8:]))
	return dev == le.Uint64(f.stat) && le.Uint64(x[inode:]) == le.Uint64(f.stat[statInode:]) &&
		(le.Uint32(x)&hasBirth == 0 || born <= (&File{Stat: f.stat}).Changed())
}

// MayOwe reports whether a request for this call may have Request.Owed. Such a call waits for no
// other process.
func MayOwe(nr uint32, args [6]uint64) bool {
	switch nr {
	case nrOpenat:
		return args[2]&openNonblock != 0
	case nrFcntl:
		return args[1] == setFlags || args[1] == addSeals
	case nrClose, nrStatx, nrMemfdCreate, nrFchmod, nrPwrite, nrLseek:
		return true
	}
	return false
}
