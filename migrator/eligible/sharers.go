package eligible

import (
	"errors"
	iofs "io/fs"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// sharers finds the processes that share memory objects, or the whole address space, with the
// examined process.
func (g *gatherer) sharers() {
	want := g.sharedObjects()
	scan := slices.ContainsFunc(want, func(w *wanted) bool { return w.scan })
	if scan {
		g.ownFDs(want)
	}
	if scan || (g.f.Thorough && g.live) {
		pids, err := g.fs.PIDs()
		g.note("the list of processes", err)
		for _, pid := range pids {
			if pid == g.pid || pid == g.agent {
				continue
			}
			if scan && g.glances {
				g.glance(pid, want)
			} else if scan {
				g.scanProcess(pid, want)
			}
			if g.f.Thorough {
				g.sameSpace(pid)
			}
		}
	}
	if !g.f.Thorough {
		g.sameSpace(g.f.Stat.PPID)
		for _, t := range g.f.Threads {
			kids, err := g.fs.Children(g.pid, t.TID)
			if err != nil {
				continue // without CONFIG_PROC_CHILDREN, only Options.Thorough checks the children
			}
			for _, pid := range kids {
				g.sameSpace(pid)
			}
		}
	}
	for _, s := range want {
		g.f.Shared = append(g.f.Shared, s.Shared)
	}
}

// wanted is a shared object whose holders are searched.
type wanted struct {
	Shared
	maps object // device and inode in /proc/PID/maps
	file object // device and inode from statx
	scan bool
}

func (g *gatherer) want(s Shared) *wanted {
	o := object{s.Area.Dev, s.Area.Inode}
	w := &wanted{Shared: s, maps: o, file: o}
	if g.live {
		if st, err := kern.Cached(g.fs.Path(g.pid, "map_files", areaName(&Area{Area: s.Area}))); err == nil {
			w.file = object{procfs.Dev{Major: st.DevMajor, Minor: st.DevMinor}, st.Inode}
		}
	}
	return w
}

// sharedObjects returns the objects that the process maps with MAP_SHARED, except for devices and
// mappings of the kernel.
func (g *gatherer) sharedObjects() []*wanted {
	var out []*wanted
	byObject := map[object]*wanted{}
	for i := range g.f.Areas {
		a := &g.f.Areas[i]
		kind, ok := sharedKind(a)
		if !ok {
			continue
		}
		o := object{a.Dev, a.Inode}
		w := byObject[o]
		if w == nil {
			w = g.want(Shared{Kind: kind, Area: a.Area, OwnFD: -1, SystemFile: a.SystemFile})
			if kind == SharedSysV {
				w.Attachable = g.attachable(a.Inode)
			}
			byObject[o] = w
			out = append(out, w)
		}
		if a.mayWrite() {
			if !w.Writable {
				w.WritableAt = a.Area
			}
			w.Writable = true
		}
	}
	for _, w := range out {
		// The holders of a named file are not searched in two cases. A writable mapping never moves
		// anyway, unless the file contains Java statistics or belongs to an MPI job. A file that only
		// root can change counts as private.
		w.Statistics = w.Kind == SharedFile && w.Writable && g.isStatistics(&w.Area)
		w.InSession = w.Kind == SharedFile && w.Writable && g.inSession(w.Area.Name)
		w.scan = w.Kind != SharedFile || !w.Writable && !w.SystemFile || w.Statistics || w.OfJob()
	}
	return out
}

// mayWrite reports whether the process can write to the shared area a. A read-only mapping of a file
// that was opened for writing can be made writable by mprotect. Only the flags in smaps show that.
func (a *Area) mayWrite() bool { return a.Writable() || a.Flags.Has("mw") && a.Flags.Has("sh") }

// SharedObjects returns the objects that the processes map with MAP_SHARED. The value says whether
// one of them can write the object.
func SharedObjects(fs []Facts) map[image.Object]bool {
	out := map[image.Object]bool{}
	for i := range fs {
		for _, a := range fs[i].Areas {
			if a.Shared {
				o := image.ObjectOf(a.Dev.Major, a.Dev.Minor, a.Inode, strings.HasPrefix(a.Name, "/SYSV"))
				out[o] = out[o] || a.mayWrite()
			}
		}
	}
	return out
}

// statisticsMost is the maximum size in bytes of a file of Java counters. Such files normally have
// 32 KiB.
const statisticsMost = 1 << 20

// isStatistics reports whether the process is a Java virtual machine and area a maps its own
// counters. The file is hsperfdata_USER/PID in a directory for temporary files.
func (g *gatherer) isStatistics(a *procfs.Area) bool {
	dir, number := path.Split(a.Name)
	return number == strconv.Itoa(g.f.Status.InnerPID()) && strings.HasPrefix(path.Base(dir), "hsperfdata_") && a.Offset == 0 && a.Len() <= statisticsMost
}

func areaName(a *Area) string {
	return strconv.FormatUint(uint64(a.Start), 16) + "-" + strconv.FormatUint(uint64(a.End), 16)
}

// sharedKind returns the type of a shared mapping, or false if it is not shared memory.
func sharedKind(a *Area) (Kind, bool) {
	if !a.Shared || a.Inode == 0 && a.Name == "" || deviceName(a) || special(a.Name) {
		return 0, false
	}
	name := a.Name
	if a.Known && a.Nlink > 0 { // the file is still linked, whatever name maps shows
		return SharedFile, true
	}
	switch {
	case name == "/dev/zero (deleted)", name == "/dev/zero", strings.HasPrefix(name, "[anon_shmem:"):
		return SharedAnon, true
	case strings.HasPrefix(name, "/memfd:"):
		return SharedMemfd, true
	case strings.HasPrefix(name, "/SYSV"):
		return SharedSysV, true
	case a.Deleted():
		return SharedUnlinked, true
	}
	return SharedFile, true
}

// attachable reports whether other processes can still attach a System V segment. A segment of
// another IPC namespace than the agent's cannot be looked up and counts as attachable.
func (g *gatherer) attachable(id uint64) bool {
	if g.f.NS.IPC != g.f.OwnNS.IPC {
		return true
	}
	segs, err := g.fs.SysVShm()
	return err != nil || slices.ContainsFunc(segs, func(s procfs.ShmSegment) bool { return uint64(s.ID) == id && !s.Doomed() })
}

// ownFDs finds the process's own descriptors of its shared objects.
func (g *gatherer) ownFDs(want []*wanted) {
	for _, fd := range g.f.FDs {
		g.fd(g.pid, fd.N, func(w *wanted, write bool) {
			if w.OwnFD < 0 && (write || w.Kind != SharedFile) {
				w.OwnFD = fd.N
			}
		}, want, fd.Link)
	}
}

// fd calls found if descriptor n of process pid refers to one of the wanted objects.
func (g *gatherer) fd(pid, n int, found func(w *wanted, write bool), want []*wanted, link string) {
	var o object
	if g.live {
		st, err := kern.Cached(g.fs.Path(pid, "fd", strconv.Itoa(n)))
		if err != nil {
			return
		}
		o = object{procfs.Dev{Major: st.DevMajor, Minor: st.DevMinor}, st.Inode}
	}
	for _, w := range want {
		if !w.scan || g.live && w.file != o || !g.live && w.Area.Name != link {
			continue
		}
		fi, err := g.fs.FDInfo(pid, n)
		found(w, err != nil || fi.Writable())
	}
}

// unread reports whether err hides what process pid has, and then counts that for the wanted objects. If not even
// root may read PID 1, it belongs to the supervisor of a virtual machine or container, and shares no memory.
func unread(pid int, want []*wanted, err error) bool {
	if err == nil || pid == 1 && os.Geteuid() == 0 || errors.Is(err, syscall.ESRCH) || errors.Is(err, iofs.ErrNotExist) || errors.Is(err, procfs.ErrGone) {
		return false
	}
	for _, w := range want {
		if w.scan {
			w.Unscanned++
		}
	}
	return true
}

// maps records process pid as a holder if its area a has a wanted object.
func (g *gatherer) maps(pid int, want []*wanted, a procfs.Area) {
	for _, w := range want {
		if w.scan && a.Inode != 0 && w.maps == (object{a.Dev, a.Inode}) {
			g.hold(w, Holder{PID: pid, FD: -1, Write: a.Shared && a.Writable()})
		}
	}
}

// glance is like scanProcess, but looks only at shared areas.
func (g *gatherer) glance(pid int, want []*wanted) {
	if as, _, err := g.fs.SharedMaps(pid); !unread(pid, want, err) {
		for _, a := range as {
			g.maps(pid, want, a)
		}
	}
}

// scanProcess records process pid as a holder of the wanted objects that it has.
func (g *gatherer) scanProcess(pid int, want []*wanted) {
	mapped := func(b []byte) error {
		return procfs.EachArea(b, func(a procfs.Area, _ []byte) error {
			g.maps(pid, want, a)
			return nil
		})
	}
	err := procfs.WithFile(g.fs.Path(pid, "maps"), mapped)
	if err == nil {
		// If the first thread has ended, /proc/PID/maps is empty, so read the maps of the other
		// threads.
		if st, e := g.fs.Stat(pid); e == nil && st.State == 'Z' && st.Threads > 1 {
			tids, _ := g.fs.Tasks(pid)
			for _, tid := range tids {
				if tid != pid {
					err = procfs.WithFile(g.fs.Path(pid, "task", strconv.Itoa(tid), "maps"), mapped)
				}
			}
		}
	}
	if unread(pid, want, err) {
		return
	}
	if !slices.ContainsFunc(want, func(w *wanted) bool { return w.scan && w.Kind != SharedAnon && w.Kind != SharedSysV }) {
		return // anonymous and System V memory have no descriptors
	}
	fds, err := g.fs.FDNumbers(pid)
	if unread(pid, want, err) {
		return
	}
	for _, n := range fds {
		link := ""
		if !g.live {
			link, _ = g.fs.Link(pid, "fd", strconv.Itoa(n))
		}
		g.fd(pid, n, func(w *wanted, write bool) {
			g.hold(w, Holder{PID: pid, FD: n, Write: write})
		}, want, link)
	}
}

// hold records a holder. A process that only reads a named file does not count, unless the file
// contains statistics or belongs to an MPI job.
func (g *gatherer) hold(w *wanted, h Holder) {
	if w.Kind == SharedFile && !h.Write && !w.Statistics && !w.OfJob() {
		return
	}
	if slices.ContainsFunc(w.Others, func(o Holder) bool { return o.PID == h.PID }) {
		return
	}
	if len(w.Others) < 4 { // refusals show only the first few names
		h.Comm, _ = g.fs.Comm(h.PID)
	}
	w.Others = append(w.Others, h)
}

// sameSpace records process pid if it shares the whole address space. Its memory layout must be from
// the same exec: for kcmp, all processes without memory are equal.
func (g *gatherer) sameSpace(pid int) {
	if !g.live || pid <= 0 || pid == g.pid || g.f.Stat.StartStack == 0 {
		return
	}
	same, unsure := kern.SameMemory(g.pid, pid)
	if !same && !errors.Is(unsure, kern.ENOSYS) {
		return
	}
	st, err := g.fs.Stat(pid)
	me := &g.f.Stat
	if err != nil || st.State == 'Z' || st.StartStack != me.StartStack || st.StartCode != me.StartCode || st.ArgStart != me.ArgStart {
		return
	}
	if unsure != nil {
		// This kernel lacks kcmp. Two processes with the same layout hardly ever have the same
		// sizes, unless they share their memory.
		a, e1 := g.fs.Status(g.pid)
		b, e2 := g.fs.Status(pid)
		same = e1 == nil && e2 == nil && a.VMPeakBytes == b.VMPeakBytes && a.VMHWMBytes == b.VMHWMBytes && a.VMPTEBytes == b.VMPTEBytes && a.VMRSSBytes == b.VMRSSBytes
	}
	if same {
		g.f.SameSpace = append(g.f.SameSpace, pid)
	}
}
