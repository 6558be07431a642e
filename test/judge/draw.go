package judge

import (
	"fmt"
	"math/bits"
	"slices"
	"strings"

	"pgregory.net/rapid"
)

const (
	mostActors = 4
	slots      = 4  // descriptors of an actor, f0 to f3
	mostSends  = 60 // in one script; the channels take so many without blocking
)

// scripts generates scripts for one of the disks, with some of the themes.
func scripts(disks []*disk, themes ...theme) *rapid.Generator[script] {
	return rapid.Custom(func(t *rapid.T) script {
		d := &drawer{t: t}
		// Hosts cache most on the disks with places, so these are drawn twice as often.
		cached := slices.DeleteFunc(slices.Clone(disks), func(d *disk) bool { return d.places == 0 })
		d.disk = pick(d, slices.Concat(disks, cached)...)
		return d.script(themes)
	})
}

// theme has calls that change something, calls that can see the change, and names that suit them.
type theme struct {
	subjects []func(*drawer)
	names    []string
}

var (
	fileNames = []string{"a", "a", "b", "b", "d/e", "d/e", "l", "c"}
	allNames  = []string{"a", "b", "c", "d", "d", "d/e", "l", "."}

	themes = []theme{
		{[]func(*drawer){(*drawer).write, (*drawer).read, (*drawer).read}, fileNames},
		{[]func(*drawer){(*drawer).write, (*drawer).look, (*drawer).read}, fileNames},
		{[]func(*drawer){(*drawer).rename, (*drawer).look, (*drawer).read}, allNames},
		{[]func(*drawer){(*drawer).times, (*drawer).look, (*drawer).look, (*drawer).look}, allNames},
		{[]func(*drawer){(*drawer).lock, (*drawer).lock, (*drawer).read}, fileNames},
		{[]func(*drawer){(*drawer).lock, (*drawer).lock, (*drawer).rename}, fileNames},
		{[]func(*drawer){(*drawer).mapping}, fileNames},
		{[]func(*drawer){(*drawer).mapping}, []string{"a"}},
		{[]func(*drawer){(*drawer).mapping, (*drawer).write, (*drawer).read}, fileNames},
		{[]func(*drawer){(*drawer).descriptor, (*drawer).write, (*drawer).read}, fileNames},
		{[]func(*drawer){(*drawer).channel}, fileNames},
	}
	// A takeover undoes the calls of these themes.
	privateThemes = []theme{
		privateTheme("wake", "wake", "drain", "wait"), privateTheme("wake", "wake", "drain", "wait", "wait", "trigger"),
		privateTheme("feed", "feed", "feed", "unread"), privateTheme("redirect", "read", "read", "cut"), privateTheme("handler", "handler", "raise"),
		privateTheme("scribble", "scribble", "discard", "remap", "seal", "stack"),
	}
)

// privateTheme returns a theme with these calls of testdata/private.c. A kill is likely to come between them.
func privateTheme(calls ...string) theme {
	return theme{[]func(*drawer){func(d *drawer) {
		d.call("own", pick(d, calls...), pick(d, 0, 0, 1, 2, 3))
		d.call("compute", 10000/d.repeat)
	}}, fileNames}
}

// drawer draws one script. Each script uses only a few themes and names, so that its processes
// meet. The drawer guesses what each actor has open, so that most calls succeed.
type drawer struct {
	t        *rapid.T
	disk     *disk
	names    []string
	subjects []func(*drawer)
	locks    []string
	actors   []*actor
	sends    int

	me     *actor   // whose turn it is
	calls  []string // of this turn
	repeat int      // how often the turn makes them
}

type actor struct {
	number int
	ended  bool
	files  [slots]string // the flags of each open descriptor
	maps   [2]string     // the protection of each mapping
	looks  []step        // earlier turns that can be repeated
}

// below returns each number below n equally often. The integers of rapid prefer small values.
func (d *drawer) below(n int) int {
	v := 0
	for range bits.Len(uint(n)) + 3 {
		if v *= 2; rapid.Bool().Draw(d.t, "bit") {
			v++
		}
	}
	return v % n
}

func (d *drawer) oneIn(n int) bool { return d.below(n) == 0 }

func pick[T any](d *drawer, from ...T) T { return from[d.below(len(from))] }

// some returns between 1 and most picks.
func some[T any](d *drawer, most int, from ...T) (picks []T) {
	for range 1 + d.below(most) {
		picks = append(picks, pick(d, from...))
	}
	return picks
}

