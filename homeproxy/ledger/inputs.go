package ledger

import (
	"regexp"
	"strings"

	"mosix/homeproxy"
	"mosix/internal/abi"
)

// A takeover repeats each look of the guest since its copy: reads, mappings, listings, and the answers about
// names. Looks entries say what the guest has found, so that home can ask for a copy when that changes.

// mostInputs is how many files a guest may look at before it needs a copy. Home compares them all twice a second.
const mostInputs = 4096

// look identifies a look: by its path, or by its open file.
type look struct {
	path    string
	follows bool // the call follows a link at the end of the path
	file    File
}

// generated matches the paths whose files the kernel makes up, and that lead elsewhere for the agent.
var generated = regexp.MustCompile(`^/(proc|sys|dev/(fd|stdin|stdout|stderr))(/|$)`)

// shortcut matches the paths that lead from there to an ordinary file. They are links, unless the match ends with a slash.
var shortcut = regexp.MustCompile(`^/(dev/(fd/\d+|stdin|stdout|stderr)|proc/[^/]+(/task/\d+)?/(fd/\d+|cwd|root))(/|$)`)

// takesShortcut reports whether the call c reaches a file by such a path, at which home cannot watch it.
func takesShortcut(c Call, path string) bool {
	_, _, follows := homeproxy.Named(c.Request)
	match := shortcut.FindString(path)
	return match != "" && (follows || strings.HasSuffix(match, "/"))
}

// lookOf returns the look that the call c names by path. ok is false if no entry is needed for it.
func (l *Ledger) lookOf(c Call, path string) (in look, ok bool) {
	_, _, follows := homeproxy.Named(c.Request)
	in = look{path: path, follows: follows}
	return in, path != "" && !generated.MatchString(path) && !l.since.seen[in]
}

// firstLookUp returns the Looks entry of the call c, which names the probed file d, if that is needed.
func (l *Ledger) firstLookUp(c Call, d Descriptor, p Process) []Entry {
	in, isNew := l.lookOf(c, p.Locate(c))
	if !isNew || d.File == (File{}) && !d.Missing {
		return nil
	}
	e := Entry{Kind: Looks, Data: []byte(in.path), Follows: in.follows, File: d.File}
	if d.Type.Seeks() {
		e.N, e.Size = d.Changed, d.Size
	}
	return []Entry{e}
}

// firstRead returns the Looks entry of the call c on the file d of fd, if that is needed. The entry of its
// open covers a descriptor that is younger than the cut.
func (l *Ledger) firstRead(c Call, fd int32, d Descriptor) []Entry {
	isNew := !l.since.opened[fd] && !l.since.seen[look{file: d.File}]
	if !isNew || !d.Type.Seeks() || d.Generated || !showsContent(c.Request, d) {
		return nil
	}
	return []Entry{{Kind: Looks, FD: fd, File: d.File, N: d.Changed, Size: d.Size}}
}

// showsContent reports whether the result of r depends on the content of its file d. An owed lseek stands
// for the reads that the host has answered.
func showsContent(r homeproxy.Request, d Descriptor) bool {
	const fgetxattr, flistxattr = 193, 196
	if r.Nr == fgetxattr || r.Nr == flistxattr {
		return true
	}
	_, reads := homeproxy.ReadsContent(r)
	_, stats := homeproxy.StatBuffer(r.Nr, r.Args)
	return reads || stats || r.Nr == abi.SysLseek && !homeproxy.Tells(r)
}

func (e Entry) look() look {
	if len(e.Data) == 0 {
		return look{file: e.File}
	}
	return look{path: string(e.Data), follows: e.Follows}
}

// Inputs returns the Looks entries since the complete copy. Later calls of l do not change the result.
func (l *Ledger) Inputs() []Entry { return l.inputs }

// Differs reports whether a takeover may find something else than the Looks entry e stands for. now describes
// the file at its path or, without one, behind its descriptor. It is zero if that file is missing.
func (e Entry) Differs(now Descriptor) bool {
	if now.File != e.File {
		return len(e.Data) > 0 // a takeover undoes a dup2
	}
	return e.N != 0 && (now.Changed != e.N || now.Size != e.Size)
}
