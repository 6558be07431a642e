package ledger

import "mosix/internal/mem"

// screenful is how many bytes the outbox takes for a terminal. They still appear after Ctrl-C.
const screenful = 8 << 10

// fits reports whether a write of n bytes to fd may be held. offset is as for homeproxy.Payload.
func (l *Ledger) fits(fd int32, d Descriptor, offset int64, n int, p Process) bool {
	if offset < 0 {
		offset = d.Position
	}
	appends := d.Appending || offset == d.Size || offset == 0 && l.saves[d.File] != nil
	switch {
	// A file that takes commands, as some of FUSE do, stays empty. The results of its writes matter.
	case appends && (d.Type == Disk || d.Type == Served && d.Size > 0):
		return n <= p.RoomAtEnd(fd, d)
	case d.Type == Disk && offset <= largestOffset:
		return n <= p.Room(fd, d)
	case d.Type == Terminal && !d.Nonblocking:
		return l.files[d.File]+n <= min(screenful, p.Room(fd, d))
	case d.Type == Pipe:
		return l.pipes[d.File].after(n).pages <= p.Room(fd, d)/mem.PageSize
	}
	return false
}

// pipeUse is what writes take of a pipe. The kernel limits the number of a pipe's pages, however full they are.
type pipeUse struct {
	pages int
	free  int  // bytes in the last one
	begun bool // the first write is made
}

// after returns the use after a further write of n bytes. Like pipe_write, it adds the bytes beyond whole
// pages to the last page if they all fit there.
func (u pipeUse) after(n int) pipeUse {
	odd := n % mem.PageSize
	if odd <= u.free {
		u.free -= odd
		n -= odd
	}
	if n > 0 {
		pages := (n + mem.PageSize - 1) / mem.PageSize
		u.pages += pages
		u.free = pages*mem.PageSize - n
	}
	return u
}

// without returns the use after the oldest write is made, which has added so many pages. The next one may rely on
// room in the last of them, but the reader can take that page away. So one page stays counted.
func (u pipeUse) without(pages int) pipeUse {
	u.pages -= pages
	if !u.begun {
		u.begun = true
		u.pages++
	}
	return u
}

// PipeRoom returns the bytes in the pages that are surely free in a pipe of this size with unread bytes. The kernel
// does not tell its pages. But after write(2), two neighbours together have more bytes than fit into one.
// Only the first page, which the reader has begun, and the last one can have less.
func PipeRoom(size, unread int) int {
	used := min(unread, 2*(unread/mem.PageSize)+2)
	return max(size-used*mem.PageSize, 0)
}
