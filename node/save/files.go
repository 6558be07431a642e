package save

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/migrator/checkpoint"
)

// mostUnnamed is the size of the largest open file without a name. The job stands still while it is read.
const mostUnnamed = 1 << 30

// files describes the open files of a job. While the job runs, it only finds refusals.
type files struct {
	job      *checkpoint.Job
	frozen   bool
	outside  map[string]int   // see outsiders
	streams  map[string][]int // for each pipe or socket that is a standard output: 1, 2 or both
	refusals image.Refusals

	seen    map[string][]holder // for each link: a descriptor of each of its open file descriptions
	pipes   map[string]*pipe
	sockets []socket
	changed int64 // the latest mtime of a file that the job may rewrite
}

// holder is a descriptor of a process.
type holder struct {
	pid int
	procfs.FD
	file int // index in Job.Files
}

func (h holder) String() string { return fmt.Sprintf("fd %d of process %d is %s", h.N, h.pid, h.Link) }
func (h holder) path() string   { return procfs.Default.Path(h.pid, "fd", strconv.Itoa(h.N)) }

// facts returns the attributes of the file. final makes NFS send its dirty pages first, because the server sets
// the mtime when they arrive.
func (h holder) facts(final bool) (kern.FileFacts, error) {
	if final && strings.HasPrefix(h.Link, "/") && kern.IsNFS(kern.FileSystemOf(h.pid, h.path())) {
		var err error
		if late := kern.InTime(time.Minute, func() { _, err = os.Stat(h.path()) }); late != nil {
			return kern.FileFacts{}, late
		} else if err != nil {
			return kern.FileFacts{}, err
		}
	}
	return kern.Cached(h.path())
}

// with calls do with a copy of the descriptor.
func (h holder) with(do func(*os.File) error) error {
	pidfd, err := kern.PidfdOpen(h.pid)
	if err != nil {
		return err
	}
	defer pidfd.Close()
	f, err := kern.PidfdGetfd(pidfd, h.N, h.Link)
	if err != nil {
		return err
	}
	defer f.Close()
	return do(f)
}

// newFiles returns the files for the processes pids, of which the first is the root.
func newFiles(o Options, job *checkpoint.Job, pids []int, outside map[string]int, frozen bool) *files {
	f := &files{job: job, frozen: frozen, outside: outside, streams: map[string][]int{}, seen: map[string][]holder{}, pipes: map[string]*pipe{}}
	root, _ := procfs.Default.Stat(pids[0])
	for _, pid := range []int{pids[0], root.PPID, o.Client} { // a shell may have redirected its own output for a while
		for n := 1; n <= 2; n++ {
			if link, err := procfs.Default.Link(pid, "fd", strconv.Itoa(n)); err == nil {
				f.streams[link] = append(f.streams[link], n)
			}
		}
	}
	return f
}

func (f *files) refuse(what, why, evidence string, args ...any) {
	f.refusals = append(f.refusals, image.Refusal{What: what, Why: why, Evidence: fmt.Sprintf(evidence, args...)})
}

// failed refuses a descriptor that could not be read, unless the running job may just have closed it.
func (f *files) failed(h holder, err error) {
	if f.frozen && err != nil {
		f.refuse(Descriptor, "The agent cannot read the state of one of its descriptors.", "%v: %v", h, err)
	}
}

// directory returns the working directory of a process.
func (f *files) directory(pid int) checkpoint.Text {
	dir, _ := procfs.Default.Link(pid, "cwd") // empty if it has ended
	if strings.HasSuffix(dir, " (deleted)") {
		f.refuse(Descriptor, "Its working directory was removed.", "process %d works in %s", pid, dir)
	}
	return checkpoint.Text(dir)
}

