// Package late keeps the errors of writes that a host has answered before home made them. Its one
// invariant: an error stays in its Table until a call of the process has returned it. Until then the
// process cannot end with status 0.
package late

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"

	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/region"
	"mosix/internal/stub"
)

// Table has the late errors of one process. It is not safe for concurrent use.
type Table stub.LateErrors

// In returns the table in the region of a shadow, not a copy.
func In(g *region.Region) *Table { return (*Table)(g.LateErrors()) }

// Call is a system call of the process.
type Call struct {
	TID  int
	Seq  uint64 // distinguishes the calls of one thread
	Nr   uint64
	Args [6]uint64
	Owed bool // the host has already answered the call
}

// descriptor returns the index of the argument through which c writes, syncs or closes a file, or
// -1 for other calls.
func (c Call) descriptor() (arg int, writes bool) {
	const sendfile, splice, syncFileRange, copyFileRange, pwritev2 = 40, 275, 277, 326, 328
	switch c.Nr {
	case abi.SysWrite, abi.SysPwrite64, abi.SysWritev, abi.SysPwritev, pwritev2, sendfile:
		return 0, true
	case splice, copyFileRange:
		return 2, true
	case abi.SysFsync, abi.SysFdatasync, syncFileRange, abi.SysClose:
		return 0, false
	}
	return -1, false
}

// Before returns the arguments with which c must be made. A write to a file that has an error gets
// an invalid descriptor, so that it leaves no hole. After then replaces its result.
func (t *Table) Before(c Call) [6]uint64 {
	arg, writes := c.descriptor()
	if c.Nr == abi.SysExit || c.Nr == abi.SysExitGroup {
		c.Args[0] = t.Status(c.Args[0])
	}
	if arg < 0 || c.Owed && !writes || !t.Pending() {
		return c.Args
	}
	e := t.find(fileOf(c.TID, c.Args[arg]))
	if e == nil || !c.Owed && e.TID != 0 && !e.All && (int(e.TID) != c.TID || e.Seq != c.Seq) {
		return c.Args // no error, or another thread is about to return it
	}
	if !c.Owed {
		e.Seq, e.TID = c.Seq, uint32(c.TID)
	}
	if writes {
		c.Args[arg] = ^uint64(0)
	}
	return c.Args
}

// After records the error of an owed write, and returns it if it is new. If Before has chosen c to
// deliver an error, After replaces the result at ret. It changes *ret before the table, so the agent
// may die at any point and call After again.
func (t *Table) After(c Call, ret *int64) (recorded string) {
	_, writes := c.descriptor()
	failed := writes && *ret <= 0 && c.Args[2] > 0
	if c.Owed && failed && !abi.IsRestart(*ret) && *ret != -int64(kern.EINTR) {
		file := fileOf(c.TID, c.Args[0])
		e := t.find(file)
		if e == nil {
			name, _ := os.Readlink(pathOf(c.TID, c.Args[0])) // empty if the descriptor is closed
			e = t.add(file, name, uint32(-*ret))
			recorded = describe(e)
		}
		*ret = -int64(errnoOf(e))
		return recorded
	}
	for i := range t.used() {
		if e := &t.Of[i]; e.Errno != 0 && int(e.TID) == c.TID && e.Seq == c.Seq {
			if !abi.IsRestart(*ret) { // otherwise the thread makes the call again
				if atomic.StoreInt64(ret, -int64(errnoOf(e))); !e.All {
					atomic.StoreUint32(&e.Errno, 0)
				}
			}
			e.TID = 0
		}
	}
	return ""
}

// Pending reports whether the process has an error that no call has returned.
func (t *Table) Pending() bool {
	return slices.ContainsFunc(t.used(), func(e stub.LateError) bool { return e.Errno != 0 })
}

// Status returns the exit status that the process gets when it asks for status.
func (t *Table) Status(status uint64) uint64 {
	if status&0xff == 0 && t.Pending() {
		return 1
	}
	return status
}

// String lists the pending errors with their files.
func (t *Table) String() string {
	var all []string
	for _, e := range t.used() {
		if e.Errno != 0 {
			all = append(all, describe(&e))
		}
	}
	return strings.Join(all, "; ")
}

// used returns the entries that have ever been used. The process can write t.Used.
func (t *Table) used() []stub.LateError {
	return t.Of[:min(int(atomic.LoadUint32(&t.Used)), len(t.Of))]
}

func (t *Table) find(file [3]uint64) *stub.LateError {
	for i := range t.used() {
		if e := &t.Of[i]; e.Errno != 0 && file != [3]uint64{} && (e.File == file || e.All) {
			return e
		}
	}
	return nil
}

// add records an error. The last entry of a full table stands for all files, and is never removed.
func (t *Table) add(file [3]uint64, name string, errno uint32) *stub.LateError {
	i := 0
	for i < len(t.Of)-1 && t.Of[i].Errno != 0 {
		i++
	}
	e := &t.Of[i]
	*e = stub.LateError{File: file, All: i == len(t.Of)-1}
	copy(e.Name[:], name[max(0, len(name)-len(e.Name)):])
	atomic.StoreUint32(&t.Used, max(t.Used, uint32(i+1)))
	if errno == 0 { // the write has returned 0
		errno = uint32(kern.EIO)
	}
	atomic.StoreUint32(&e.Errno, errno)
	return e
}

func errnoOf(e *stub.LateError) kern.Errno { return kern.Errno(min(e.Errno, 511)) }

func describe(e *stub.LateError) string {
	return fmt.Sprintf("%q: %v", region.String(e.Name[:]), errnoOf(e))
}

func pathOf(tid int, fd uint64) string { return fmt.Sprintf("/proc/%d/fd/%d", tid, int32(fd)) }

// fileOf identifies the file of a descriptor, or returns zeros unless it is a regular file that is
// open for writing. The time of birth tells the file from a later one with the same inode number.
func fileOf(tid int, fd uint64) [3]uint64 {
	path := pathOf(tid, fd)
	link, err := os.Lstat(path) // the link's mode shows how the file was opened
	f, err2 := kern.Cached(path)
	if err != nil || err2 != nil || link.Mode()&0o200 == 0 || !f.IsRegular() {
		return [3]uint64{}
	}
	return [3]uint64{uint64(f.DevMajor)<<32 | uint64(f.DevMinor), f.Inode, uint64(f.Born)}
}
