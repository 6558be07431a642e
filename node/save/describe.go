package save

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/stub"
	"mosix/internal/tracer"
	"mosix/internal/wire"
	"mosix/migrator/checkpoint"
	"mosix/migrator/eligible"
	"mosix/migrator/thaw"
)

// describe returns the frozen job without its images. order has its PIDs.
func (s *saver) describe(order []int) (_ *checkpoint.Job, err error) {
	if s.site, err = newSite(s.Options, s.roots[0]); err != nil {
		return nil, err
	}
	s.outside.search(order, s.Client)
	clocks := s.memberOf(s.roots[0]).Clocks
	job := &checkpoint.Job{SavedUnixMS: time.Now().UnixMilli(), Node: s.Node, ByRoot: s.Asker.Root, Crowded: s.outside.crowded, CPU: eligible.LocalCPU(),
		Monotonic: kern.Now(kern.ClockMonotonic) + int64(clocks.Monotonic), Boottime: kern.Now(kern.ClockBoottime) + int64(clocks.Boottime)}
	job.AnyVendor = s.Reach == eligible.ReachMixed || eligible.IsPortable(procfs.Default, s.roots[0])
	job.Kernel, _ = eligible.LocalVDSO() // without it, a restart takes the kernel for another one
	files := newFiles(s.Options, job, order, s.outside, true)
	shells := 0 // the process group that the job has from its caller
	for _, pid := range order {
		st, err := procfs.Default.Stat(pid)
		status, err2 := procfs.Default.Status(pid)
		if err := cmp.Or(err, err2); err != nil {
			return nil, err
		}
		p := checkpoint.Process{PID: id.HomePID(status.InnerPID()), Parent: slices.Index(order, st.PPID), Group: slices.Index(order, st.Group),
			Origin: checkpoint.InstanceOf(pid), Session: st.Session == pid, Umask: status.Umask, Nice: st.Nice, NoNewPrivs: status.NoNewPrivs}
		if p.Parent == checkpoint.None && p.Group == checkpoint.None {
			shells = st.Group
		}
		if p.Group == checkpoint.None && st.Group != shells {
			files.refuse(Group, "One of its processes is in a process group whose leader has ended or is not saved; try again later.", "process %d", pid)
		}
		if p.Parent != checkpoint.None && st.OddExit || sharesTables(pid, st.PPID) {
			files.refuse(Clone, "One of its processes has another exit signal than SIGCHLD, or shares its parent's descriptors or working directory.", "process %d", pid)
		}
		if m := s.memberOf(pid); m == nil && st.State != 'Z' {
			return nil, fmt.Errorf("process %d could not be stopped; try again", pid)
		} else if m == nil {
			p.Zombie = &st.ExitStatus
		} else {
			confined, err := s.site.judge(pid)
			cwd, err2 := kern.Cached(procfs.Default.Path(pid, "cwd"))
			changed, err3 := eligible.Recheck(pid, s.Asker)
			if err := cmp.Or(err, err2, err3); err != nil {
				return nil, err
			}
			changed = slices.DeleteFunc(changed, func(r image.Refusal) bool { return slices.Contains(onlyForMoves, r.What) })
			files.refusals, p.DirInode = slices.Concat(files.refusals, confined, changed), cwd.Inode
			p.Space, p.Directory, p.FDs = m.space, files.directory(pid), files.of(pid)
			p.Personality, _ = procfs.Default.Personality(pid)             // the process cannot end while it is frozen
			score, _ := procfs.Default.Read(pid, "oom_score_adj")          // likewise
			p.OOMScore, _ = strconv.Atoi(strings.TrimSpace(string(score))) // the kernel prints a number
			filter, _ := procfs.Default.Read(pid, "coredump_filter")       // a kernel without core files lacks it
			p.CoreFilter = strings.TrimSpace(string(filter))
			files.judgeLookups(m, p.FDs)
			p.LoginUID = checkpoint.LoginUIDOf(pid)
			p.StopSignal = m.stoppedBy
		}
		job.Processes = append(job.Processes, p)
	}
	return job, refuse(append(files.finish(), judgeSystemV(order)...)...)
}

func sharesTables(a, b int) bool {
	descriptors, _ := kern.SameDescriptors(a, b) // false if b is in another PID namespace
	directories, _ := kern.SameDirectories(a, b) // likewise
	return descriptors || directories
}

func (s *saver) memberOf(pid int) *member {
	if i := slices.IndexFunc(s.members, func(m *member) bool { return m.P.PID == pid }); i >= 0 {
		return s.members[i]
	}
	return nil
}

