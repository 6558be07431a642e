package homeproxy

import (
	"mosix/internal/mem"
	"mosix/internal/pack"
)

// How a guest maps a file. The shadow maps it first, at any address: so home's kernel checks the
// permission, and the mapping is there when the process comes home. Home then tells the host which
// file it is, and sends its content piece by piece. The guest's own kernel chooses the address, and
// maps a memfd with that content.

// Mapped identifies the content of a mapped file. Two equal values with Stable stand for the same
// content.
type Mapped struct {
	Dev, Inode, Size uint64
	Changed          [2]uint64 // last changes of content and inode, ns
	Stable           bool      // the next change would show in Changed
}

// Blob returns m as it travels to the host. at is the address of the mapping in the shadow.
func (m Mapped) Blob(at mem.Addr) Blob {
	w := &pack.Writer{}
	for _, v := range []uint64{m.Dev, m.Inode, m.Size, m.Changed[0], m.Changed[1]} {
		w.U64(v)
	}
	w.Bool(m.Stable)
	return Blob{Addr: at, Data: w.B}
}

// ParseMapped reads the result of Blob.
func ParseMapped(out []Blob) (m Mapped, at mem.Addr, ok bool) {
	if len(out) != 1 {
		return m, 0, false
	}
	r := pack.NewReader(out[0].Data)
	m = Mapped{Dev: r.U64(), Inode: r.U64(), Size: r.U64(), Changed: [2]uint64{r.U64(), r.U64()}, Stable: r.Bool()}
	return m, out[0].Addr, r.Err() == nil && m.Inode != 0 && m.Size < 1<<62
}

// MaxPiece is the size, in bytes, of the pieces in which a file travels.
const MaxPiece = 1 << 20

// PieceRequest returns a request for n bytes at offset off of the file that the shadow has mapped
// at at.
func PieceRequest(at mem.Addr, off, n uint64) Request {
	return Request{Nr: nrMmap, Args: [6]uint64{uint64(at), n, 5: off}, In: []Blob{{Addr: at, Data: []byte{1}}}}
}

// PieceOf reads such a request.
func PieceOf(req Request) (at mem.Addr, off, n uint64, ok bool) {
	return mem.Addr(req.Args[0]), req.Args[5], min(req.Args[1], MaxPiece), req.Nr == nrMmap && len(req.In) == 1
}

const nrMmap = 9
