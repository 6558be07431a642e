package save

import (
	"cmp"
	"errors"
	"os"
	"slices"
	"strings"
	"syscall"

	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/migrator/checkpoint"
	"mosix/migrator/eligible"
)

// opening is an open file description that is being saved as File.
type opening struct {
	holder
	facts kern.FileFacts
	info  procfs.FDInfo
	File  checkpoint.File
}

// savers completes the File for each row of checkpoint.Kinds that recognises descriptors.
var savers = map[checkpoint.Kind]func(*files, *opening){
	checkpoint.Special:   (*files).addNamed,
	checkpoint.Directory: (*files).addNamed,
	checkpoint.Regular:   (*files).addRegular,
	checkpoint.Unnamed:   (*files).addUnnamed,
	checkpoint.FIFO:      (*files).addPipe,
	checkpoint.PipeEnd:   (*files).addPipe,
	checkpoint.SocketEnd: (*files).addSocket,
	checkpoint.EventFD:   (*files).addEventFD,
	checkpoint.SignalFD:  func(_ *files, o *opening) { o.File.Value = o.info.SigMask },
	checkpoint.TimerFD:   (*files).addTimerFD,
	checkpoint.Epoll:     func(*files, *opening) {}, // its entries belong to a process
	checkpoint.PidFD:     (*files).addPidFD,
	checkpoint.IOUring:   (*files).addRing,
}

// add completes o.File, or refuses it.
func (f *files) add(o *opening) {
	row := checkpoint.Recognise(checkpoint.Seen{Link: o.Link, FileFacts: o.facts, Nameless: isUnnamed(o.Link, o.facts)})
	if row == nil || strings.Count(o.Link, "/") == 1 && kern.IsMessageQueue(o.path()) { // statfs can wait for a file server
		f.refuse(Descriptor, "It has a descriptor of a kind that a restart cannot open again.", "%v", o.holder)
		return
	}
	f.checkFlags(o, row.Flags)
	o.File.Kind = row.Kind
	savers[row.Kind](f, o)
}

func (f *files) checkFlags(o *opening, known int) {
	names := map[int]string{syscall.O_ASYNC: "O_ASYNC", syscall.O_DIRECT: "O_DIRECT", syscall.O_EXCL: "PIDFD_THREAD", checkpoint.OPath: "O_PATH"}
	if more := o.File.Flags &^ (known | syscall.O_ACCMODE); more != 0 {
		f.refuse(Descriptor, "It has a descriptor with a flag that a restart cannot set again.", "%v, with %s (%#o)", o.holder, cmp.Or(names[more], "flags"), more)
	}
}

func (o *opening) owner() *checkpoint.Owner {
	return &checkpoint.Owner{UID: o.facts.UID, GID: o.facts.GID, Mode: o.facts.Mode &^ syscall.S_IFMT}
}

func (f *files) addNamed(o *opening) {
	o.File.Path, o.File.Inode, o.File.Born = checkpoint.Text(o.Link), o.facts.Inode, o.facts.Born
}

func (f *files) addRegular(o *opening) {
	f.addNamed(o)
	if o.File.Size, o.File.Mtime, o.File.Owner = int64(o.facts.Size), o.facts.Mtime, o.owner(); o.File.Writes() && !o.File.Appends() {
		f.changed = max(f.changed, o.facts.Mtime)
	}
}

func (f *files) addUnnamed(o *opening) {
	if o.facts.Size > mostUnnamed {
		f.refuse(Size, "It has a removed file of more than 1 GiB open.", "%v", o.holder)
	}
	if other := f.outside.of(o.facts); !eligible.IsScratch(o.Link) && (other.writer != 0 || other.pid != 0 && o.File.Writes()) {
		f.refuse(Descriptor, "It shares a removed file with a process that is not its descendant; save their common ancestor.", "%v, which process %d has too", o.holder, other.pid)
	}
	if f.frozen && kern.HasUserAttributes(o.path()) {
		f.refuse(Descriptor, "It has a removed file with extended attributes, which a restart cannot set again.", "%v", o.holder)
	}
	object := image.ObjectOf(o.facts.DevMajor, o.facts.DevMinor, o.facts.Inode, false)
	if as := o.areas(); len(as) > 0 {
		object = as[0].Object // on btrfs and overlayfs, maps shows another device than stat
	}
	o.File.Owner, o.File.Mtime = o.owner(), o.facts.Mtime
	if st := (syscall.Stat_t{}); f.frozen && syscall.Stat(o.path(), &st) == nil {
		o.File.Atime = st.Atim.Nano()
	}
	if o.File.Ref = slices.IndexFunc(f.job.Objects, func(x checkpoint.Object) bool { return x.ID() == object }); o.File.Ref >= 0 {
		return
	}
	x := checkpoint.Object{Dev: object.Dev, Inode: object.Inode, Use: checkpoint.Memory, Path: checkpoint.Text(o.Link), Size: int64(o.facts.Size)}
	if f.frozen && x.IsMemfd() {
		f.failed(o.holder, o.seals(&x))
	}
	o.File.Ref, f.job.Objects = len(f.job.Objects), append(f.job.Objects, x)
}