// of returns the descriptors of a process, and adds their files to the job.
func (f *files) of(pid int) (out []checkpoint.FD) {
	fds, err := procfs.Default.FDs(pid)
	f.failed(holder{pid: pid}, err)
	for _, fd := range fds {
		h := holder{pid: pid, FD: fd}
		info, err := procfs.Default.FDInfo(pid, fd.N)
		facts, err2 := h.facts(f.frozen && info.Writable())
		if err := cmp.Or(err, err2); err != nil {
			f.failed(h, err)
			continue
		}
		x := checkpoint.FD{N: fd.N, File: len(f.job.Files), CloseOnExec: info.Flags&syscall.O_CLOEXEC != 0}
		file := checkpoint.File{Flags: int(info.Flags) &^ syscall.O_CLOEXEC, Pos: int64(info.Pos)}
		same := slices.IndexFunc(f.seen[fd.Link], func(o holder) bool { return kern.SameOpenFile(o.pid, o.N, pid, fd.N) })
		if n, ok := f.stream(h, facts, info); ok {
			f.job.Files = append(f.job.Files, checkpoint.File{Kind: checkpoint.Standard, Ref: n})
		} else if same >= 0 {
			x.File = f.seen[fd.Link][same].file
		} else {
			h.file, file.Value = x.File, cmp.Or(info.SigMask, info.Count)
			f.seen[fd.Link] = append(f.seen[fd.Link], h)
			f.classify(h, &file, facts, info.FDState)
			f.job.Files, x.Watches = append(f.job.Files, file), f.watches(h, info.FDState)
		}
		for _, l := range info.Locks {
			if x.Locks = append(x.Locks, checkpoint.Lock(l)); l.Kind == "LEASE" {
				f.refuse(Descriptor, "It has a lease on a file, which a restart cannot take again.", "%v", h)
			}
		}
		out = append(out, x)
	}
	return out
}

// stream reports whether a restart gives the job one of its own standard streams for h, and which one. That
// holds for terminals, and for output to a process outside of the job.
func (f *files) stream(h holder, facts kern.FileFacts, info procfs.FDInfo) (n int, ok bool) {
	outputs := f.streams[h.Link]
	switch {
	case facts.IsTerminal() && h.N <= 2:
		return h.N, true
	case facts.IsTerminal() && info.Readable():
		return 0, true
	case facts.IsTerminal():
		return 2, true
	case len(outputs) == 0 || h.N == 0 || !info.Writable():
		return 0, false
	case !strings.HasPrefix(h.Link, "socket:") && f.outside[h.Link] == 0:
		return 0, false
	}
	if slices.Contains(outputs, h.N) {
		return h.N, true
	}
	return outputs[0], true
}

// classify fills in the kind of a file, or refuses it.
func (f *files) classify(h holder, file *checkpoint.File, facts kern.FileFacts, state procfs.FDState) {
	kind := facts.Mode & syscall.S_IFMT
	named := func(k checkpoint.Kind) { file.Kind, file.Path, file.Inode = k, checkpoint.Text(h.Link), facts.Inode }
	owner := &checkpoint.Owner{UID: facts.UID, GID: facts.GID, Mode: facts.Mode &^ syscall.S_IFMT}
	ofProcess := strings.HasPrefix(h.Link, "/proc/") && strings.ContainsAny(h.Link[6:7], "0123456789")
	switch {
	case strings.HasPrefix(h.Link, "pipe:"):
		file.Kind, file.Ref, file.Owner = checkpoint.PipeEnd, f.addPipe(h, file), owner
	case strings.HasPrefix(h.Link, "socket:"):
		file.Kind, file.Ref = checkpoint.SocketEnd, f.addSocket(h, facts.Inode)
	case h.Link == "anon_inode:[eventfd]":
		if file.Kind = checkpoint.EventFD; state.Semaphore {
			file.Ref = 1
		}
	case h.Link == "anon_inode:[signalfd]":
		file.Kind = checkpoint.SignalFD
	case h.Link == "anon_inode:[eventpoll]":
		file.Kind = checkpoint.Epoll
	case ofProcess || !strings.HasPrefix(h.Link, "/"):
		f.refuse(Descriptor, "It has a descriptor of a kind that a restart cannot open again.", "%v", h)
	case kind == syscall.S_IFCHR && facts.RdevMajor == 1 && slices.Contains([]uint32{3, 5, 7, 8, 9}, facts.RdevMinor), // null, zero, full, random
		kind == syscall.S_IFREG && (strings.HasPrefix(h.Link, "/proc/") || strings.HasPrefix(h.Link, "/sys/")):
		named(checkpoint.Special)
	case kind == syscall.S_IFDIR && facts.Nlink > 0:
		named(checkpoint.Directory)
	case kind == syscall.S_IFREG && isUnnamed(h.Link):
		file.Kind, file.Ref, file.Owner = checkpoint.Unnamed, f.addUnnamed(h, facts), owner
	case kind == syscall.S_IFREG:
		named(checkpoint.Regular)
		if file.Size, file.Mtime = int64(facts.Size), facts.Mtime; file.Writes() && !file.Appends() {
			f.changed = max(f.changed, facts.Mtime)
		}
	default:
		f.refuse(Descriptor, "It has a device, a FIFO or a removed directory open, which a restart cannot open again.", "%v", h)
	}
}

