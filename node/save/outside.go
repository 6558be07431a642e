package save

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/migrator/checkpoint"
	"mosix/node/shelljob"
)

// outside has what a job shares with other processes.
type outside struct {
	roots   []int
	sought  map[string]bool // the links of the descriptors that search has seen
	files   map[image.Object]sharers
	events  []holder          // the eventfds of all other processes, if the job has one
	crowded []checkpoint.Text // see Job.Crowded
}

// sharers are processes outside of the job that have one of its files open. 0 is none.
type sharers struct {
	pid, writer int
	filter      int // has it as its standard input, and is no ancestor
}

// eventLink names each eventfd. They have one inode too.
const eventLink = "anon_inode:[eventfd]"

func keyOf(f kern.FileFacts) image.Object {
	return image.ObjectOf(f.DevMajor, f.DevMinor, f.Inode, false)
}

func (o *outside) of(f kern.FileFacts) sharers { return o.files[keyOf(f)] }

// isOwn reports whether process pid belongs to the job, or may have until it has just ended.
func (o *outside) isOwn(pid int) bool { return shelljob.Has(o.roots, pid) || !exists(pid) }

func (o *outside) crowd(path string) {
	if !slices.Contains(o.crowded, checkpoint.Text(path)) {
		o.crowded = append(o.crowded, checkpoint.Text(path))
	}
}

// search finds the other processes that have a file of the processes pids. client is the asker's mosixctl.
// A second call takes time only if they have opened further files.
func (o *outside) search(pids []int, client int) {
	ours := map[string]bool{}
	for _, pid := range pids {
		fds, _ := procfs.Default.FDs(pid) // any process can end at any time
		for _, fd := range fds {
			if !o.sought[fd.Link] && (fd.Link != os.DevNull && !strings.HasPrefix(fd.Link, "anon_inode:") || fd.Link == eventLink) {
				ours[fd.Link], o.sought[fd.Link] = true, true
			}
		}
	}
	if len(ours) == 0 {
		return
	}
	all, _ := procfs.Default.PIDs()
	for _, pid := range all {
		if pid == os.Getpid() || slices.Contains(pids, pid) {
			continue
		}
		fds, _ := procfs.Default.FDs(pid)
		for _, fd := range fds {
			passed := pid == client && fd.N == 0 && strings.HasPrefix(fd.Link, "pipe:") // mosixctl run does not read its input
			if ours[fd.Link] && !passed && !o.isOwn(pid) {
				o.add(holder{pid: pid, FD: fd}, procfs.Default.Descends(o.roots[0], pid) || procfs.Default.Descends(client, pid))
			}
		}
	}
}

// add notes the descriptor h. An ancestor has only passed its file on.
func (o *outside) add(h holder, ancestor bool) {
	if h.Link == eventLink {
		o.events = append(o.events, h)
		return
	}
	facts, err := h.facts(false)
	info, err2 := procfs.Default.FDInfo(h.pid, h.N)
	if err != nil || err2 != nil {
		return // it is closed
	}
	s := o.of(facts)
	switch s.pid = h.pid; {
	case info.Writable():
		if s.writer = h.pid; facts.IsRegular() && !ancestor {
			o.crowd(h.Link)
		}
	case h.N == 0 && !ancestor:
		s.filter = h.pid
	}
	o.files[keyOf(facts)] = s
}

// judgeSystemV refuses the semaphores and message queues that one of the processes pids was the last to use.
func judgeSystemV(pids []int) (rs image.Refusals) {
	const getPID, most = 11, 256
	for _, kind := range []string{"sem", "msg"} {
		table, _ := os.ReadFile("/proc/sysvipc/" + kind) // a kernel without it has none
		for line := range strings.Lines(string(table)) {
			column := func(i int) int {
				n, _ := strconv.Atoi(strings.Fields(line)[i]) // 0 in the heading
				return n
			}
			used := kind == "msg" && (slices.Contains(pids, column(5)) || slices.Contains(pids, column(6)))
			for n := 0; kind == "sem" && !used && n < min(column(3), most); n++ {
				pid, _, _ := syscall.Syscall(syscall.SYS_SEMCTL, uintptr(column(1)), uintptr(n), getPID) // -1 if it was removed
				used = slices.Contains(pids, int(pid))
			}
			if used {
				rs = append(rs, image.Refusal{What: SystemV, Why: "It uses a System V semaphore or message queue, which a restart cannot make again.",
					Evidence: fmt.Sprintf("%d in /proc/sysvipc/%s", column(1), kind)})
			}
		}
	}
	return rs
}
