package shadow

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"time"

	"mosix/homeproxy/namecache"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// A lesson is a lookup that Names must do before home can vouch for an answer. The guest does not
// wait for the lookup. It only makes the answer to a later call with the same path cacheable.
type lesson struct {
	s    *Shadow
	tid  id.HomePID
	q    namecache.Question
	view *view // the thread's view; nil if it is not known
	// need and at come from Tree.Vouch. If need is set, only that step is done and q is ignored.
	need namecache.Need
	at   *namecache.Place
}

// teachLocked queues l, or drops it if the queue is full.
func (n *Names) teachLocked(l lesson) {
	select {
	case n.lessons <- l:
	default:
	}
}

func (n *Names) learn() {
	for {
		select {
		case <-n.done:
			return
		case l := <-n.lessons:
			n.take(l)
		}
	}
}

// mostSteps limits the number of lookups and new watches in one walk.
const mostSteps = 100

// take does the lookups of a lesson. It ignores errors, such as a process that has ended or a name
// that has changed. The guest's next call with that path queues a new lesson.
func (n *Names) take(l lesson) {
	age := l.s.looks.age.Load()
	root, err := kern.OpenPath(rootOf(l.s.PID, l.tid) + "/.")
	if err != nil {
		return
	}
	defer root.Close()
	if now := l.s.looks.age.Load(); now != age || l.view != nil && l.view.age != age {
		return // the thread's root directory may have changed
	}
	base := ownPath(root)
	if l.need != namecache.Nothing {
		_ = n.step(l, base, l.need, l.at)
		return
	}
	v := l.view
	if v == nil {
		if v, err = n.viewOf(l.s, l.tid, base, age, l.q.Absolute()); v == nil || err != nil {
			return
		}
	}
	_, _ = n.walk(l, base, v.root, v.cwd, l.q)
}

// walk looks up and watches each name that Tree.Ask needs for q. It returns the place to which q's
// path leads.
func (n *Names) walk(l lesson, base string, root, cwd *namecache.Place, q namecache.Question) (*namecache.Place, error) {
	for range mostSteps {
		n.mu.Lock()
		ok := n.takeLocked() && root.Alive() && (cwd == nil || cwd.Alive())
		var k namecache.Ticket
		if ok {
			k = n.tree.Ask(root, cwd, q)
		}
		n.mu.Unlock()
		switch {
		case !ok:
			return nil, errChanged
		case k.Need == namecache.Nothing:
			return k.End(), nil
		case k.Need == namecache.Never:
			return nil, errors.New("its file system can change without an event")
		}
		if err := n.step(l, base, k.Need, k.At); err != nil {
			return nil, err
		}
	}
	return nil, errors.New("its path is too long")
}

var errChanged = errors.New("a component of its path has changed")

func (n *Names) step(l lesson, base string, need namecache.Need, p *namecache.Place) error {
	switch need {
	case namecache.Look:
		return n.look(l.s.PID, base, p)
	case namecache.Read:
		return n.read(base, p)
	}
	if p.Parent() == nil && !isOnDisk(l.s.PID, base+"/.") {
		return n.saw(p, namecache.Foreign)
	}
	return n.watch(base, p)
}

// look records the type of the object at p. base is a path to the thread's root directory.
func (n *Names) look(pid int, base string, p *namecache.Place) error {
	dir, err := kern.OpenPath(base + p.Parent().Path())
	if err != nil {
		return err
	}
	defer dir.Close()
	f, err := kern.OpenName(dir, p.Name(), false)
	if errors.Is(err, kern.ErrMount) {
		if !mayWatchMount(pid, p.Path()) {
			return n.saw(p, namecache.Foreign)
		}
		f, err = kern.OpenName(dir, p.Name(), true)
	}
	if errors.Is(err, os.ErrNotExist) {
		return n.saw(p, namecache.Missing)
	}
	if err != nil {
		return err
	}
	defer f.Close()
	kind, _, err := kindOf(f)
	if err != nil {
		return err
	}
	return n.saw(p, kind)
}

// read reads the link at p.
func (n *Names) read(base string, p *namecache.Place) error {
	f, err := kern.OpenPath(base + p.Path())
	if err != nil {
		return err
	}
	defer f.Close()
	_, times, err := kindOf(f)
	if err != nil {
		return err
	}
	// Reading the link would update its access time, unless that time is recent enough.
	if stat, err := kern.StatBytes(f); err != nil || !times.Last(stat, kern.Now(kern.ClockRealtime)) {
		return errors.New("its access time would change")
	}
	target, err := kern.LinkText(f)
	if err != nil {
		return err
	}
	return n.unlessChanged(p, func() { n.tree.LeadsTo(p, target) })
}

func (n *Names) saw(p *namecache.Place, kind namecache.Kind) error {
	return n.unlessChanged(p, func() { n.tree.Saw(p, kind) })
}

