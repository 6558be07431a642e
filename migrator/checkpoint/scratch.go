package checkpoint

import (
	"bytes"
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
	"unicode"

	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// A reboot removes the temporary files of a job, and another node lacks them. The job has most of them closed, and
// Linux does not record which process has made a file. But the job must have each path in its memory.

// Scratch is a file or a directory that has appeared in /tmp or its like since the job began. The job
// knows its path.
type Scratch struct {
	Folder
	Private  bool `json:"private,omitempty"`  // it has a mode like that of mkdtemp
	Doubtful bool `json:"doubtful,omitempty"` // it is not private, and the job does not read it: it may be another program's
}

// ErrBusy means that the job writes its temporary files or its Workdir. The agent must hold it while they are read.
var ErrBusy = errors.New("the job's temporary files are changing")

// Limits of a Finder.
const (
	maxNames    = 100000
	maxNameLen  = 255
	maxDoubtful = 64 << 20 // bytes in all Scratch that is Doubtful
)

// tick is the unit of the start time of a process, and the most by which the times of a file lag behind.
const tick = 10 * time.Millisecond

// Finder finds the Scratch of a job.
type Finder struct {
	known  []Text // see NewFinder
	places []string
	marks  [][]byte        // the last part of each place, between slashes
	names  map[string]bool // what has followed a mark
}

// NewFinder returns a Finder for the job of process pid. known is the Scratch of the checkpoint from which the job
// was restarted, and is older than its processes.
func NewFinder(pid int, known []Text) *Finder {
	f := &Finder{known: known, names: map[string]bool{}}
	for _, place := range []string{"/tmp", "/var/tmp", "/dev/shm", procfs.Default.Getenv(pid, "TMPDIR")} {
		if real, err := filepath.EvalSymlinks(place); err == nil && filepath.IsAbs(real) {
			f.places, f.marks = append(f.places, real), append(f.marks, []byte("/"+filepath.Base(place)+"/"))
		}
	}
	slices.SortFunc(f.marks, bytes.Compare)
	f.marks = slices.CompactFunc(f.marks, bytes.Equal)
	return f
}

// Before returns a function that searches each frame of memory, and then passes it to take.
func (f *Finder) Before(take func(Frame) error) func(Frame) error {
	return func(x Frame) error {
		if x.kind == pagesFrame {
			f.search(x.payload)
		}
		return take(x)
	}
}

func (f *Finder) search(memory []byte) {
	for _, mark := range f.marks {
		for _, rest, found := bytes.Cut(memory, mark); found && len(f.names) < maxNames; _, rest, found = bytes.Cut(rest, mark) {
			name := bytes.TrimPrefix(rest[:min(len(rest), maxNameLen)], []byte("/")) // TMPDIR may end with a slash
			if end := slices.IndexFunc(name, endsName); end >= 0 {
				name = name[:end]
			}
			if len(bytes.Trim(name, ".")) > 0 {
				f.names[string(name)] = true
			}
		}
	}
}

// endsName reports whether c is no part of a generated name.
func endsName(c byte) bool {
	return (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && !strings.ContainsRune("._-+@", rune(c))
}

// AddTo follows AddCopies and AddFolder, and passes the job's temporary files to take. If the job is not held, and
// may have changed one since its checkpoint, the error is ErrBusy.
func (f *Finder) AddTo(j *Job, take func(Frame) error) (err error) {
	if j.hasLesser() {
		return nil
	}
	left, before := newRoom(), len(j.Copies)
	for _, s := range f.find(j) {
		if j.Folder.Has(s.Path) || j.Folder != nil && s.Has(j.Folder.Path) || j.ScratchOf(s.Path) != nil || IsDir(string(s.Path)) {
			continue
		}
		if s.Doubtful {
			left.bytes = min(left.bytes, maxDoubtful)
		}
		files, rest, unlisted := j.list(&s.Folder, left)
		if unlisted == nil && (!s.isPlain() || s.Doubtful && j.mayBeLock(s.Path, rest.bytes == left.bytes)) {
			unlisted = errors.ErrUnsupported
		}
		if unlisted == nil {
			left, j.Scratch = rest, append(j.Scratch, s)
			for i := 0; i < len(files) && err == nil; i++ {
				err = j.addCopy(files[i], func(uint64) bool { return true }, take)
			}
		}
		switch {
		case !j.Held && !errors.Is(unlisted, errNoRoom) && s.changedSince(time.UnixMilli(j.SavedUnixMS).Add(-tick)):
			return ErrBusy
		case err != nil:
			return err
		case unlisted != nil && s.Doubtful:
			j.Unsaved = append(j.Unsaved, s.Path)
		case unlisted != nil:
			j.Omitted = append(j.Omitted, s.Path)
		}
	}
	if j.Held && len(j.Copies) > before {
		j.awaitTick()
	}
	return nil
}

// mayBeLock reports whether a temporary name may be the lock of another program. If a restart made that again, no
// process would remove it.
func (j *Job) mayBeLock(path Text, empty bool) bool {
	name := strings.ToLower(filepath.Base(string(path)))
	for word := range strings.FieldsFuncSeq(name, func(r rune) bool { return !unicode.IsLetter(r) }) {
		if slices.Contains([]string{"lock", "lockfile", "lockdir", "lck", "pid"}, word) {
			return true
		}
	}
	numbers := strings.FieldsFunc(name, func(r rune) bool { return !unicode.IsDigit(r) })
	return empty && !slices.ContainsFunc(j.Processes, func(p Process) bool { return slices.Contains(numbers, strconv.Itoa(int(p.PID))) })
}

// WhyOmitted explains Job.Omitted to a user.
const WhyOmitted = "it is too large, or has hard links, unreadable files, extended attributes or several owners"

// isPlain reports whether a restart can make s again; see WhyOmitted.
func (s *Scratch) isPlain() bool {
	const mayRead = 4
	var top *syscall.Stat_t
	seen := map[uint64]bool{}
	return Walk(string(s.Path), func(e Entry, info fs.FileInfo) error {
		st, path := info.Sys().(*syscall.Stat_t), filepath.Join(string(s.Path), string(e.Name))
		if top = cmp.Or(top, st); seen[st.Ino] || st.Uid != top.Uid || st.Gid != top.Gid || e.Mode&fs.ModeDevice != 0 ||
			e.Mode.IsRegular() && (syscall.Access(path, mayRead) != nil || kern.HasUserAttributes(path)) {
			return errors.ErrUnsupported
		}
		seen[st.Ino] = true
		return nil
	}) == nil
}

// find returns the Scratch of j, without entries. The doubtful ones come last.
func (f *Finder) find(j *Job) (all []Scratch) {
	var doubtful []Scratch
	for _, x := range j.Files {
		f.search([]byte(x.Path))
	}
	for _, o := range j.Objects {
		f.search([]byte(o.Path))
	}
	began := beginningOf(j)
	for _, place := range f.places {
		for _, name := range slices.Sorted(maps.Keys(f.names)) {
			path := filepath.Join(place, name)
			st, err := os.Lstat(path)
			if err != nil || !st.IsDir() && !st.Mode().IsRegular() {
				continue
			}
			facts, err := kern.Cached(path)
			if err != nil || int(facts.UID) != os.Geteuid() {
				continue
			}
			s := Scratch{Folder: Folder{Path: Text(path)}, Private: j.isPrivate(name, facts.Mode)}
			s.Doubtful = !s.Private && !j.reads(&s.Folder)
			switch {
			case !slices.Contains(f.known, s.Path) && j.isOlder(path, cmp.Or(facts.Born, facts.Mtime), began):
			case !s.Doubtful:
				all = append(all, s)
			case j.HasCopy(s.Path), !j.Held && st.Mode().IsRegular() && j.Uses(s.Path, facts.Inode): // see AddCopies and AddSpares
			default:
				doubtful = append(doubtful, s)
			}
		}
	}
	return append(all, doubtful...)
}

// beginningOf returns when the first process of j has started, rounded down to a tick.
func beginningOf(j *Job) time.Time {
	return time.Now().Add(time.Duration(j.Processes[0].Origin.Start)*tick - time.Duration(kern.Now(kern.ClockBoottime)))
}

// isOlder reports whether a file that was born at that time may be older than j. Near the beginning, the clocks
// cannot tell. But then the job's parent must have passed the path on.
func (j *Job) isOlder(path string, born int64, began time.Time) bool {
	age := time.Unix(0, born).Sub(began)
	return age < -tick || age < 2*tick && slices.ContainsFunc(j.Processes, func(p Process) bool { return p.Parent == None && p.mayHaveGot(path) })
}

// isPrivate reports whether a temporary file or directory was made for one program, as by mkdtemp. That needs a mode
// that the umask does not explain. A name such as pytest-of-USER is for all programs of that user.
func (j *Job) isPrivate(name string, mode uint32) bool {
	const others = 0o077
	me, err := user.Current()
	return mode&others == 0 && j.Processes[0].Umask&others != others &&
		(err != nil || !strings.Contains(name, me.Username) && (me.Uid == "0" || !strings.Contains(name, me.Uid)))
}

// reads reports whether j has an input in f open or mapped.
func (j *Job) reads(f *Folder) bool {
	return slices.ContainsFunc(j.Files, func(x File) bool { return x.Kind == Regular && !x.Writes() && f.Has(x.Path) }) ||
		slices.ContainsFunc(j.Objects, func(o Object) bool { return o.Use == Library && f.Has(o.Path) })
}

// mayHaveGot reports whether p may have a path from its parent. A shell passes its working directory in PWD.
func (p *Process) mayHaveGot(path string) bool {
	st, err := procfs.Default.Stat(p.Origin.PID)
	args, err2 := procfs.Default.Read(p.Origin.PID, "cmdline")
	env, err3 := procfs.Default.Read(p.Origin.PID, "environ")
	return cmp.Or(err, err2, err3) != nil || st.Flags&procfs.FlagForkNoExec != 0 ||
		bytes.Contains(slices.Concat(args, env), []byte(filepath.Base(path)))
}

// ScratchOf returns the Scratch in which path lies, or nil.
func (j *Job) ScratchOf(path Text) *Scratch {
	if i := slices.IndexFunc(j.Scratch, func(s Scratch) bool { return s.Has(path) }); i >= 0 {
		return &j.Scratch[i]
	}
	return nil
}

func (j *Job) checkScratch() (err error) {
	entries := 0
	for _, s := range j.Scratch {
		if entries, err = entries+len(s.Entries), cmp.Or(err, s.check()); entries > maxEntries {
			return errors.New("it has too many temporary files")
		}
	}
	return err
}