// areas returns the areas in which the process maps the file.
func (o *opening) areas() []image.Area {
	as, _, _ := procfs.Default.Areas(o.pid, "maps", mem.Range{}) // empty if it has ended
	return slices.DeleteFunc(as, func(a image.Area) bool { return a.Object.Inode != o.facts.Inode || a.Name != o.Link && !a.IsRing() })
}

// seals sets x.Seals. It opens the memfd again, because h may have O_PATH.
func (h holder) seals(x *checkpoint.Object) error {
	file, err := os.Open(h.path())
	if err != nil {
		return err
	}
	defer file.Close()
	seals, err := kern.Fcntl(int(file.Fd()), kern.GetSeals, 0)
	x.Seals = &seals
	return err
}

func (f *files) addEventFD(o *opening) {
	if i := slices.IndexFunc(f.outside.events, func(h holder) bool { return kern.SameOpenFile(h.pid, h.N, o.pid, o.N) }); i >= 0 {
		f.refuse(Descriptor, "It shares an eventfd with a process that is not its descendant; save their common ancestor.", "%v, which process %d has too", o.holder, f.outside.events[i].pid)
	}
	if o.File.Value = o.info.Count; o.info.Semaphore {
		o.File.Ref = 1
	}
}

func (f *files) addTimerFD(o *opening) {
	f.failed(o.holder, o.withNumber(func(fd int) error {
		_, err := kern.TimerfdLeft(fd) // counts the periods that have passed
		info, err2 := procfs.Default.FDInfo(o.pid, o.N)
		if f.frozen && info.Timer.Left == 0 && info.Timer.Ticks == 0 { // disarmed, or due
			kern.AwaitTimers()
			info, err2 = procfs.Default.FDInfo(o.pid, o.N)
		}
		t := checkpoint.Countdown(info.Timer)
		if t.Left == 0 && t.Ticks > 0 { // a periodic one rests until it is read
			t.Left = t.Interval
		}
		if t.IsDate() {
			t.Left += kern.Now(kern.ClockRealtime)
		}
		o.File.Ref, f.job.TimerFDs = len(f.job.TimerFDs), append(f.job.TimerFDs, t)
		return cmp.Or(err, err2)
	}))
}

func (f *files) addPidFD(o *opening) {
	o.File.Ref = slices.Index(f.pids, o.info.PID)
	if o.File.Ref < 0 && (f.frozen || o.info.PID > 0 && !f.outside.isOwn(o.info.PID)) {
		f.refuse(Descriptor, "It has a pidfd of a process that has gone, or that is not its descendant.", "%v", o.holder)
	}
}

// addRing accepts only requests that need nothing registered, because the kernel does not show all that is.
func (f *files) addRing(o *opening) {
	const nop, epollCtl = 0, 29
	var r kern.Ring
	sizes := map[uint64]int{}
	for _, a := range o.areas() {
		sizes[min(a.Offset/kern.RingEntries, 2)] = max(sizes[min(a.Offset/kern.RingEntries, 2)], int(a.Len()))
	}
	err := o.withNumber(func(fd int) (err error) { r, err = kern.RingOf(fd, sizes[0], sizes[1]); return err })
	if !f.frozen {
		err = nil // a request may be under way
	}
	for entry := range slices.Chunk(r.Entries, kern.RingEntrySize) {
		if op := entry[0]; op != nop && op != epollCtl || sizes[2] > 0 || o.info.Registered {
			err = errors.New("it has registered files or buffers, or makes other requests than epoll_ctl")
		}
	}
	if err != nil {
		f.refuse(eligible.IOUring, "It uses io_uring in a way that a restart cannot make again.", "%v: %v", o.holder, err)
	}
	o.File.Ref, o.File.Inode, f.job.Rings = len(f.job.Rings), o.facts.Inode, append(f.job.Rings, r)
}