// unlessChanged calls store with n.mu held, unless the name p has changed during its lookup.
func (n *Names) unlessChanged(p *namecache.Place, store func()) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.takeLocked() || !p.Alive() {
		return errChanged
	}
	store()
	return nil
}

// These file systems change only through system calls on this machine, which inotify reports.
var (
	watchable      = []int64{0xef53 /* ext */, 0x58465342 /* xfs */, 0x9123683e /* btrfs */, 0x01021994 /* tmpfs */, fsOverlay}
	watchableTypes = []string{"ext2", "ext3", "ext4", "xfs", "btrfs", "tmpfs", "overlay"}
)

const fsOverlay = 0x794c7630

// mayWatchMount reports whether the file system that process pid sees at path is watchable. It does
// not touch that file system.
func mayWatchMount(pid int, path string) bool {
	ms, err := procfs.Default.Mounts(pid)
	if err != nil {
		return false
	}
	slices.Reverse(ms) // a later mount hides earlier ones at the same path
	i := slices.IndexFunc(ms, func(m procfs.Mount) bool { return m.Point == path })
	return i >= 0 && slices.Contains(watchableTypes, ms[i].FSType)
}

// kindOf returns the type of the object behind f, and the access time policy of its mount.
func kindOf(f *os.File) (namecache.Kind, namecache.Times, error) {
	o, err := kern.ObjectOf(f)
	if err != nil {
		return 0, 0, err
	}
	fs, flags, err := kern.FSOf(f)
	if err != nil {
		return 0, 0, err
	}
	times := namecache.Strict
	switch {
	case flags&(kern.FSReadOnly|kern.FSNoAtime) != 0:
		times = namecache.Fixed
	case flags&kern.FSRelAtime != 0:
		times = namecache.Relative
	}
	const directory, link, regular = 0x4000, 0xa000, 0x8000
	t := o.Mode & modeType
	// With strictatime, each use of a link must update its access time, so nothing is cached.
	if !slices.Contains(watchable, fs) || times == namecache.Strict {
		return namecache.Foreign, times, nil
	}
	switch {
	case t == directory:
		return namecache.Directory, times, nil
	case t == link:
		return namecache.Link, times, nil
	case t == regular:
		return namecache.File, times, nil
	}
	return namecache.Other, times, nil
}

