package redirect

import (
	"bytes"
	"slices"
	"syscall"

	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/node/api"
	"mosix/node/shelljob"
)

// change replaces the descriptors fds of a process by one file.
type change struct {
	path  []byte
	flags uint64
	fds   []int
}

func changeOf(req api.RedirectRequest, stream, fd int) change {
	switch {
	case req.Terminal != "":
		return change{[]byte(req.Terminal), syscall.O_RDWR, []int{fd}}
	case stream == 0:
		return change{req.Streams[0], syscall.O_RDONLY, []int{fd}}
	}
	return change{req.Streams[stream], syscall.O_WRONLY | syscall.O_APPEND | syscall.O_CREAT, []int{fd}}
}

// planTerminal returns the changes for the descriptors of process pid that lead to t.
func planTerminal(t shelljob.Terminal, pid int, req api.RedirectRequest) (out []change) {
	fds, _ := procfs.Default.FDNumbers(pid) // empty if it was killed
	slices.Sort(fds)
	for _, fd := range fds {
		stream, ok := t.Stream(pid, fd)
		if !ok {
			continue
		}
		info, _ := procfs.Default.FDInfo(pid, fd) // likewise
		c := changeOf(req, stream, fd)
		c.flags |= info.Flags & syscall.O_NONBLOCK
		if i := slices.IndexFunc(out, func(o change) bool { return bytes.Equal(o.path, c.path) && o.flags == c.flags }); i >= 0 {
			out[i].fds = append(out[i].fds, fd)
		} else if len(c.path) > 0 {
			out = append(out, c)
		}
	}
	return out
}

// planStreams returns the changes for the standard streams that process pid shares with the process named.
func planStreams(named, pid int, req api.RedirectRequest) (out []change) {
	for n, path := range req.Streams {
		if len(path) > 0 && (pid == named || kern.SameOpenFile(named, n, pid, n)) {
			out = append(out, changeOf(req, n, n))
		}
	}
	return out
}
