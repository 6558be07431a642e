package kern

import (
	"os"
	"unsafe"

	"golang.org/x/sys/unix"

	"mosix/internal/mem"
)

// PROCMAP_QUERY (Linux 6.11), and its flags. The lowest three are those of mmap's prot.
const (
	procmapQuery  = 0xc0686611
	procmapShared = 1 << 3
	procmapOrNext = 1 << 4
)

// ErrNoArea is the error of AreaAt and AreaFrom if nothing is mapped there.
const ErrNoArea = Errno(unix.ENOENT)

// Area is struct procmap_query.
type Area struct {
	size, query uint64
	at          mem.Addr
	mem.Range
	flags, _      uint64
	Offset, Inode uint64
	Major, Minor  uint32
	nameSize, _   uint32
	name, _       *byte
}

// Prot returns the protection of the area, as mmap takes it.
func (a *Area) Prot() uint8 { return uint8(a.flags & (procmapShared - 1)) }

// IsShared reports whether the area is mapped with MAP_SHARED.
func (a *Area) IsShared() bool { return a.flags&procmapShared != 0 }

func (a *Area) ask(maps *os.File) error {
	a.size = uint64(unsafe.Sizeof(*a))
	if _, e := ioctl(maps, procmapQuery, unsafe.Pointer(a)); e != 0 {
		return e
	}
	return nil
}

// AreaAt returns the end of the area that contains a, and whether it is writable. maps is the open
// /proc/PID/maps of the process. The error is ENOTTY before Linux 6.11, and ESRCH if the process
// has exited.
func AreaAt(maps *os.File, a mem.Addr) (end mem.Addr, writable bool, err error) {
	q := Area{at: a}
	err = q.ask(maps)
	return q.End, q.Prot()&unix.PROT_WRITE != 0, err
}

// AreaFrom is like AreaAt, but returns the first area that ends above a, and its name. With shared, it
// skips private areas.
func AreaFrom(maps *os.File, a mem.Addr, shared bool) (Area, string, error) {
	var name [unix.PathMax]byte
	q := Area{at: a, query: procmapOrNext, name: &name[0], nameSize: uint32(len(name))}
	if shared {
		q.query |= procmapShared
	}
	err := q.ask(maps)
	q.name = nil
	return q, unix.ByteSliceToString(name[:]), err
}
