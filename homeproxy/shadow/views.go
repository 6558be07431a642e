package shadow

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"regexp"
	"strconv"
	"strings"
	"syscall"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/migrator/eligible"
)

// A process may move while it has /proc/self/maps open, and then continue to read it. The shadow's
// file would show the shadow's memory, so the process comes home for such a read. The same holds
// for the descriptor of a shared mapping, such as a memfd, because the guest's writes to the
// mapping are on the host.
//
// Such a descriptor may belong to a single thread, arrive over a socket, or be opened through a
// path that hides its target. So each new descriptor is checked. The descriptors of each call are
// checked only after such a descriptor was found.

// lookForViews scans all descriptors for those that show the process's memory or its memory usage.
func (s *Shadow) lookForViews() {
	defer s.wg.Done()
	plain := true
	for _, dir := range s.tables() {
		es, err := os.ReadDir(dir)
		if err != nil {
			continue // the thread has ended
		}
		for _, e := range es {
			switch memory, tells := s.shows(dir + "/" + e.Name()); {
			case memory:
				plain = false
			case tells != homeproxy.NoView:
				s.hasSizeFD.Store(true)
			}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.foundMemoryFD {
		s.noMemoryFD.Store(plain)
	}
}

// tables returns the directories in /proc with the process's descriptors. There are several if
// threads have descriptor tables of their own.
func (s *Shadow) tables() []string {
	out := []string{fmt.Sprintf("/proc/%d/fd", s.PID)}
	for _, tid := range s.Threads() {
		if int(tid) == s.PID {
			continue
		}
		if same, err := kern.SameDescriptors(s.PID, int(tid)); err != nil || !same {
			out = append(out, fmt.Sprintf("/proc/%d/task/%d/fd", s.PID, tid))
		}
	}
	return out
}

// shows examines the descriptor whose /proc link is path. memory reports whether the descriptor
// gives access to the process's own memory. tells is its View if it shows the memory usage.
func (s *Shadow) shows(path string) (memory bool, tells homeproxy.View) {
	link, err := os.Readlink(path)
	if err != nil {
		return false, homeproxy.NoView
	}
	link = s.belowProc(path, link)
	return homeproxy.ShowsMemory([]byte(link), s.inProc) || len(s.common) > 0 && s.common[fileAt(path)], homeproxy.ViewOf(link, s.inProc)
}

// belowProc returns link, the target of the descriptor at path, as it would be if its proc file system
// were mounted at /proc.
func (s *Shadow) belowProc(path, link string) string {
	at := strings.LastIndex(link, "/"+strconv.Itoa(s.inProc)+"/")
	if strings.HasPrefix(link, "/proc/") || at < 0 {
		return link
	}
	var fs syscall.Statfs_t
	if err := syscall.Statfs(path, &fs); err != nil || fs.Type != fsProc {
		return link
	}
	return "/proc" + link[at:]
}

// fdPath returns the path of descriptor fd of thread tid in /proc.
func (s *Shadow) fdPath(tid id.HomePID, fd uint64) string {
	return fmt.Sprintf("/proc/%d/task/%d/fd/%d", s.PID, tid, int32(fd))
}

// checkNewLocked records whether a descriptor that a call has returned shows the process's memory
// or its memory usage.
func (s *Shadow) checkNewLocked(tid id.HomePID, nr uint32, ret int64) {
	const open, recvmsg, recvmmsg, openat2, openByHandle, pidfdGetfd = 2, 47, 299, 437, 304, 438
	if ret < 0 || s.hasSizeFD.Load() && !s.noMemoryFD.Load() {
		return
	}
	switch nr {
	case recvmsg, recvmmsg: // the message may pass any descriptor, so assume the worst
		s.foundMemoryFD = true
		s.noMemoryFD.Store(false)
		s.hasSizeFD.Store(true)
	case open, abi.SysOpenat, openat2, openByHandle, pidfdGetfd:
		memory, tells := s.shows(s.fdPath(tid, uint64(ret)))
		if memory {
			s.foundMemoryFD = true
			s.noMemoryFD.Store(false)
		}
		if tells != homeproxy.NoView {
			s.hasSizeFD.Store(true)
		}
	}
}

// file identifies a file, or memory that has a descriptor.
type file struct{ major, minor, inode uint64 }

func fileAt(path string) file {
	if path == "" {
		return file{}
	}
	st, err := kern.Cached(path)
	if err != nil {
		return file{}
	}
	return fileOf(st)
}

func fileOf(st kern.FileFacts) file { return file{uint64(st.DevMajor), uint64(st.DevMinor), st.Inode} }

// findFiles fills s.anchors, s.common and s.mapped, and watches the mapped files. s.common gets the
// files that are mapped shared and writable, and s.mapped gets the others. The areas in as, saved
// when the process left, decide the kind of each mapping. The addresses come from the shadow's
// current areas.
func (s *Shadow) findFiles(as []image.Area) {
	s.common, s.mapped = map[file]bool{}, map[file]bool{}
	s.leftWith = as
	s.Copies.pid, s.Copies.onOpened, s.Copies.onWritten = s.PID, s.isOpened, func() { go s.tellWritten() }
	has, _, err := procfs.Default.Areas(s.PID, "maps", s.Region.Range())
	if err != nil {
		return // the process has just ended
	}
	shared, seen := map[image.Object]bool{}, map[image.Object]bool{}
	for _, a := range as {
		if a.File && a.Shared && !a.StaysHome() {
			shared[a.Object] = true
		}
	}
	for _, a := range has {
		if left := image.Find(as, a.Start); left != nil && left.IsAnchored() && a.Shared && a.Object == left.Object {
			s.anchors = append(s.anchors, Anchor{Area: a}) // no watch: the guest has no copy
			continue
		}
		if !a.File || seen[a.Object] {
			continue
		}
		seen[a.Object] = true
		path := procfs.Default.MapFile(s.PID, a.Range)
		if f := fileAt(path); f == (file{}) {
			continue
		} else if shared[a.Object] {
			s.common[f] = true
			if st, err := kern.Cached(path); err == nil && st.Nlink > 0 && strings.HasPrefix(a.Name, "/") {
				s.Copies.add(a, true) // other processes can open the file by its name
			}
		} else {
			s.mapped[f] = true
			// The launcher of an MPI job writes these files, and shares them with its ranks on the host.
			s.Copies.add(a, a.Shared && s.Region.Header().FamilyPID != 0 && eligible.OfPMIx(a.Name))
		}
	}
}

// viewOf returns the View that a call of thread tid has read, or NoView, and the call's outputs.
// After a partial read, it appends a blob with the whole file and the offset of the read. The host
// needs the whole file if the read ends or begins in the middle of a number. For ViewStat the blob
// is always appended, with the children's CPU time added.
func (s *Shadow) viewOf(tid id.HomePID, row *homeproxy.Row, j *job, ret int64, out []homeproxy.Blob) (homeproxy.View, []homeproxy.Blob) {
	if ret <= 0 || !s.hasSizeFD.Load() || !readsPlainly(row) || len(out) != 1 {
		return homeproxy.NoView, out
	}
	path := s.fdPath(tid, j.Args[0])
	link, err := os.Readlink(path)
	if err != nil {
		return homeproxy.NoView, out
	}
	link = s.belowProc(path, link)
	v := homeproxy.ViewOf(link, s.inProc)
	if v == homeproxy.NoView {
		return v, out
	}
	at := int64(j.Args[3])
	if row.Name == "read" {
		info, err := procfs.Default.FDInfo(int(tid), int(int32(j.Args[0])))
		if err != nil {
			return v, out
		}
		at = int64(info.Pos) - ret
	}
	if at != 0 && !v.IsStat() {
		return homeproxy.NoView, out // the kernel has computed this text before the process left
	}
	whole := out[0].Data
	if at != 0 || ret == int64(j.Args[2]) {
		if whole, err = os.ReadFile(path); err != nil {
			return v, out
		}
	} else if v != homeproxy.ViewStat {
		return v, out
	}
	if ret == int64(j.Args[2]) && at+ret < int64(len(whole)) {
		s.dropRest(v, j.Args[0])
	}
	if v.Thread(whole) == int(s.inner(tid)) { // the thread is idle now, but was running during its read
		whole = homeproxy.Running(v, whole)
	}
	return v, append(out, homeproxy.Blob{Addr: mem.Addr(at), Data: s.withChildren(v, whole)})
}

// dropRest drops the text that the kernel keeps after a partial read of v through fd. That text describes the
// shadow, and the process would get it if it came home before its next read.
func (s *Shadow) dropRest(v homeproxy.View, fd uint64) {
	_, tells := s.shows(s.fdPath(id.HomePID(s.PID), fd))
	if tells != v {
		return // the reader has a table of its own, and a pidfd reaches only that of the main thread
	}
	_ = kern.DropProcText(s.pidfd, int(int32(fd))) // fails only if another thread has closed the file
}

// withChildren adds to text the CPU time that waited-for children have used away from home.
func (s *Shadow) withChildren(v homeproxy.View, text []byte) []byte {
	if v != homeproxy.ViewStat || s.Children == nil {
		return text
	}
	const tick = 1e7 // length of a clock tick in ns
	u := s.Children()
	return homeproxy.AddChildTime(text, u.User/tick, u.Sys/tick)
}

// readsPlainly reports whether a call is read or pread64. Only these calls can read a View while
// the process is away.
func readsPlainly(row *homeproxy.Row) bool { return row.Name == "read" || row.Name == "pread64" }

// ownDescriptor matches the paths that would lead this agent to its own descriptors.
var ownDescriptor = regexp.MustCompile(`^/(dev|proc/(thread-)?self)/fd/`)

// truncated returns the path of the file that a call is about to truncate by its name, or "" for
// other calls.
func (s *Shadow) truncated(row *homeproxy.Row, req homeproxy.Request) string {
	const truncates, here = 0x200, -100
	at := here
	switch {
	case row.Name == "truncate", row.Name == "creat", row.Name == "open" && req.Args[1]&truncates != 0:
	case row.Name == "openat" && req.Args[2]&truncates != 0:
		at = int(int32(req.Args[0]))
	default:
		return ""
	}
	if len(req.In) == 0 || len(req.In[0].Data) < 2 {
		return ""
	}
	name := string(bytes.TrimRight(req.In[0].Data, "\x00"))
	switch {
	case ownDescriptor.MatchString(name):
		return fmt.Sprintf("/proc/%d/fd/%s", s.PID, ownDescriptor.ReplaceAllString(name, ""))
	case name[0] == '/':
		return fmt.Sprintf("/proc/%d/root%s", s.PID, name)
	case at == here:
		return fmt.Sprintf("/proc/%d/cwd/%s", s.PID, name)
	}
	return fmt.Sprintf("/proc/%d/fd/%d/%s", s.PID, at, name)
}

// viewsMemory reports whether the process must come home for a call. That is the case if the call
// uses a descriptor that gives access to the process's own memory. It is also the case if the call
// writes to a mapped file, because the write must show in the mapping.
func (s *Shadow) viewsMemory(tid id.HomePID, req homeproxy.Request) bool {
	row := homeproxy.Lookup(req.Nr)
	reach := homeproxy.ReachOf(req)
	if row.Name == "fcntl" && (reach == homeproxy.ReachesFile || reach == homeproxy.ReachesFlags) {
		return false // flags are the same whatever the descriptor shows
	}
	if row.WritesFile() && len(s.mapped) > 0 {
		for i, a := range row.Args {
			if a.Kind == homeproxy.FD && s.mapped[fileAt(s.fdPath(tid, req.Args[i]))] {
				return true
			}
		}
	}
	if s.Copies.lends.Load() && (row.Name == "sendmsg" || row.Name == "sendmmsg") {
		return true
	}
	if f := fileAt(s.truncated(row, req)); s.mapped[f] || s.common[f] {
		return true
	}
	seeks := req.Nr == abi.SysLseek
	seeksHoles := seeks && uint32(req.Args[2]) > io.SeekEnd
	seeksText := seeks && req.Args[1] != 0
	usesContent := row.MovesData() || row.Reshapes() || seeksHoles
	if s.noMemoryFD.Load() && !s.hasSizeFD.Load() || !usesContent && !seeksText {
		return false
	}
	if row.Name == "sendmsg" || row.Name == "sendmmsg" || row.Name == "linkat" {
		// The call may pass the descriptor of a shared mapping, or give its file a name.
		return len(s.common) > 0
	}
	for i, a := range row.Args {
		if a.Kind != homeproxy.FD {
			continue
		}
		memory, tells := s.shows(s.fdPath(tid, req.Args[i]))
		if memory && usesContent || tells != homeproxy.NoView && !s.servesView(tid, tells, req) {
			return true
		}
	}
	return false
}

// servesView reports whether a call that has a descriptor of v can be served while the process is away.
func (s *Shadow) servesView(tid id.HomePID, v homeproxy.View, req homeproxy.Request) bool {
	if v.IsStat() {
		return homeproxy.StatServedAway(req)
	}
	info, err := procfs.Default.FDInfo(int(tid), int(int32(req.Args[0])))
	if err != nil {
		return false
	}
	name := "status"
	if v == homeproxy.ViewStatm {
		name = "statm"
	}
	// By name, because another thread can replace the descriptor by any file.
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/%s", s.PID, tid, name))
	return err == nil && v.ServedAway(req, uint64(info.Pos), uint64(len(text)))
}