// complete adds the images of the members to job, and the objects that they map. It sends the content of
// open files without a name.
func (s *saver) complete(job *checkpoint.Job, order []int, images []image.Process) error {
	opened := len(job.Objects)
	for _, o := range job.Objects {
		if err := s.sendUnnamed(job, order, o); err != nil {
			return err
		}
	}
	w := &witnesses{saver: s, pids: map[[2]uint32]int{}}
	defer w.close()
	for i, m := range s.members {
		p, img := &job.Processes[slices.Index(order, m.P.PID)], &images[i]
		if err := cmp.Or(m.addTimers(p, img), m.ask(p, img)); err != nil {
			return err
		}
		if err := cmp.Or(w.addRights(job, p, m), m.addThreads(p)); err != nil {
			return err
		}
		if p.Parent != checkpoint.None {
			if err := s.memberOf(order[p.Parent]).askAboutStop(p); err != nil {
				return err
			}
		}
		v, err := thaw.OwnVDSO(m.P, img.VDSO)
		if err != nil {
			return err
		}
		s.addObjects(job, m.P.PID, img.Areas)
		for _, a := range m.rings {
			file := slices.IndexFunc(job.Files, func(f checkpoint.File) bool { return f.Kind == checkpoint.IOUring && f.Inode == a.Object.Inode })
			p.RingAreas = append(p.RingAreas, checkpoint.RingArea{Range: a.Range, Offset: a.Offset, File: file})
		}
		inner := image.Family{Members: []image.Process{*img}}
		inner.Renumber(procfs.NumbersOf(m.P.PID).Inner)
		p.VDSO, p.Image = checkpoint.VDSO(v), checkpoint.Image{Process: &inner.Members[0]}
	}
	for i := range job.Processes {
		if p := &job.Processes[i]; p.Zombie != nil {
			if err := s.memberOf(order[p.Parent]).askAboutZombie(p); err != nil {
				return err
			}
		}
	}
	if err := s.addSignalOwners(job, order); err != nil {
		return err
	}
	for _, o := range job.Objects[opened:] {
		if err := s.sendUnmapped(o, images); err != nil {
			return err
		}
	}
	return nil
}

// sendUnmapped sends the parts of shared memory that no area maps. mremap can make them visible again.
func (s *saver) sendUnmapped(o checkpoint.Object, images []image.Process) error {
	rest, path, pid := []mem.Range{{End: mem.Addr(o.Size)}}, "", 0
	for i, m := range s.members {
		for _, a := range images[i].Areas {
			if o.Use == checkpoint.Memory && a.Object == o.ID() && a.Shared && !a.Fixed() {
				rest = mem.Subtract(rest, []mem.Range{{Start: mem.Addr(a.Offset), End: mem.Addr(a.Offset + a.Len())}})
				path, pid = procfs.Default.MapFile(m.P.PID, a.Range), m.P.PID
			}
		}
	}
	switch {
	case path == "" || len(rest) == 0:
		return nil
	case mem.Bytes(rest) > mostUnnamed:
		return refuse(image.Refusal{What: Size, Why: "It has more than 1 GiB of shared memory that it does not map.", Evidence: string(o.Path)})
	}
	return s.sendFile(pid, path, o, rest...)
}

// sendFile sends parts of the object o from the file at path, which process pid uses.
func (s *saver) sendFile(pid int, path string, o checkpoint.Object, parts ...mem.Range) error {
	file, err := procfs.Default.OpenFor(pid, path)
	if errors.Is(err, fs.ErrNotExist) && !isEnding(pid) { // most FUSE servers open a file by its name
		return refuse(image.Refusal{What: Descriptor, Why: "It uses a removed file that its file system cannot open again.", Evidence: string(o.Path)})
	} else if err != nil {
		return err
	}
	defer file.Close()
	kern.SpareAtime(int(file.Fd()))
	b := make([]byte, 256*mem.PageSize)
	for _, r := range parts {
		for at := r.Start; at < r.End && err == nil; at += mem.Addr(len(b)) {
			piece := b[:min(mem.Addr(len(b)), r.End-at)]
			if _, err = file.ReadAt(piece, int64(at)); err == nil {
				err = s.sink.Stream.File(wire.FileBody{Object: o.ID(), Size: uint64(o.Size), Offset: uint64(at), Data: piece})
			}
		}
	}
	return err
}

// addObjects adds the objects that the areas of process pid map.
func (s *saver) addObjects(job *checkpoint.Job, pid int, as []image.Area) {
	for _, a := range as {
		if !a.File {
			continue
		}
		i := slices.IndexFunc(job.Objects, func(o checkpoint.Object) bool { return o.ID() == a.Object })
		if i < 0 {
			i, job.Objects = len(job.Objects), append(job.Objects, checkpoint.Object{Dev: a.Object.Dev, Inode: a.Object.Inode,
				Use: checkpoint.Library, Path: checkpoint.Text(a.Name), Size: int64(s.sink.sizes[a.Object])})
		}
		o := &job.Objects[i]
		if !a.Shared {
			continue
		}
		f, _ := kern.Cached(procfs.Default.MapFile(pid, a.Range)) // zero if the agent may not look
		if o.Born = f.Born; a.Fixed() {
			continue
		}
		if o.Use = checkpoint.Shared; isUnnamed(a.Name, f) {
			o.Use = checkpoint.Memory
		}
		if f.IsRegular() { // it may have grown since precopy
			o.Size = int64(f.Size)
		}
	}
}