func (d *drawer) script(themes []theme) script {
	d.locks = some(d, 2, "flock", "posix", "ofd")
	for _, th := range some(d, pick(d, 1, 1, 2, 4), themes...) {
		d.subjects = append(d.subjects, th.subjects...)
		d.names = append(d.names, some(d, pick(d, 1, 1, 2), th.names...)...)
	}
	if d.disk.small {
		d.subjects = append(d.subjects, (*drawer).write, (*drawer).write, (*drawer).space)
	}
	const changes = "IN_MODIFY|IN_ATTRIB|IN_CLOSE_WRITE|IN_MOVE|IN_CREATE|IN_DELETE"
	first := 2 + d.below(mostActors-1)
	s := script{{head: fmt.Sprintf("start disk=%s processes=%d watch=%s atime=%d read=%d", d.disk.name, first,
		pick(d, "0", "0", changes, changes+"|IN_OPEN|IN_CLOSE", "IN_ALL_EVENTS"), pick(d, 0, 0, 0, 1), pick(d, 0, 1, 1, 1))}}
	for n := range first {
		d.actors = append(d.actors, &actor{number: n})
	}
	for _, a := range d.actors {
		if d.oneIn(2) { // it takes descriptors and mappings along
			s = append(s, d.turn(a))
		}
		if a.number == 1 || !d.oneIn(5) {
			s = append(s, step{head: fmt.Sprintf("move p%d %s", a.number, pick(d, "n2", "n2", "n3"))})
		}
	}
	for range 8 + d.below(32) {
		s = append(s, d.step())
	}
	if d.oneIn(2) {
		if d.disk.small && !d.oneIn(4) {
			s = append(s, step{"turn p0 repeat=1", []string{"unfill"}})
		}
		s = append(s, step{head: d.race()})
	}
	return s
}

func (d *drawer) step() step {
	living := slices.DeleteFunc(slices.Clone(d.actors), func(a *actor) bool { return a.ended })
	a := pick(d, living...)
	switch n := d.below(40); {
	case n < 3:
		return step{head: fmt.Sprintf("move p%d %s%s", a.number, pick(d, "n2", "n2", "n3", "n3", "home"), pick(d, "", " &"))}
	case n < 5 && len(d.actors) < mostActors:
		d.actors = append(d.actors, &actor{number: len(d.actors), files: a.files, maps: a.maps})
		return step{head: fmt.Sprintf("fork p%d p%d", a.number, len(d.actors)-1)}
	case n == 5 && len(living) > 2:
		a.ended = true
		return step{head: fmt.Sprintf("exit p%d", a.number)}
	case n < 16 && len(a.looks) > 0:
		return pick(d, a.looks...)
	}
	return d.turn(a)
}

// turn draws a few calls, and repeats them: a cache answers only what it was asked before.
func (d *drawer) turn(a *actor) step {
	d.me, d.calls, d.repeat = a, nil, pick(d, 1, 1, 1, 2, 4, 8, 12)
	for range pick(d, 1, 1, 2, 3, 5) {
		pick(d, d.subjects...)(d)
		if d.oneIn(40) {
			d.call("compute", pick(d, 1000, 10000, 60000)/d.repeat)
		}
	}
	st := step{fmt.Sprintf("turn p%d repeat=%d", a.number, d.repeat), d.calls}
	// A later turn may make these calls again, mostly with the descriptors and mappings of this one.
	skip := []string{"send"}
	if !d.oneIn(4) && !slices.ContainsFunc(st.calls, func(c string) bool { return word(c, 0) == "close" || word(c, 0) == "munmap" }) {
		skip = append(skip, "open", "mmap")
	}
	if again := slices.DeleteFunc(slices.Clone(st.calls), func(c string) bool { return slices.Contains(skip, word(c, 0)) }); len(again) > 0 {
		a.looks = append(a.looks, step{st.head, again})
	}
	return st
}

func (d *drawer) call(words ...any) {
	d.calls = append(d.calls, strings.TrimSpace(fmt.Sprintln(words...)))
}

func (d *drawer) name() string {
	if d.oneIn(12) {
		return pick(d, "a", "b", "c", "d", "d/e", "d/f", "l", ".", "d/../a", "c/e")
	}
	return pick(d, d.names...)
}

func (d *drawer) size() int   { return pick(d, 0, 1, 10, 10, 100, 100, 1000, 1000, 4096, 5000, 20000) }
func (d *drawer) offset() int { return pick(d, 0, 0, 0, 5, 100, 4090, 8192, 70000) }

