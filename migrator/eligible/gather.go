package eligible

import (
	"cmp"
	"errors"
	"fmt"
	iofs "io/fs"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"

	"mosix/internal/cgroup"
	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// Options selects how Gather examines a process.
type Options struct {
	// Thorough also reads the flags of every area, which takes about 10 ms for each GiB that the
	// process has in small pages. It also compares the address space with that of every other
	// process. It is set for commands that a user gives. The balancer sets it only for a process
	// that it is about to move.
	Thorough bool
	// Glance finds only those sharers of its memory that have mapped it shared. That is much quicker on a desktop.
	Glance bool
	// Recent allows a list of sharers that is some seconds old, if they are many.
	Recent bool
	// OwnerOnly leaves out its memory. The facts then tell whose process it is, but not whether it can move.
	OwnerOnly bool
	// Agent is the agent's own PID; 0 means the calling process. Its mappings of shadows' regions
	// do not count as shared memory.
	Agent  int
	Groups *cgroup.Scope // nil: the limits of its control groups are not read
}

// Gather reads all facts about process pid. The error is procfs.ErrGone when there is no such
// process. Files that cannot be read are listed in Facts.Unread, and cause no error.
func Gather(fs procfs.FS, pid int, o Options) (Facts, error) {
	g := gatherer{fs: fs, pid: pid, live: fs.Live(), glances: o.Glance, recent: o.Recent, agent: cmp.Or(o.Agent, os.Getpid())}
	f := &g.f
	f.PID, f.CPU, f.Thorough = pid, LocalCPU(), o.Thorough
	f.IsAgent = g.live && pid == g.agent

	var err error
	if f.Stat, err = fs.Stat(pid); err != nil {
		return *f, fmt.Errorf("look at process %d: %w", pid, err)
	}
	if f.Status, err = fs.Status(pid); err != nil {
		return *f, fmt.Errorf("look at process %d: %w", pid, err)
	}
	if f.Status.TGID != pid && f.Status.TGID != 0 {
		return *f, fmt.Errorf("%d is a thread of process %d, not a process: %w", pid, f.Status.TGID, procfs.ErrGone)
	}
	f.Command, err = fs.Cmdline(pid)
	g.note("cmdline", err)
	f.Cgroups, err = fs.Cgroups(pid)
	g.note("cgroup", err)
	if f.Status.HasVM {
		uid, _, err := fs.Owner(pid)
		f.Owner, f.OwnerKnown = uid, err == nil
		g.note("owner", err)
		f.Portable = IsPortable(fs, pid)
		if limits, err := fs.Limits(pid); err == nil {
			f.Confined = Confined(limits[kern.LimitAS].Hard, limits[kern.LimitData].Hard)
			f.SpaceLimit = limits[kern.LimitAS].Soft
		}
		f.Bounds = o.Groups.Of(pid)
		f.Frozen = f.Bounds.Freezer.Frozen()
		g.threads()
		if g.places(); !o.OwnerOnly {
			f.Copied = isCopied(pid)
			g.space(o.Thorough)
			f.Copied = f.Copied || isCopied(pid)
			g.sharers()
			g.locks()
		}
	}

	// The PID may have been reused for another process.
	st, err := fs.Stat(pid)
	if err == nil && st.Start != f.Stat.Start {
		err = procfs.ErrGone
	}
	if err != nil {
		return *f, fmt.Errorf("look at process %d: %w", pid, err)
	}
	return *f, nil
}

// copied has the PIDs of the processes that this agent is moving.
var copied sync.Map

// Copying says that this agent tracks the writes of process pid with userfaultfd, until done is called.
// /proc does not show whose tracking that is.
func Copying(pid int) (done func()) {
	copied.Store(pid, true)
	return func() { copied.Delete(pid) }
}

func isCopied(pid int) bool {
	_, ok := copied.Load(pid)
	return ok
}

type gatherer struct {
	fs      procfs.FS
	pid     int
	agent   int
	live    bool
	glances bool
	recent  bool
	f       Facts
}

// note adds a failed read to Facts.Unread.
func (g *gatherer) note(what string, err error) {
	if err != nil {
		var pe *iofs.PathError
		if errors.As(err, &pe) {
			err = pe.Err
		}
		g.f.Unread = append(g.f.Unread, fmt.Sprintf("%s: %v", what, err))
	}
}

// threads reads the state of each thread: credentials, filters, tracers, policies.
func (g *gatherer) threads() {
	tids, err := g.fs.Tasks(g.pid)
	g.note("task", err)
	for _, tid := range tids {
		st, ss := g.f.Stat, g.f.Status
		if tid != g.pid {
			if st, err = g.fs.TaskStat(g.pid, tid); err == nil {
				ss, err = g.fs.TaskStatus(g.pid, tid)
			}
			if errors.Is(err, syscall.ESRCH) || errors.Is(err, iofs.ErrNotExist) || errors.Is(err, procfs.ErrGone) {
				continue // the thread has just ended
			}
			if err != nil {
				g.note(fmt.Sprintf("task/%d", tid), err)
				continue
			}
			if st.State == 'Z' { // it has ended, and its tracer has not waited for it
				continue
			}
		}
		g.f.Threads = append(g.f.Threads, Thread{
			TID: tid, InnerTID: ss.InnerPID(), Comm: st.Comm, Flags: st.Flags, Policy: st.Policy,
			Seccomp: ss.Seccomp, Filters: ss.Filters, TracerPID: ss.TracerPID, UID: ss.UID, GID: ss.GID, Caps: ss.Caps, Blocked: ss.SigBlk,
		})
	}
}

// space reads the address space.
func (g *gatherer) space(thorough bool) {
	f := &g.f
	var areas []procfs.Area
	if thorough {
		sm, err := g.fs.Smaps(g.pid)
		g.note("smaps", err)
		areas = make([]procfs.Area, len(sm))
		f.Areas = make([]Area, len(sm))
		for i := range sm {
			areas[i] = sm[i].Area
			f.Areas[i] = Area{Area: sm[i].Area, Flags: sm[i].Flags, ProtectionKey: sm[i].ProtectionKey}
		}
		vdso, _ := vdsoRange(areas)
		policies := g.fs.Policies(g.pid, vdso.Start)
		for i := range f.Areas {
			f.Areas[i].Policy = policies[areas[i].Start]
		}
	} else {
		var err error
		areas, err = g.fs.Maps(g.pid)
		g.note("maps", err)
		f.Areas = make([]Area, len(areas))
		for i := range areas {
			f.Areas[i] = Area{Area: areas[i]}
		}
	}
	var err error
	f.Auxv, err = g.fs.Auxv(g.pid)
	g.note("auxv", err)
	f.Personality, err = g.fs.Personality(g.pid)
	g.note("personality", err)
	if r, ok := vdsoRange(areas); ok {
		f.HasVDSO = true
		if g.live {
			// Without a build id Judge refuses every target.
			f.VDSOBuildID, err = readVDSO(g.fs, g.pid, r)
			if !errors.Is(err, errNoBuildID) {
				g.note("mem", err)
			}
		} else {
			f.VDSOBuildID, _ = LocalVDSO()
		}
	}
	g.files()
}

type object struct {
	dev   procfs.Dev
	inode uint64
}

// files reads the type, the link count and the file system of mapped files.
func (g *gatherer) files() {
	f := &g.f
	if !slices.ContainsFunc(f.Areas, func(a Area) bool { return a.Inode != 0 }) {
		return
	}
	types := map[procfs.Dev]string{}
	mounts, err := g.fs.Mounts(g.pid)
	g.note("mountinfo", err)
	for _, m := range mounts {
		types[m.Dev] = m.FSType
	}
	seen := map[object]int{} // index of the first area of each file
	for i := range f.Areas {
		a := &f.Areas[i]
		if a.Inode == 0 {
			continue
		}
		a.FSType = types[a.Dev]
		o := object{a.Dev, a.Inode}
		if j, ok := seen[o]; ok {
			b := &f.Areas[j]
			a.Known, a.Device, a.Nlink, a.SystemFile = b.Known, b.Device, b.Nlink, b.SystemFile
			continue
		}
		seen[o] = i
		if !g.live || isFUSE(a.FSType) {
			continue
		}
		st, err := kern.Cached(g.fs.Path(g.pid, "map_files", areaName(a)))
		if err != nil {
			continue // the area was just unmapped or is not accessible: only its name is known
		}
		const groupOrOthersWrite = 0o022
		zero := st.RdevMajor == 1 && st.RdevMinor == 5
		a.Known, a.Device, a.Nlink = true, st.IsDevice() && !zero, st.Nlink
		a.SystemFile = st.UID == 0 && st.Mode&groupOrOthersWrite == 0
	}
}

func isFUSE(fsType string) bool {
	return fsType == "fuse" || fsType == "fuseblk" || strings.HasPrefix(fsType, "fuse.")
}

// places reads the timers, descriptors and namespaces of the process.
func (g *gatherer) places() {
	f := &g.f
	var err error
	f.Timers, err = g.fs.Timers(g.pid)
	// A kernel without CONFIG_CHECKPOINT_RESTORE has no /proc/PID/timers.
	if !errors.Is(err, iofs.ErrNotExist) && !errors.Is(err, procfs.ErrGone) {
		g.note("timers", err)
	}
	f.FDs, err = g.fs.FDs(g.pid)
	g.note("fd", err)
	f.Rings, err = g.fs.Rings(g.pid, f.FDs)
	g.note("fdinfo", err)
	f.NS, err = g.fs.Namespaces(g.pid)
	g.note("ns", err)
	f.OwnNS, err = g.fs.SelfNamespaces()
	g.note("own ns", err)
	if f.NS.User != f.OwnNS.User {
		f.Maker, f.Rootless = g.fs.Maker(g.pid)
		f.InDen = g.fs.Role(g.pid) != procfs.Native
		f.UIDMap, err = g.fs.UIDMap(g.pid)
		g.note("uid_map", err)
		f.GIDMap, err = g.fs.GIDMap(g.pid)
		g.note("gid_map", err)
	}
}