// isUnnamed reports whether a restart makes a file again, instead of opening it by a name. A file that has lost
// one name may have another.
func isUnnamed(name string, f kern.FileFacts) bool {
	return strings.HasSuffix(name, checkpoint.Deleted) && (f.Nlink == 0 || !f.IsRegular()) || (f.IsRegular() || f.Mode == 0) && (eligible.IsScratch(name) || removedOnNFS.MatchString(name))
}

// removedOnNFS matches the name that NFS gives to a removed file until its last close.
var removedOnNFS = regexp.MustCompile(`/\.nfs[0-9a-f]{24}$`)

// sendUnnamed sends the content of an open file without a name.
func (s *saver) sendUnnamed(job *checkpoint.Job, order []int, o checkpoint.Object) error {
	for i, p := range job.Processes {
		for _, fd := range p.FDs {
			if f := job.Files[fd.File]; f.Kind == checkpoint.Unnamed && job.Objects[f.Ref].ID() == o.ID() {
				return s.sendFile(order[i], procfs.Default.Path(order[i], "fd", strconv.Itoa(fd.N)), o, mem.Range{End: mem.Addr(o.Size)})
			}
		}
	}
	return nil
}

// query makes t call nr with arg and the address of a result.
func query[T [4]uint64 | int32 | syscall.Rusage](t *tracer.Thread, into *T, nr, arg uint64) error {
	g := t.Proc.Region
	if _, err := t.MustBatch("a query", []stub.Call{tracer.NewCall(nr, arg, uint64(g.Addr(stub.ScratchOff)))}); err != nil {
		return err
	}
	_, err := binary.Decode(g.Scratch(), binary.LittleEndian, into)
	return err
}

// ask adds what only the process itself can query, such as its CPU time on this node.
func (m *member) ask(p *checkpoint.Process, img *image.Process) error {
	const getSubreaper, self, children, thread = 37, 0, ^uint64(0), 1
	used := func(t *tracer.Thread, who uint64, sum *image.Usage) error {
		var r syscall.Rusage
		err := query(t, &r, abi.SysGetrusage, who)
		*sum = sum.Plus(usageOf(&r))
		return err
	}
	l := m.P.Leader()
	var subreaper int32
	err := cmp.Or(query(l, &subreaper, abi.SysPrctl, getSubreaper), used(l, self, &img.Away), used(l, children, &p.Reaped))
	p.Subreaper = subreaper != 0
	for i, t := range m.P.Held() {
		err = cmp.Or(err, used(t, thread, &img.Threads[i].Away))
	}
	return err
}

func usageOf(r *syscall.Rusage) image.Usage {
	const rounding = 2 * uint64(time.Microsecond) // the clock of CPU time is finer, and must not go back
	user, sys := uint64(r.Utime.Nano()), uint64(r.Stime.Nano())
	return image.Usage{Run: user + sys + rounding, User: user, Sys: sys, MinFlt: uint64(r.Minflt), MajFlt: uint64(r.Majflt), MaxRSS: uint64(r.Maxrss)}
}

// byPID is P_PID of waitid.
const byPID = 1

// askAboutZombie fills in Reaped for a child of m.
func (m *member) askAboutZombie(child *checkpoint.Process) error {
	var r syscall.Rusage
	g := m.P.Region
	clear(g.Scratch()[:binary.Size(r)])
	_, err := m.P.Leader().MustCall("waitid", syscall.SYS_WAITID, byPID, uint64(child.PID), 0, syscall.WEXITED|syscall.WNOHANG|syscall.WNOWAIT, uint64(g.Addr(stub.ScratchOff)))
	_, err2 := binary.Decode(g.Scratch(), binary.LittleEndian, &r)
	elsewhere, _ := thaw.ChildrenOf(m.P.PID) // empty without a page of counts
	child.Reaped = usageOf(&r).Plus(elsewhere.Each[int(child.PID)])
	return cmp.Or(err, err2)
}

// askAboutStop fills in StopSeen and Continued for a child of m.
func (m *member) askAboutStop(child *checkpoint.Process) error {
	const codeOff, cldContinued = 8, 6 // si_code is 0 if there is no news
	g := m.P.Region
	_, err := m.P.Leader().MustCall("waitid", syscall.SYS_WAITID, byPID, uint64(child.PID), uint64(g.Addr(stub.ScratchOff)), syscall.WSTOPPED|syscall.WCONTINUED|syscall.WNOHANG|syscall.WNOWAIT, 0)
	code := binary.LittleEndian.Uint32(g.Scratch()[codeOff:])
	child.StopSeen, child.Continued = child.StopSignal != 0 && code == 0, code == cldContinued
	return err
}