// open opens a file with one of the access modes, and returns its slot.
func (d *drawer) open(modes ...string) string {
	slot, flags := d.below(slots), pick(d, modes...)
	if flags == "O_RDONLY" {
		flags += pick(d, "", "", "", "", "|O_CLOEXEC", "|O_NONBLOCK", "|O_NOFOLLOW")
	} else {
		flags += pick(d, "", "", "", "|O_CREAT", "|O_CREAT", "|O_CREAT|O_TRUNC", "|O_APPEND", "|O_CREAT|O_APPEND", "|O_CREAT|O_EXCL", "|O_NONBLOCK")
	}
	d.me.files[slot] = flags
	d.call("open", fmt.Sprint("f", slot), d.name(), flags)
	return fmt.Sprint("f", slot)
}

// file returns a slot that is open with one of the access modes, or with any if none is given.
func (d *drawer) file(modes ...string) string {
	if len(modes) == 0 {
		modes = []string{"O_RDONLY", "O_RDWR", "O_WRONLY"}
	}
	var open []string
	for slot, flags := range d.me.files {
		if mode, _, _ := strings.Cut(flags, "|"); slices.Contains(modes, mode) {
			open = append(open, fmt.Sprint("f", slot))
		}
	}
	if len(open) == 0 || d.oneIn(10) {
		return d.open(modes...)
	}
	return pick(d, open...)
}

func (d *drawer) close(f string) {
	d.me.files[f[1]-'0'] = ""
	d.call("close", f)
}

func (d *drawer) look() {
	switch d.below(10) {
	case 0:
		d.call("access", d.name(), pick(d, "R_OK", "W_OK", "X_OK"))
	case 1:
		d.call(pick(d, "readlink", "list"), d.name())
	case 2, 3:
		d.call(pick(d, "fstat", "fstatx"), d.file())
	default:
		d.call(pick(d, "stat", "statx"), d.name(), pick(d, "0", "0", "AT_SYMLINK_NOFOLLOW"))
	}
}

func (d *drawer) read() {
	if d.oneIn(3) {
		f := d.open("O_RDONLY")
		d.call("read", f, d.size())
		d.close(f)
		return
	}
	switch f := d.file("O_RDONLY", "O_RDONLY", "O_RDONLY", "O_RDWR"); d.below(6) {
	case 0:
		d.call("lseek", f, d.offset(), pick(d, "SEEK_SET", "SEEK_SET", "SEEK_CUR", "SEEK_END"))
	case 1:
		d.call(pick(d, "fstat", "fstatx"), f)
	case 2, 3:
		d.call("pread", f, d.size(), d.offset())
	default:
		d.call(pick(d, "read", "read", "readv"), f, d.size())
	}
}

func (d *drawer) write() {
	switch f := d.file("O_WRONLY", "O_RDWR"); d.below(14) {
	case 0:
		d.call("ftruncate", f, d.size())
	case 1:
		d.call("truncate", d.name(), d.size())
	case 2:
		d.call("fsync", f)
	case 3:
		d.call("write", f, d.size())
		d.close(f)
	case 4, 5, 6:
		d.call("pwrite", f, d.size(), d.offset())
	default:
		d.call(pick(d, "write", "write", "write", "writev"), f, d.size())
	}
}

func (d *drawer) rename() {
	switch d.below(8) {
	case 0:
		d.call(pick(d, "link", "link", "symlink"), d.name(), pick(d, "c", "d/f", d.name()))
	case 1:
		d.call(pick(d, "unlink", "unlink", "rmdir", "mkdir"), d.name())
	case 2, 3:
		d.call("rename", d.name(), pick(d, "c", d.name()), pick(d, "0", "0", "RENAME_NOREPLACE", "RENAME_EXCHANGE"))
	case 4:
		d.call("chmod", d.name(), pick(d, "0755", "0700", "0744", "0555"))
	default:
		d.call("open f3 new O_WRONLY|O_CREAT|O_TRUNC")
		d.call("write f3", d.size())
		d.close("f3")
		d.call("rename new", d.name(), 0)
	}
}

func (d *drawer) times() {
	at := func() any {
		return pick[any](d, "UTIME_OMIT", "UTIME_OMIT", "UTIME_NOW", 1+d.below(1000), 1+d.below(1000))
	}
	if d.oneIn(4) {
		d.call("futimens", d.file(), at(), at())
	} else {
		d.call("utimens", d.name(), at(), at())
	}
}

