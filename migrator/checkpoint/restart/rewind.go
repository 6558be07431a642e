package restart

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/sharers"
	"mosix/internal/tracer"
	"mosix/migrator/checkpoint"
)

// This file takes back what the job has written since the checkpoint, and nothing that another program has.

// rewind is a change to a file, which is made just before the job runs.
type rewind struct {
	path string
	fd   int
	from int64            // the first byte that changes
	size int64            // afterwards
	copy *checkpoint.Copy // nil if the file is only cut

	removed bool // renewFolder removes it; its content may have another name
}

// isSame reports whether fd is the file that had this inode and time of birth.
func isSame(fd int, inode uint64, born int64) bool {
	now, err := kern.Cached(pathOf(fd))
	return err == nil && now.Inode == inode && (now.Born == born || now.Born == 0 || born == 0)
}

const notRunning = "the job did not run at that time"

// stranger says why another program may have changed a file since the checkpoint, or returns "".
func (f *files) stranger(saved checkpoint.Text, fd int, st *syscall.Stat_t, same bool) string {
	pid, answer := rivalOf(fd)
	switch {
	case answer == sharers.Unknown && f.running == 0:
		return "the search for its other writers has failed"
	case answer == sharers.Shared && f.running == 0:
		return fmt.Sprintf("process %d writes it too", pid)
	case f.stopped(), same && !f.ended.IsZero() && st.Mtim.Nano() > f.ended.UnixNano():
		return notRunning
	case slices.Contains(f.r.Crowded, saved), slices.Contains(f.record.Crowded, saved) && f.r.Version <= f.record.CrowdedAt:
		return "another process had it open too"
	}
	return ""
}

// stopped reports whether the job has not run since the checkpoint.
func (f *files) stopped() bool { return f.record.Stopped == f.r.Version || f.Rehomed }

// plan notes a change, and refuses it if that would take the bytes of another program.
func (f *files) plan(r rewind, stranger string) {
	if stranger != "" && !f.Force {
		f.refuse(fileInUse, "%s has changed since the checkpoint, and %s; %s.", r.path, stranger, f.remedy("--force DIR puts it back, and keeps what it replaces"))
	}
	if !slices.ContainsFunc(f.rewinds, func(o rewind) bool { return o.path == r.path }) {
		f.rewinds = append(f.rewinds, r)
	}
}

// planCut decides about a file that the job appends to, and that has grown.
func (f *files) planCut(x *checkpoint.File, fd int, st *syscall.Stat_t) {
	if f.stopped() && x.Flags&syscall.O_APPEND != 0 && !f.Force { // the job writes behind the bytes of the others
		if !slices.Contains(f.crowded, x.Path) {
			f.crowded = append(f.crowded, x.Path)
		}
		return
	}
	f.plan(rewind{path: f.path(x.Path), fd: fd, from: x.Size, size: x.Size}, f.stranger(x.Path, fd, st, isSame(fd, x.Inode, x.Born)))
}

// refuseRival keeps the job and a neighbour of its original from overwriting each other, as in { a & b & } >log.
// They had one position, and would have two.
func (f *files) refuseRival(x *checkpoint.File, fd int) {
	if f.Force || f.rehearsal || f.running != 0 || !x.Appends() || !f.r.IsContested(*x) {
		return
	}
	const tick = 1e7
	pid, answer := rivalOf(fd)
	other := checkpoint.InstanceOf(pid)
	if answer == sharers.Unknown {
		f.refuse(fileInUse, "The search for other writers of %s has failed; %s.", f.path(x.Path), f.remedy("--force DIR accepts that"))
	} else if other.Boot == f.r.Processes[0].Origin.Boot && int64(other.Start)*tick <= f.r.Boottime {
		f.refuse(fileInUse, "Process %d still writes %s too, and the two would overwrite each other; %s.", other.PID, f.path(x.Path), f.remedy("--force DIR accepts that"))
	}
}

