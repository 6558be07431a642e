package ledger

import (
	"mosix/homeproxy"
	"mosix/internal/abi"
)

// A takeover reads the files again that the guest has read since its copy. Reads entries say what these files
// were like, so that home can notice a change.

// mostReads is how many files a guest may read before it needs a copy. Home compares them all several times a second.
const mostReads = 4096

// source is a file, and the name by which it was opened since the cut. Each name can change by itself.
type source struct {
	file File
	name string
}

func (l *Ledger) sourceOf(fd int32, f File) source { return source{f, string(l.since.names[fd])} }

// firstRead returns the Reads entry of the call c on the file d, if that is needed. An owed lseek stands for reads
// that the host has answered.
func (l *Ledger) firstRead(c Call, d Descriptor, p Process) []Entry {
	reads := homeproxy.Accesses(c.Request) || c.Owed && c.Nr == abi.SysLseek && !d.Writes
	if !reads || d.Type != Disk && d.Type != Served || d.Unlinked || l.since.read[l.sourceOf(c.fd(), d.File)] {
		return nil
	}
	e := Entry{Kind: Reads, FD: c.fd(), File: d.File, N: d.Changed, Size: d.Size}
	if l.since.opened[e.FD] {
		e.Data = p.Locate(e.FD, d, l.since.names[e.FD])
	}
	return []Entry{e}
}

// Inputs returns the Reads entries since the complete copy. Later calls of l do not change the result.
func (l *Ledger) Inputs() []Entry { return l.inputs }

// Differs reports whether a takeover may read other bytes than the Reads entry e stands for. now describes
// the file at its path or, without one, behind its descriptor.
func (e Entry) Differs(now Descriptor) bool {
	if now.File != e.File {
		return len(e.Data) > 0 // a takeover undoes a dup2
	}
	return now.Changed != e.N || now.Size != e.Size
}
