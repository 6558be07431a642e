// Package sharers answers the question "which other process has this?" for files, pipes, shared memory,
// tables of descriptors and watches. Only a search of all processes can answer it. Its one invariant: a
// search changes nothing for the processes that it reads.
//
// It knows these traps:
//   - A process whose first thread has ended shows its files only through another thread.
//   - A thread can have a table of descriptors of its own.
//   - During a search, a process can renumber a descriptor, map a file and close it, or fork and close it.
//   - A descriptor can wait in a socket, where no table shows it.
//   - A file can have several names, and can be renamed.
//   - mprotect can make a read-only mapping writable.
//   - A process that cannot be read may have anything. The PID 1 of a container's supervisor has nothing.
package sharers

import (
	"os"
	"slices"

	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// Answer says whether another process has a thing. Callers treat Unknown like Shared.
type Answer int

// The answers.
const (
	Unknown Answer = iota
	Alone
	Shared
)

// File identifies a file by its device and inode. If statx cannot tell these, as on a user's FUSE mount or
// in a recording of /proc, it has the name instead.
type File struct {
	dev   procfs.Dev
	inode uint64
	name  string
}

// FileOf returns the file with these attributes.
func FileOf(f kern.FileFacts) File {
	return File{dev: procfs.Dev{Major: f.DevMajor, Minor: f.DevMinor}, inode: f.Inode}
}

// FileNamed returns the file without attributes for which /proc shows this name.
func FileNamed(name string) File { return File{name: name} }

// FileAt returns the file at path, which may be a link in /proc. It is zero if there is none.
func FileAt(path string) File {
	if facts, err := kern.Cached(path); err == nil {
		return FileOf(facts)
	}
	name, _ := os.Readlink(path) // empty if there is no file
	return FileNamed(name)
}

// Descriptor names a descriptor of a process or thread.
type Descriptor struct{ PID, FD int }

// Target is a thing whose uses are searched.
type Target struct {
	File   File         // if set, descriptors of this file are searched
	Open   Descriptor   // if set, only those count that share their open file with this one
	Mapped image.Object // if set, mappings of this object are searched
}

// Way says how a process has a target.
type Way int

// The ways.
const (
	Opened Way = iota // by a descriptor
	Parked            // by a descriptor that waits in one of its sockets
	Mapped
)

// Use is one descriptor or mapping of a target.
type Use struct {
	Way           Way
	PID           int
	TID           int  // a thread whose directory in /proc shows it
	FD            int  // for Parked, that of the socket; for Mapped, -1
	Reads, Writes bool // what the process can do without another open
}

// Query describes a search.
type Query struct {
	FS      procfs.FS // default: procfs.Default
	Targets []Target
	Skip    []int // processes that are not searched

	// Private includes mappings with MAP_PRIVATE, which takes longer.
	Private bool
	// Glance allows a pass to miss what a process has done in the last tick of the clock, which is quicker.
	Glance bool
	// Permitted leaves out the processes that the caller may not read. It is for commands of ordinary users.
	Permitted bool
	// AwaitExits waits briefly for exiting processes. They lose their mappings some time before
	// IN_CLOSE_WRITE reports their files.
	AwaitExits bool
	// Origin is a process that has the targets. If it is set, the search reports Result.Hidden.
	Origin int
}

// Result is what a search has found.
type Result struct {
	Uses   [][]Use // for each target
	Unread int     // how many processes could not be read
	Err    error   // the first error, also that of an unread process
	Hidden bool    // a socket has descriptors that cannot be examined, and that may be those of Query.Origin
}

// Answer judges the uses of target number i for which counts returns true. With Shared, it returns the first.
func (r Result) Answer(i int, counts func(Use) bool) (Use, Answer) {
	first := slices.IndexFunc(r.Uses[i], counts)
	switch {
	case first >= 0:
		return r.Uses[i][first], Shared
	case r.Err != nil, r.Hidden:
		return Use{}, Unknown
	}
	return Use{}, Alone
}

// Find searches all processes. It reads them after the call has begun. Calls that wait at the same time
// share one pass.
func Find(q Query) Result {
	s := newSearch(q)
	switch {
	case len(s.byFile) == 0 && len(s.byObject) == 0:
	case s.FS != procfs.Default:
		runPass(s.FS, []*search{s})
	case len(s.byObject) > 0:
		withMappings.serve(s)
	default:
		withoutMappings.serve(s)
	}
	return s.Result
}