// openCopy compares a file with its copy. It makes the file again if that is missing.
func (f *files) openCopy(c *checkpoint.Copy) error {
	path, written := f.path(c.Path), slices.Contains(f.r.Rewritten(true), c.Path)
	if !written && f.isSettled(c) {
		return nil
	}
	f.refuseInUse(c.Path)
	fd, err := f.own(f.openOutput(path, syscall.O_RDWR, c.Inode, &c.Owner))
	missing := errors.Is(err, fs.ErrNotExist)
	if missing {
		fd, err = f.own(f.create(path, &c.Owner))
	}
	var st syscall.Stat_t
	if err == nil && (syscall.Fstat(fd, &st) != nil || st.Mode&syscall.S_IFMT != syscall.S_IFREG) {
		err = errors.New("it is no regular file")
	}
	if err != nil {
		f.refuseMissing(path, err)
		return nil
	}
	kern.SpareAtime(fd)
	from, head, err := f.firstDifference(fd, c)
	if err != nil {
		return err
	}
	same, r := isSame(fd, c.Inode, c.Born), rewind{path: path, fd: fd, from: from, size: c.Size, copy: c}
	replacedByJob := st.Mtim.Nano() >= f.r.SavedUnixMS*1e6 && time.Unix(st.Mtim.Unix()).Before(f.ended)
	rewritten := slices.Contains(f.r.Rewritten(false), c.Path)
	if rewritten && !same && slices.Contains(f.r.Crowded, c.Path) {
		f.refuseChanged(path, "is not the file that the job shared with another process")
	}
	switch f.checkDatabase(c, head, same || !written); {
	case missing:
		return f.apply(r)
	case from == c.Size && st.Size == c.Size:
		if !written { // for its mtime
			f.plan(r, "")
		}
	case from == st.Size && f.Rehomed: // an earlier copy, which only lacks its end
		f.plan(r, "")
	case from == c.Size && written && !rewritten: // see planCut
	case !same && st.Nlink > 1:
		f.refuse(fileChanged, "%s is now a hard link to another file, which would change too; remove this name.", path)
	case f.r.Folder.Has(c.Path):
		f.plan(r, f.strangerInFolder(c.Path, fd, st.Mtim))
	case same, replacedByJob, from == min(c.Size, st.Size):
		f.plan(r, f.stranger(c.Path, fd, &st, same))
	default:
		f.plan(r, "it is another file")
	}
	return nil
}

// create makes a file of the job that is missing. close removes it unless the job has started.
func (f *files) create(path string, owner *checkpoint.Owner) (fd int, err error) {
	err = f.asOwner(owner, func() (err error) {
		makeTemporary(path)
		if fd, err = syscall.Open(path, syscall.O_RDWR|syscall.O_CREAT|syscall.O_EXCL|syscall.O_CLOEXEC, 0); err != nil {
			return err
		}
		f.undo = append(f.undo, func() error { return f.asOwner(owner, func() error { return syscall.Unlink(path) }) })
		return syscall.Fchmod(fd, owner.Mode&0o777)
	})
	return fd, err
}

// firstDifference returns how many bytes at the beginning of fd are those of c. It also returns the first page of c.
func (f *files) firstDifference(fd int, c *checkpoint.Copy) (first int64, head []byte, err error) {
	var mu sync.Mutex // guards first and head
	first = c.Size
	err = f.eachPiece(fd, c, func(at int64, want, have []byte) error {
		mu.Lock()
		defer mu.Unlock()
		if at == 0 {
			head = slices.Clone(want[:min(len(want), mem.PageSize)])
		}
		if at < first && !bytes.Equal(want, have) {
			for first = at; first-at < int64(len(have)) && have[first-at] == want[first-at]; {
				first++
			}
		}
		return nil
	})
	return first, head, err
}

// eachPiece calls do with the pieces of c, and with what fd has there. It does so from several goroutines.
func (f *files) eachPiece(fd int, c *checkpoint.Copy, do func(at int64, want, have []byte) error) error {
	return f.r.Load(checkpoint.Target{Runs: c.Pages, Put: func(at mem.Addr, b []byte) error {
		have := make([]byte, min(int64(len(b)), c.Size-int64(at)))
		n, err := syscall.Pread(fd, have, int64(at))
		if err != nil {
			return &fs.PathError{Op: "read", Path: f.path(c.Path), Err: err}
		}
		return do(int64(at), b[:len(have)], have[:n])
	}})
}

