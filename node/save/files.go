package save

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/migrator/checkpoint"
	"mosix/node/shelljob"
)

// mostUnnamed is the size of the largest open file without a name. The job stands still while it is read.
const mostUnnamed = 1 << 30

// files describes the open files of a job. While the job runs, it only finds refusals.
type files struct {
	job      *checkpoint.Job
	pids     []int
	frozen   bool
	outside  *outside
	terminal shelljob.Terminal
	given    []int            // the standard streams for which mosixctl run or restart has given it that terminal; nil: not known
	streams  map[string][]int // for each link of a standard output: 1, 2 or both
	repeated []string         // those that the user gives to mosixctl, and so again to a restart
	refusals image.Refusals

	seen      map[string][]holder // for each link: a descriptor of each of its open file descriptions
	pipes     []pipe
	pipeIndex map[image.Object]int
	sockets   []socket
	changed   int64 // the latest mtime of a file that the job may rewrite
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

func (h holder) withNumber(do func(fd int) error) error {
	return h.with(func(f *os.File) error { return kern.WithNumber(f, do) })
}

// newFiles returns the files for the processes pids, of which the first is a root.
func newFiles(o Options, job *checkpoint.Job, pids []int, outside *outside, frozen bool) *files {
	f := &files{job: job, pids: pids, frozen: frozen, outside: outside, terminal: shelljob.TerminalOf(outside.roots),
		streams: map[string][]int{}, seen: map[string][]holder{}, pipeIndex: map[image.Object]int{}}
	root, _ := procfs.Default.Stat(pids[0])
	parent, _ := procfs.Default.Stat(root.PPID) // zero in another namespace
	supervised := parent.Comm == "mosixctl" || restartParent(pids[0]) != 0
	for _, pid := range append(slices.Clone(outside.roots), root.PPID, o.Client) { // a shell may have redirected its own output for a while
		for n := 1; n <= 2; n++ {
			if link, err := procfs.Default.Link(pid, "fd", strconv.Itoa(n)); err == nil {
				if f.streams[link] = append(f.streams[link], n); supervised || pid == o.Client {
					f.repeated = append(f.repeated, link)
				}
			}
		}
	}
	caller := root.PPID
	if caller == restartParent(pids[0]) {
		caller = parent.PPID
	}
	if caller == o.Client && caller != 0 {
		f.noteGiven(caller)
	}
	return f
}

// noteGiven notes the streams of the mosixctl that runs the job. The next one has the same, whatever numbers the job
// has given them since.
func (f *files) noteGiven(pid int) {
	f.given = []int{}
	outputs := map[string][]int{}
	for n := range 3 {
		if _, ok := f.terminal.Stream(pid, n); ok {
			f.given = append(f.given, n)
		} else if link, err := procfs.Default.Link(pid, "fd", strconv.Itoa(n)); err == nil && n > 0 {
			outputs[link] = append(outputs[link], n)
		}
	}
	maps.Copy(f.streams, outputs)
}

// asGiven returns the stream for a descriptor of the terminal that seems to be stream n.
func (f *files) asGiven(o *opening, n int) int {
	switch other := 3 - n; {
	case f.given == nil || slices.Contains(f.given, n):
		return n
	case slices.Contains(f.given, other): // as after >&2
		return other
	}
	o.File.Path = checkpoint.OwnTerminal
	return min(2*n, 2) // without a terminal, its output must not go to the data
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
		h.file = x.File
		o := &opening{h, facts, info, checkpoint.File{Flags: int(info.Flags) &^ syscall.O_CLOEXEC, Pos: int64(info.Pos)}}
		same := slices.IndexFunc(f.seen[fd.Link], func(o holder) bool { return kern.SameOpenFile(o.pid, o.N, pid, fd.N) })
		if n, ok := f.stream(o); ok {
			f.checkFlags(o, ^syscall.O_ASYNC)
			f.job.Files = append(f.job.Files, checkpoint.File{Kind: checkpoint.Standard, Ref: n, Path: o.File.Path, Flags: o.File.Flags & syscall.O_NONBLOCK})
		} else if same >= 0 {
			x.File = f.seen[fd.Link][same].file
		} else {
			f.seen[fd.Link] = append(f.seen[fd.Link], h)
			f.add(o)
			f.job.Files, x.Watches = append(f.job.Files, o.File), f.watches(h, info.FDState)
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

// stream reports whether a restart gives the job one of its own standard streams for o, and which one. That
// holds for its terminal, and for output to a process outside of the job.
func (f *files) stream(o *opening) (n int, ok bool) {
	outputs, other := f.streams[o.Link], f.outside.of(o.facts)
	switch {
	case o.facts.IsTerminal():
		if n, ok = f.terminal.Stream(o.pid, o.N); ok && f.frozen && f.job.Terminal == nil {
			f.addTerminal(o.holder)
		}
		if ok {
			n = f.asGiven(o, n)
		}
		return n, ok
	case len(outputs) == 0 || o.N == 0 || !o.info.Writable():
		return 0, false
	case strings.HasPrefix(o.Link, "socket:"):
		if o.isNetwork() {
			return 0, false
		}
	case other.pid == 0 || !strings.HasPrefix(o.Link, "pipe:") && !isUnnamed(o.Link, o.facts):
		return 0, false
	case other.filter != 0 && !slices.Contains(f.repeated, o.Link):
		f.refuse(OpenPipe, "Another program reads its output, and would miss the rest; save that one, or give the job a file with mosixctl redirect.",
			"%v, which process %d reads", o.holder, other.filter)
	}
	if slices.Contains(outputs, o.N) {
		return o.N, true
	}
	return outputs[0], true
}

// addTerminal saves the modes of the terminal h if its process is in the foreground. Otherwise they are the shell's.
func (f *files) addTerminal(h holder) {
	if st, _ := procfs.Default.Stat(h.pid); st.Foreground == st.Group { // a frozen process exists
		_ = h.with(func(terminal *os.File) error { // fails if it has hung up
			modes, err := kern.TerminalModes(terminal)
			if err == nil {
				f.job.Terminal = &checkpoint.Terminal{Modes: *modes, Foreground: slices.Index(f.pids, h.pid)}
			}
			return err
		})
	}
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
	if wait := time.Until(time.Unix(0, f.changed).Add(checkpoint.MtimeTick)); f.frozen && wait <= checkpoint.MtimeTick {
		time.Sleep(wait)
	}
	return merged(f.refusals)
}
