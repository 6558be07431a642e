package homeproxy

import (
	"mosix/internal/abi"
	"mosix/internal/mem"
	"mosix/internal/pack"
)

// When a guest maps a file, the shadow maps it first, at any address. So home's kernel checks the
// permission, and the mapping exists when the process comes home. Home then identifies the file to
// the host, which asks for the pieces that it lacks. The host's kernel chooses the guest's address,
// and maps a memfd with that content.

const hugePrivate = abi.MapPrivate | abi.MapAnonymous | 0x40000 // MAP_HUGETLB

// AsksForHugePages reports whether an mmap asks for private huge pages. Allocators try that, and take
// ordinary pages if the machine has none.
func AsksForHugePages(args [6]uint64) bool { return args[0] == 0 && args[3] == hugePrivate }

// Mapped identifies the content of a mapped file. If Stable is set, equal values mean equal
// content.
type Mapped struct {
	Dev, Inode, Size uint64
	Changed          [2]uint64 // mtime and ctime, in ns
	Stable           bool      // the timestamps are old enough for any further change to alter them
}

// Sums lets a host find the mapped part of a library in its own files or in its cache.
type Sums struct {
	Path string // empty unless the file is a public file of the system
	// Pieces has the checksums of package samefile. The first piece begins at the offset of the
	// mapping. The last one ends with the mapping's last page, or with the file.
	Pieces [][sumSize]byte
}

const sumSize = 16

// A host loads MaxMapped bytes of mapped files for one guest, and up to MaxMappedSpare if it has memory to
// spare. The loaded content uses the memory of its agent.
const MaxMapped, MaxMappedSpare = 64 << 20, 1 << 30

// Blob encodes m and sums for the host. at is the address of the mapping in the shadow.
func (m Mapped) Blob(at mem.Addr, sums Sums) Blob {
	w := &pack.Writer{}
	for _, v := range []uint64{m.Dev, m.Inode, m.Size, m.Changed[0], m.Changed[1]} {
		w.U64(v)
	}
	w.Bool(m.Stable)
	if len(sums.Pieces) > 0 {
		w.String(sums.Path)
		w.U32(uint32(len(sums.Pieces)))
		for _, s := range sums.Pieces {
			w.B = append(w.B, s[:]...)
		}
	}
	return Blob{Addr: at, Data: w.B}
}

// ParseMapped decodes the result of Mapped.Blob.
func ParseMapped(out []Blob) (m Mapped, at mem.Addr, sums Sums, ok bool) {
	if len(out) != 1 {
		return m, 0, sums, false
	}
	r := pack.NewReader(out[0].Data)
	m = Mapped{Dev: r.U64(), Inode: r.U64(), Size: r.U64(), Changed: [2]uint64{r.U64(), r.U64()}, Stable: r.Bool()}
	if len(r.Rest()) > 0 {
		sums.Path = r.String()
		for i := range r.Count(sumSize) {
			sums.Pieces = append(sums.Pieces, [sumSize]byte(r.Rest()[i*sumSize:]))
		}
	}
	return m, out[0].Addr, sums, r.Err() == nil && m.Inode != 0 && m.Size < 1<<62 && len(sums.Path) <= maxFilePath
}

// MaxPiece is the size, in bytes, of the pieces in which a file travels.
const MaxPiece = 1 << 20

// PieceRequest returns a request for n bytes at offset off of a mapped file. at is the address of
// the mapping in the shadow.
func PieceRequest(at mem.Addr, off, n uint64) Request {
	return Request{Nr: nrMmap, Args: [6]uint64{uint64(at), n, 5: off}, In: []Blob{{Addr: at, Data: []byte{1}}}}
}

// PieceOf decodes a request from PieceRequest. ok is false for other requests.
func PieceOf(req Request) (at mem.Addr, off, n uint64, ok bool) {
	return mem.Addr(req.Args[0]), req.Args[5], min(req.Args[1], MaxPiece), req.Nr == nrMmap && len(req.In) == 1
}

const nrMmap = 9