// checkDatabase knows two rules of SQLite's files. A later journal would be applied to the earlier database. And
// without a write-ahead log, an open database becomes read-only when its inode changes.
func (f *files) checkDatabase(c *checkpoint.Copy, head []byte, same bool) {
	const writeVersion, withLog = 18, 2
	if !bytes.HasPrefix(head, []byte("SQLite format 3\x00")) || len(head) <= writeVersion {
		return
	}
	if !same && head[writeVersion] != withLog {
		f.refuseChanged(f.path(c.Path), "is a copy of the open database, which SQLite would not write")
	}
	for _, journal := range []checkpoint.Text{c.Path + "-journal", c.Path + "-wal"} {
		var st syscall.Stat_t
		if fd, err := f.own(f.openPath(f.path(journal), syscall.O_RDWR, 0)); err == nil && !f.r.HasCopy(journal) && syscall.Fstat(fd, &st) == nil &&
			st.Size > 0 && st.Mtim.Nano() >= f.r.SavedUnixMS*1e6 {
			f.plan(rewind{path: f.path(journal), fd: fd}, f.stranger(c.Path, fd, &st, true))
		}
	}
}

// rewindAll makes the planned changes, after all bytes that they replace are in dir.
func (f *files) rewindAll(dir *checkpoint.Dir) (cuts []Cut, err error) {
	for _, r := range f.rewinds {
		file, st, err := checkpoint.OpenExisting(pathOf(r.fd)) // its path may lead to another file by now
		if err != nil {
			return nil, err
		}
		c := Cut{Path: r.path, Bytes: st.Size - r.from, Offset: r.from, Replaced: r.from < r.size, Removed: r.removed}
		if c.Bytes > 0 || c.Removed {
			c.Tail, err = dir.KeepTail(file, r.path, r.from)
			cuts = append(cuts, c)
		}
		if file.Close(); err != nil {
			return nil, fmt.Errorf("keep the end of %s: %w", r.path, err)
		}
	}
	for _, r := range f.rewinds {
		if !r.removed {
			err = cmp.Or(err, f.apply(r))
		}
	}
	return cuts, cmp.Or(err, f.renewFolder())
}

func (f *files) apply(r rewind) error {
	err := syscall.Ftruncate(r.fd, r.size)
	if err == nil && r.copy != nil {
		err = f.eachPiece(r.fd, r.copy, func(at int64, want, have []byte) error {
			if bytes.Equal(want, have) {
				return nil
			}
			return writeAt(r.fd, want, at)
		})
		_ = os.Chtimes(pathOf(r.fd), time.Time{}, time.Unix(0, r.copy.Mtime)) // only its owner may
	}
	if err != nil {
		return fmt.Errorf("put %s back: %w", r.path, err)
	}
	return nil
}

func writeAt(fd int, b []byte, at int64) error {
	for len(b) > 0 {
		n, err := syscall.Pwrite(fd, b, at)
		if err != nil {
			return err
		}
		b, at = b[n:], at+int64(n)
	}
	return nil
}

// rivalOf is like writerOf, but waits for the end of a writer that is killed: kill -9 returns before that.
func rivalOf(fd int) (pid int, _ sharers.Answer) {
	deadline := time.Now().Add(tracer.StopTime)
	for {
		pid, answer := writerOf(fd)
		if answer != sharers.Shared || !tracer.IsKilled(pid) || time.Now().After(deadline) {
			return pid, answer
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// writerOf returns a process that has the file of fd open for writing. It ignores this process and its
// ancestors, which have passed the file on. An ordinary user cannot see the processes of other users.
func writerOf(fd int) (pid int, _ sharers.Answer) {
	self := os.Getpid()
	found := sharers.Find(sharers.Query{Targets: []sharers.Target{{File: sharers.FileAt(pathOf(fd))}}, Skip: []int{self}, Permitted: true})
	use, answer := found.Answer(0, func(u sharers.Use) bool { return u.Writes && !procfs.Default.Descends(self, u.PID) })
	return use.PID, answer
}

// mayHaveRival reports whether rivalOf finds a process, or cannot tell.
func mayHaveRival(fd int) bool {
	_, answer := rivalOf(fd)
	return answer != sharers.Alone
}