// addUnnamed returns the index of the object of an open file without a name.
func (f *files) addUnnamed(h holder, facts kern.FileFacts) int {
	if facts.Size > mostUnnamed {
		f.refuse(Size, "It has a removed file of more than 1 GiB open.", "%v", h)
	}
	object := image.ObjectOf(facts.DevMajor, facts.DevMinor, facts.Inode, false)
	as, _, _ := procfs.Default.Areas(h.pid, "maps", mem.Range{})
	if i := slices.IndexFunc(as, func(a image.Area) bool { return a.Object.Inode == facts.Inode && a.Name == h.Link }); i >= 0 {
		object = as[i].Object // on btrfs and overlayfs, maps shows another device than stat
	}
	if i := slices.IndexFunc(f.job.Objects, func(o checkpoint.Object) bool { return o.ID() == object }); i >= 0 {
		return i
	}
	o := checkpoint.Object{Dev: object.Dev, Inode: object.Inode, Use: checkpoint.Memory, Path: checkpoint.Text(h.Link), Size: int64(facts.Size)}
	if f.frozen && strings.HasPrefix(h.Link, "/memfd:") {
		f.failed(h, h.seals(&o))
	}
	f.job.Objects = append(f.job.Objects, o)
	return len(f.job.Objects) - 1
}

// seals sets o.Seals. It opens the memfd again, because h may have O_PATH.
func (h holder) seals(o *checkpoint.Object) error {
	file, err := os.Open(h.path())
	if err != nil {
		return err
	}
	defer file.Close()
	seals, err := kern.Fcntl(int(file.Fd()), kern.GetSeals, 0)
	o.Seals = &seals
	return err
}

// watches returns the entries of an epoll instance. The process must still have each descriptor.
func (f *files) watches(h holder, state procfs.FDState) (out []checkpoint.Watch) {
	for _, w := range state.Watches {
		if facts, err := kern.Cached(holder{pid: h.pid, FD: procfs.FD{N: w.FD}}.path()); f.frozen && (err != nil || facts.Inode != w.Inode) {
			f.refuse(Descriptor, "It watches a file with epoll whose descriptor it has closed.", "%v", h)
		}
		out = append(out, checkpoint.Watch{FD: w.FD, Events: w.Events, Data: w.Data})
	}
	return out
}

// finish completes the pipes and sockets, and returns all refusals.
func (f *files) finish() image.Refusals {
	f.finishPipes()
	f.finishSockets()
	// A restart trusts an unchanged mtime, so the next write must get another one.
	const tick = 10 * time.Millisecond
	if wait := time.Until(time.Unix(0, f.changed).Add(tick)); f.frozen && wait <= tick {
		time.Sleep(wait)
	}
	return merged(f.refusals)
}