// watch begins to watch the object at p.
func (n *Names) watch(base string, p *namecache.Place) error {
	path := base + p.Path()
	if p.Parent() == nil {
		path = base + "/."
	}
	f, err := kern.OpenPath(path)
	if err != nil {
		return err
	}
	defer f.Close()
	kind, _, err := kindOf(f)
	if err != nil {
		return err
	}
	if p.Parent() == nil {
		if err := n.saw(p, kind); err != nil || kind != namecache.Directory {
			return err
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.takeLocked() || !p.Alive() {
		return errChanged
	}
	if n.tree.Watches() >= mostWatches {
		if time.Since(n.cleared) > time.Minute {
			n.cleared = time.Now()
			n.tree.Clear()
			n.releaseLocked()
		}
		return errors.New("too many names are watched")
	}
	events := uint32(kern.NameEvents)
	if kind == namecache.Link {
		events |= kern.OneTimeSet
	}
	wd, err := n.kernel.Watch(f, events)
	if err != nil {
		n.log.Debug("cannot watch a path with inotify; hosts cannot cache answers about it", "path", p.Path(), "err", err)
		return err
	}
	n.tree.Watched(p, wd)
	return nil
}

// viewOf returns the view of thread tid, or nil if it cannot be determined. base is a path to the
// root directory that the thread had when looks.age equalled age. absolute says that the working
// directory is not needed.
func (n *Names) viewOf(s *Shadow, tid id.HomePID, base string, age uint64, absolute bool) (*view, error) {
	l := &s.looks
	if s.movesView() || !s.ownsDirectory() {
		return nil, nil
	}
	space, err := n.enter(s, tid)
	if err != nil {
		return nil, err
	}
	rights, err := rightsOf(procfs.Default, s.PID, int(tid))
	if err != nil {
		return nil, err
	}
	o, err := objectAt(base + "/.")
	if err != nil {
		return nil, err
	}
	root := fmt.Sprintf("%s %d %d %d", space, o.Dev, o.Inode, o.Mount)
	v := &view{tid: tid, age: age, rights: rights}
	n.mu.Lock()
	if ok := n.takeLocked(); !ok {
		n.mu.Unlock()
		return nil, errChanged
	}
	v.root = n.tree.Root(root)
	v.rootID = n.tree.View(root + "\n" + rights.text)
	n.mu.Unlock()
	if !absolute {
		if v.cwd, err = n.directoryOf(s, tid, base, v.root); err != nil {
			return nil, err
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.takeLocked() || !v.root.Alive() || v.cwd != nil && !v.cwd.Alive() || l.gone {
		return nil, errChanged
	}
	if v.cwd != nil {
		v.cwdID = n.tree.View(fmt.Sprintf("%d %d", v.rootID, n.tree.Number(v.cwd)))
	}
	if l.views == nil {
		l.views = map[id.HomePID]*view{}
	}
	l.views[tid] = v
	return v, nil
}

// directoryOf returns the place of a thread's working directory.
func (n *Names) directoryOf(s *Shadow, tid id.HomePID, base string, root *namecache.Place) (*namecache.Place, error) {
	cwd := fmt.Sprintf("/proc/%d/task/%d/cwd", s.PID, tid)
	path, err := os.Readlink(cwd)
	if err != nil {
		return nil, err
	}
	p, err := n.walk(lesson{s: s, tid: tid}, base, root, nil, namecache.Question{Op: namecache.Stat, Path: path + "/."})
	if err != nil {
		return nil, err
	}
	is, err := objectAt(cwd + "/.")
	if err != nil {
		return nil, err
	}
	// Below the thread's own root directory, the same path may lead to another directory.
	if here, err := objectAt(base + p.Path() + "/."); err != nil || here != is {
		return nil, errChanged
	}
	return p, nil
}

func objectAt(path string) (kern.Object, error) {
	f, err := kern.OpenPath(path)
	if err != nil {
		return kern.Object{}, err
	}
	defer f.Close()
	return kern.ObjectOf(f)
}

// rights describes what a thread may do with files.
type rights struct {
	text string // equal for threads with the same rights
	// plain says that access(2) checks the same credentials as open(2). Otherwise the result of
	// access(2) also depends on settings that /proc does not show.
	plain bool
}

// errConfined says that no answer about a name lasts: the kernel reports no change of a security module's rules.
var errConfined = errors.New("a security module confines the thread")

func rightsOf(fs procfs.FS, pid, tid int) (r rights, err error) {
	task := "task/" + strconv.Itoa(tid)
	label, _ := fs.Read(pid, task, "attr", "current") // fails if no security module is active
	if procfs.Confinement(string(label)) != "" {
		return r, errConfined
	}
	st, err := fs.TaskStatus(pid, tid)
	if err != nil {
		return r, err
	}
	r.plain = st.UID.Same(st.UID.Real) && st.GID.Same(st.GID.Real) && st.Caps.Permitted == st.Caps.Effective && (st.UID.Real == 0 || st.Caps.Permitted == 0)
	user, err := fs.Link(pid, task, "ns", "user")
	if err != nil {
		return r, err
	}
	r.text = fmt.Sprintf("%v %v %v %v %v %s", st.UID, st.GID, st.Groups, st.Caps, st.NoNewPrivs, user)
	return r, nil
}

// movesView reports whether a thread of s is in a call that may change its view.
func (s *Shadow) movesView() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, sl := range s.slots {
		if s.machine.Has(sl.tid, namecache.MovesView) || sl.isBusy() && namecache.MovesView(uint32(sl.Nr)) {
			return true
		}
	}
	return false
}

// ownsDirectory reports whether no other process can change the working directory of s.
func (s *Shadow) ownsDirectory() bool {
	if s.looks.shares.Load() == unknown {
		is := int32(isShared)
		if s.ownsPart(kern.SameDirectory) {
			is = isAlone
		}
		s.looks.shares.CompareAndSwap(unknown, is)
	}
	return s.looks.shares.Load() == isAlone
}

// enter watches the mounts that thread tid of s sees, and returns the name of their namespace.
func (n *Names) enter(s *Shadow, tid id.HomePID) (string, error) {
	dir := fmt.Sprintf("/proc/%d/task/%d/", s.PID, tid)
	name, err := os.Readlink(dir + "ns/mnt")
	if err != nil {
		return "", err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed || s.looks.gone {
		return "", errChanged
	}
	if s.looks.spaces[name] {
		return name, nil
	}
	sp := n.spaces[name]
	if sp == nil {
		if name == n.own { // this agent keeps its own namespace alive anyway
			dir = "/proc/self/"
		}
		fd, err := n.kernel.WatchMounts(dir + "mountinfo")
		if err != nil {
			return "", err
		}
		sp = &space{mountinfo: fd}
		n.spaces[name] = sp
	}
	sp.users++
	if s.looks.spaces == nil {
		s.looks.spaces = map[string]bool{}
	}
	s.looks.spaces[name] = true
	return name, nil
}

// leaveLocked is called when a shadow no longer uses a mount namespace. After the last user it
// drops the namespace's watches, which would keep the namespace alive. The agent's own namespace
// stays watched.
func (n *Names) leaveLocked(name string) {
	sp := n.spaces[name]
	if sp == nil || n.closed {
		return
	}
	if sp.users--; sp.users == 0 && name != n.own {
		n.kernel.ForgetMounts(sp.mountinfo)
		delete(n.spaces, name)
		n.tree.ClearRoots(name + " ")
		n.releaseLocked()
	}
}
