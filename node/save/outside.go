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
	"mosix/internal/sharers"
	"mosix/migrator/checkpoint"
	"mosix/node/shelljob"
)

// outside has what a job shares with other processes.
type outside struct {
	roots   []int
	sought  map[soughtFile]bool
	files   map[image.Object]outsiders
	events  []holder          // descriptors of other processes that may be an eventfd of the job
	crowded []checkpoint.Text // see Job.Crowded
}

// soughtFile is a file that search has covered. Removed files and memfds can have equal links.
type soughtFile struct {
	link string
	file image.Object
}

// outsiders are processes outside of the job that have one of its files open. 0 is none.
type outsiders struct {
	pid, writer int
	filter      int // has it as its standard input, and is no ancestor
}

// eventLink names each eventfd. They have one inode too.
const eventLink = "anon_inode:[eventfd]"

func keyOf(f kern.FileFacts) image.Object {
	return image.ObjectOf(f.DevMajor, f.DevMinor, f.Inode, false)
}

func (o *outside) of(f kern.FileFacts) outsiders { return o.files[keyOf(f)] }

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
	ours := o.unsought(pids)
	q := sharers.Query{Skip: append([]int{os.Getpid()}, pids...)}
	for _, f := range ours {
		q.Targets = append(q.Targets, sharers.Target{File: sharers.FileOf(f.facts)})
	}
	found := sharers.Find(q)
	for i, f := range ours {
		if found.Err != nil && f.facts.IsRegular() { // an unread process may write it
			o.crowd(f.link)
		}
		for _, u := range found.Uses[i] {
			passed := u.PID == client && u.FD == 0 && strings.HasPrefix(f.link, "pipe:") // mosixctl run does not read its input
			if !passed && !o.isOwn(u.PID) {
				o.add(f, u, procfs.Default.Descends(o.roots[0], u.PID) || procfs.Default.Descends(client, u.PID))
			}
		}
	}
}

// jobFile is a file that the job has open.
type jobFile struct {
	link  string // of a descriptor, in /proc
	facts kern.FileFacts
}

// unsought returns the files of the processes pids that no search has covered, and marks them as sought.
func (o *outside) unsought(pids []int) (files []jobFile) {
	for _, pid := range pids {
		fds, _ := procfs.Default.FDs(pid) // any process can end at any time
		for _, fd := range fds {
			if fd.Link == os.DevNull || strings.HasPrefix(fd.Link, "anon_inode:") && fd.Link != eventLink {
				continue
			}
			facts, err := holder{pid: pid, FD: fd}.facts(false)
			key := soughtFile{fd.Link, keyOf(facts)}
			if err == nil && !o.sought[key] {
				o.sought[key] = true
				files = append(files, jobFile{fd.Link, facts})
			}
		}
	}
	return files
}

// add notes the use u of the file f. An ancestor has only passed its file on.
func (o *outside) add(f jobFile, u sharers.Use, ancestor bool) {
	if f.link == eventLink {
		o.events = append(o.events, holder{pid: u.TID, FD: procfs.FD{N: u.FD}})
		return
	}
	s := o.of(f.facts)
	s.pid = u.PID
	switch {
	case u.Writes:
		s.writer = u.PID
		if f.facts.IsRegular() && !ancestor {
			o.crowd(f.link)
		}
	case u.Way == sharers.Opened && u.FD == 0 && !ancestor:
		s.filter = u.PID
	}
	o.files[keyOf(f.facts)] = s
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
