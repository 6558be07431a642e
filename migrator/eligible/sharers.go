package eligible

import (
	"cmp"
	"errors"
	"path"
	"slices"
	"strconv"
	"strings"

	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/sharers"
)

// sharers finds the processes that share memory objects, or the whole address space, with the
// examined process.
func (g *gatherer) sharers() {
	want := g.sharedObjects()
	searched := slices.DeleteFunc(slices.Clone(want), func(w *wanted) bool { return !w.scan })
	if len(searched) > 0 {
		g.ownFDs(searched)
		g.holders(searched)
	}
	if g.f.Thorough && g.live {
		others, answer := sharers.Part(g.pid, func(_, tid int) (bool, error) { return g.hasSameSpace(tid), nil })
		g.f.SameSpace = append(g.f.SameSpace, others...)
		if answer == sharers.Unknown {
			g.note("the list of processes", errors.New("it is incomplete"))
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
	file sharers.File
	scan bool
}

func (g *gatherer) want(s Shared) *wanted {
	if !g.live {
		return &wanted{Shared: s, file: sharers.FileNamed(s.Area.Name)}
	}
	facts, err := kern.Cached(g.fs.MapFile(g.pid, s.Area.Range))
	if err != nil { // only root may follow the link; on most file systems, maps shows the same numbers
		facts = kern.FileFacts{DevMajor: s.Area.Dev.Major, DevMinor: s.Area.Dev.Minor, Inode: s.Area.Inode}
	}
	return &wanted{Shared: s, file: sharers.FileOf(facts)}
}

// target returns what to search for w. Anonymous and System V memory have no descriptors.
func (w *wanted) target(descriptors bool) sharers.Target {
	t := sharers.Target{Mapped: sharers.ObjectOf(w.Area)}
	if descriptors && w.Kind != SharedAnon && w.Kind != SharedSysV {
		t.File = w.file
	}
	return t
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
		file := sharers.FileNamed(fd.Link)
		if g.live {
			file = sharers.FileAt(g.fs.Path(g.pid, "fd", strconv.Itoa(fd.N)))
		}
		for _, w := range want {
			if w.OwnFD >= 0 || w.file != file {
				continue
			}
			if info, err := g.fs.FDInfo(g.pid, fd.N); err != nil || info.Writable() || w.Kind != SharedFile {
				w.OwnFD = fd.N
			}
		}
	}
}

// holders records the other processes that have the wanted objects. A glance looks only at shared areas.
func (g *gatherer) holders(want []*wanted) {
	q := sharers.Query{FS: g.fs, Skip: []int{g.pid, g.agent}, Private: !g.glances, Glance: g.glances}
	for _, w := range want {
		q.Targets = append(q.Targets, w.target(!g.glances))
	}
	var found sharers.Result
	if g.recent {
		q.Skip = []int{g.agent}
		found = sharers.FindForMember(q, g.pid)
	} else {
		found = sharers.Find(q)
	}
	if found.Unread == 0 {
		g.note("the list of processes", found.Err)
	}
	for i, w := range want {
		w.Unscanned = found.Unread
		// hold keeps the first use of each process, which must be its mapping if it has one.
		slices.SortStableFunc(found.Uses[i], func(a, b sharers.Use) int { return cmp.Or(a.PID-b.PID, a.FD-b.FD) })
		for _, u := range found.Uses[i] {
			g.hold(w, Holder{PID: u.PID, FD: u.FD, Write: u.Writes})
		}
	}
}

// hold records a holder. A process that only reads a named file does not count, unless the file
// contains statistics or belongs to an MPI job.
func (g *gatherer) hold(w *wanted, h Holder) {
	if w.Kind == SharedFile && !h.Write && !w.Statistics && !w.OfJob() {
		return
	}
	if h.PID == g.pid || len(w.Others) > 0 && w.Others[len(w.Others)-1].PID == h.PID { // they come sorted
		return
	}
	if len(w.Others) < 4 { // refusals show only the first few names
		h.Comm, _ = g.fs.Comm(h.PID)
	}
	w.Others = append(w.Others, h)
}

// sameSpace records process pid if it shares the whole address space.
func (g *gatherer) sameSpace(pid int) {
	if g.hasSameSpace(pid) {
		g.f.SameSpace = append(g.f.SameSpace, pid)
	}
}

// hasSameSpace reports whether a process or thread shares the whole address space. Its memory layout must be
// from the same exec: for kcmp, all processes without memory are equal.
func (g *gatherer) hasSameSpace(pid int) bool {
	if !g.live || pid <= 0 || pid == g.pid || g.f.Stat.StartStack == 0 {
		return false
	}
	same, unsure := kern.SameMemory(g.pid, pid)
	if !same && !errors.Is(unsure, kern.ENOSYS) {
		return false
	}
	st, err := g.fs.Stat(pid)
	me := &g.f.Stat
	if err != nil || st.State == 'Z' || st.StartStack != me.StartStack || st.StartCode != me.StartCode || st.ArgStart != me.ArgStart {
		return false
	}
	if unsure != nil {
		// This kernel lacks kcmp. Two processes with the same layout hardly ever have the same
		// sizes, unless they share their memory.
		a, e1 := g.fs.Status(g.pid)
		b, e2 := g.fs.Status(pid)
		same = e1 == nil && e2 == nil && a.VMPeakBytes == b.VMPeakBytes && a.VMHWMBytes == b.VMHWMBytes && a.VMPTEBytes == b.VMPTEBytes && a.VMRSSBytes == b.VMRSSBytes
	}
	return same
}