func (d *drawer) lock() {
	f, kind := d.file("O_RDWR", "O_RDWR", "O_RDONLY"), pick(d, d.locks...)
	switch n := d.below(8); {
	case n == 0:
		d.close(f)
	case kind == "flock":
		d.call("lock", f, kind, pick(d, "F_WRLCK", "F_WRLCK", "F_RDLCK", "F_UNLCK"))
	case n < 3:
		d.call("getlock", f, kind, pick(d, "F_WRLCK", "F_RDLCK"), pick(d, 0, 5), pick(d, 0, 5))
	default:
		d.call("lock", f, kind, pick(d, "F_WRLCK", "F_WRLCK", "F_RDLCK", "F_UNLCK"), pick(d, 0, 0, 5), pick(d, 0, 0, 5))
	}
}

func (d *drawer) mapping() {
	slot := d.below(len(d.me.maps))
	m, prot := fmt.Sprint("m", slot), &d.me.maps[slot]
	if *prot == "" {
		// A writable mapping can keep its process at home, so most of them belong to one actor.
		mode := "O_RDONLY"
		if *prot = "PROT_READ"; d.me.number == 0 || d.oneIn(8) {
			mode, *prot = "O_RDWR", "PROT_READ|PROT_WRITE"
		}
		f := d.file(mode)
		d.call("mmap", m, f, *prot, pick(d, "MAP_SHARED", "MAP_SHARED", "MAP_SHARED", "MAP_PRIVATE"))
	}
	at := pick(d, 0, 0, 0, 0, 4096, 8192)
	if *prot == "PROT_READ" || d.oneIn(4) {
		d.call("load", m, at)
	} else {
		d.call("store", m, at)
	}
	if d.oneIn(10) {
		d.call("msync", m)
	}
	if d.oneIn(12) || *prot != "PROT_READ" && d.oneIn(2) {
		*prot = ""
		d.call("munmap", m)
	}
}

func (d *drawer) channel() {
	if c := pick(d, "pipe", "pipe", "stream", "dgram"); d.oneIn(2) && d.sends+d.repeat <= mostSends {
		d.sends += d.repeat
		d.call("send", c, pick(d, 1, 10, 100, 1000))
	} else {
		d.call("receive", c, d.size())
	}
}

func (d *drawer) descriptor() {
	switch f := d.file(); d.below(5) {
	case 0:
		d.close(f)
	case 1:
		d.call("getfl", f)
	case 2:
		d.call("setfl", f, pick(d, "0", "O_APPEND", "O_NONBLOCK"))
	case 3:
		d.call("lseek", f, 0, "SEEK_CUR")
	default:
		from := int(f[1] - '0')
		to := (from + 1 + d.below(slots-1)) % slots
		d.me.files[to] = d.me.files[from]
		d.call("dup", fmt.Sprint("f", to), f)
	}
}

func (d *drawer) space() {
	d.repeat = min(d.repeat, 2) // to fill a disk takes long
	d.call(pick(d, "fill room=0", "fill room=0", "fill room=8192", "fill room=65536", "unfill", "unfill", "unfill"))
}

// race returns the line of a race. testdata/races.c explains the words.
func (d *drawer) race() string {
	moving := pick(d, 0, 0, 1)
	switch n := d.below(8); {
	case d.disk.small || n == 0:
		late := 0
		if d.disk.small {
			late = pick(d, 0, 1, 2, 5)
		}
		return fmt.Sprintf("race log %s rounds=%d think=%d moving=%d size=%d late=%d", pick(d, "exit", "exit", "close", "fsync"),
			pick(d, 10, 10, 20, 150), pick(d, 0, 100, 500), moving, pick(d, 1000, 3000, 6000), late)
	case n < 4:
		return fmt.Sprintf("race lock %s rounds=%d think=%d moving=%d looks=%d replace=%d", pick(d, "flock", "flock", "posix", "ofd"),
			pick(d, 15, 40), pick(d, 0, 1000, 2000, 2000), moving, pick(d, 0, 8, 12, 12), pick(d, 0, 1, 1))
	case n < 5:
		return fmt.Sprintf("race publish %s rounds=%d think=%d moving=%d looks=%d", pick(d, "fstat", "statx"),
			pick(d, 15, 40), pick(d, 500, 2000), moving, pick(d, 4, 12))
	}
	return fmt.Sprintf("race records %s rounds=%d think=%d moving=%d size=%d pause=%d", pick(d, "pipe", "pipe", "pipe", "stream", "dgram", "append", "position"),
		pick(d, 100, 400, 400), pick(d, 0, 0, 20), moving, pick(d, 100, 700, 1500, 3000, 4096), pick(d, 0, 2000, 10000, 10000))
}
