package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"pgregory.net/rapid"

	"mosix/internal/feature"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/region"
	"mosix/internal/stub"
	"mosix/internal/wire"
	"mosix/migrator/pages"
	"mosix/migrator/patch"
)

type fataler interface{ Fatal(...any) }

func must[T any](v T, err error) func(fataler) T {
	return func(t fataler) T {
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

func check(t fataler, err error) { must(0, err)(t) }

func newRegion(t fataler) *region.Region {
	f := must(kern.Memfd("mosix-test", region.FileSize(1)))(t)
	return must(region.Init(f, stub.Base, 1, &stub.Code{}))(t)
}

// testPages is the number of pages in the model's shadow. As many more have no area there.
const testPages = 6

// model lets this process play the shadow. Each page has one value in all its bytes.
type model struct {
	memory []byte
	at     mem.Addr
}

func newModel(t *testing.T) *model {
	const size = 4 << 20
	b := must(kern.MapAnonymous(size))(t)
	t.Cleanup(func() { check(t, kern.Unmap(b)) })
	mark := []byte("the shadow of this test")
	copy(b, mark)
	self := must(kern.OpenMem(os.Getpid()))(t)
	defer self.Close()
	as, _, err := procfs.Default.Areas(os.Getpid(), "maps", mem.Range{})
	check(t, err)
	for _, a := range as {
		for at, got := a.Start, make([]byte, len(mark)); !a.File && a.Writable() && at+size <= a.End && a.Len() < 1<<30; at += mem.PageSize {
			if _, _ = self.ReadAt(got, int64(at)); bytes.Equal(got, mark) {
				return &model{b, at}
			}
		}
	}
	t.Fatal("the mapping is not in /proc/self/maps")
	return nil
}

func (m *model) page(n int) mem.Range {
	at := m.at + mem.Addr(n*mem.PageSize)
	if n >= testPages {
		at = stub.Base*3 + mem.Addr(n*mem.PageSize)
	}
	return mem.Range{Start: at, End: at + mem.PageSize}
}

func (m *model) write(n int, v byte) { copy(m.memory[n*mem.PageSize:], filled(v)) }

func filled(v byte) []byte { return bytes.Repeat([]byte{v}, mem.PageSize) }

func frameOf(r mem.Range, v byte) []byte {
	le := binary.LittleEndian
	return append(le.AppendUint64(le.AppendUint64(le.AppendUint32(nil, 1), uint64(r.Start)), uint64(r.End)), filled(v)...)
}

// read returns the pages as a takeover would restore them.
func (m *model) read(t fataler, s *Store) (all [2 * testPages]byte) {
	for n := range testPages {
		if len(mem.Within(s.Zaps(), m.page(n))) == 0 {
			all[n] = m.memory[n*mem.PageSize]
		}
	}
	check(t, s.Overlay(func(r mem.Range, data []byte) bool {
		for n := range all {
			if p := m.page(n); r.Contains(p.Start) {
				all[n] = data[p.Start-r.Start]
			}
		}
		return false
	}))
	return all
}

// Whatever arrives, whatever overwrites the shadow, and whenever an agent dies, the store has the last
// committed copy.
func TestOneCompleteCopy(t *testing.T) {
	steps := []string{"page", "page", "page", "zap", "commit", "commit and die", "die", "call", "homecoming",
		"patch", "patch", "patch", "patch", "zap in a patch", "fold", "die in a fold"}
	t.Run("in memory", func(t *testing.T) { oneCompleteCopy(t, t.TempDir(), steps) })
	t.Run("on disk", func(t *testing.T) { oneCompleteCopy(t, diskDir(t), append(steps, "spill", "spill")) })
}

// diskDir returns a name for the directory of a store, on a disk that takes copies.
func diskDir(t *testing.T) string {
	dir := must(os.MkdirTemp("/var/tmp", "mosix-store-"))(t) // /tmp is often in memory
	t.Cleanup(func() { check(t, os.RemoveAll(dir)) })
	d := disk{dir: filepath.Join(dir, "copy"), files: map[int64]*os.File{}}
	_, err := d.WriteAt([]byte{1}, 0)
	feature.Unless(t, errors.Join(err, d.close(true)))
	return d.dir
}

func oneCompleteCopy(t *testing.T, dir string, steps []string) {
	m := newModel(t)
	rapid.Check(t, func(t *rapid.T) {
		g := newRegion(t)
		defer g.Close()
		s := must(Open(os.Getpid(), g, dir))(t)
		defer func() { s.Close() }()
		restart := func() {
			s.Close()
			s = must(Open(os.Getpid(), g, dir))(t)
		}
		var want [2 * testPages]byte
		for n := range testPages {
			want[n] = 1
			m.write(n, 1)
		}
		check(t, s.Begin(Copy{Number: 1}))
		next, number := want, uint64(1)
		var twins patch.Twins
		for i := range rapid.IntRange(0, 30).Draw(t, "steps") {
			n, v := rapid.IntRange(0, len(want)-1).Draw(t, "page"), byte(i+2)
			switch step := rapid.SampledFrom(steps).Draw(t, "step"); step {
			case "page":
				next[n] = v
				check(t, s.Pages(frameOf(m.page(n), v)))
			case "zap":
				next[n] = 0
				check(t, s.Zap([]mem.Range{m.page(n)}))
			case "commit", "commit and die":
				want, number = next, number+1
				if check(t, s.Commit(Copy{Number: number})); step == "commit" {
					check(t, s.Apply())
				} else {
					restart()
				}
			case "patch", "zap in a patch":
				check(t, s.Discard())
				if !s.LogEndsWith(number) {
					twins = patch.Twins{}
					check(t, s.BeginLog())
				}
				var b []byte
				if step == "patch" {
					want[n] = v
					b = twins.AppendPage(nil, m.page(n).Start, &patch.Page{v})
				} else {
					want[n] = 0
					b = twins.AppendZap(nil, m.page(n))
				}
				next, number = want, number+1
				check(t, s.Log(Copy{Number: number}, b))
			case "fold":
				check(t, s.Fold())
			case "die in a fold":
				log := must(s.readLog())(t)
				if log != nil {
					check(t, s.applyLog(log))
				}
				fallthrough
			case "die":
				next = want
				restart()
			case "call":
				check(t, s.Save([]mem.Range{m.page(n % testPages)}, rapid.Bool().Draw(t, "pin")))
				m.write(n%testPages, 0xff)
			case "spill":
				must(s.ToDisk())(t)
				page := []mem.Range{m.page(n)}
				if check(t, s.Spill(page)); n < testPages {
					if len(s.Spare(page)) == 0 {
						t.Fatalf("the shadow must still hold page %d", n)
					}
					m.write(n, 0xfe)
				}
			case "homecoming":
				var shelf pages.Shelf
				check(t, s.Fold())
				check(t, s.Discard())
				for n := range want {
					if want[n] = v; n >= testPages || len(mem.Within(s.now.Pinned, m.page(n))) > 0 {
						shelf.Hold(m.page(n), filled(v))
						continue
					}
					check(t, s.Save([]mem.Range{m.page(n)}, false))
					m.write(n, v)
				}
				next, number = want, 0
				check(t, s.Replace(Copy{}, &shelf))
			}
			if s.now.LogAt != 0 { // a later step folds the log
				continue
			}
			if p, c := s.Current(); m.read(t, s) != want || c.Number != number || p != Keeping {
				t.Fatalf("copy %d has the pages %v; want copy %d with %v", c.Number, m.read(t, s), number, want)
			}
		}
		check(t, s.End())
		if restart(); s.now.Phase != None || len(s.now.Overlay) > 0 {
			t.Fatalf("after End the next agent finds %+v", s.now)
		}
		if left, _ := os.ReadDir(dir); len(left) > 0 {
			t.Fatalf("after End the disk has %v", left)
		}
	})
}

// The next agent finds all of a log, although other records have shortened the journal. A log has a limit.
func TestLongLog(t *testing.T) {
	const unmapped = stub.Base + 1<<40 // also under the race detector
	g, dir := newRegion(t), t.TempDir()
	defer g.Close()
	s := must(Open(os.Getpid(), g, dir))(t)
	check(t, errors.Join(s.Begin(Copy{Number: 1}), s.BeginLog()))
	last := Copy{Number: 1}
	for n := uint64(1); s.LogEndsWith(last.Number) && n < 2*mostLogged/mem.PageSize; n++ {
		last = Copy{Number: n, Image: binary.AppendUvarint(nil, n)}
		check(t, s.Log(last, patch.Twins{}.AppendPage(nil, unmapped+mem.Addr(n*mem.PageSize), &patch.Page{})))
	}
	check(t, s.Take())
	s.Close()
	s = must(Open(os.Getpid(), g, dir))(t)
	defer s.Close()
	_, c := s.Current()
	size, _ := s.Bytes()
	if size != last.Number*mem.PageSize || size > mostLogged || size < mostLogged/2 || !bytes.Equal(c.Image, last.Image) {
		t.Errorf("the copy %+v has %d bytes; the last one was %+v", c, size, last)
	}
}

// The stage keeps a bounded amount of memory until Cool, which leaves an arriving copy alone.
func TestStageCools(t *testing.T) {
	g := newRegion(t)
	defer g.Close()
	s := must(Open(os.Getpid(), g, t.TempDir()))(t)
	defer s.Close()
	used := func() int64 { return must(g.File.Stat())(t).Sys().(*syscall.Stat_t).Blocks * 512 }
	before, part := used(), make([]byte, 1<<20)
	for s.Staged() < warmStage+8<<20 {
		check(t, s.put(partPages, part))
	}
	for _, step := range []struct {
		do   func() error
		want int64
	}{{s.Cool, s.Staged()}, {s.Discard, warmStage}, {s.Cool, coldStage}} {
		check(t, step.do())
		if got := used() - before; got < step.want || got > step.want+2<<20 {
			t.Errorf("the stage has %d bytes, want %d", got, step.want)
		}
	}
}

// The next agent gives up a copy that it cannot complete, or that lists pages which the store lacks.
func TestOpenGivesUp(t *testing.T) {
	for name, damage := range map[string]func(*state){
		"a stage that the disk has lost": func(x *state) { x.Staged, x.DiskStage = 1, true },
		"a forged overlay":               func(x *state) { x.Overlay = []mem.Range{{End: 1 << 40}} },
	} {
		g, dir := newRegion(t), t.TempDir()
		s := must(Open(os.Getpid(), g, dir))(t)
		check(t, errors.Join(s.Begin(Copy{Number: 1}), s.change(damage)))
		s.Close()
		s = must(Open(os.Getpid(), g, dir))(t)
		if phase, _ := s.Current(); phase != Ended {
			t.Errorf("%s: the phase is %d", name, phase)
		}
		check(t, s.Remove())
		g.Close()
	}
}

func TestDiskSpansItsFiles(t *testing.T) {
	d := disk{dir: diskDir(t), files: map[int64]*os.File{}}
	defer d.close(true)
	want := append(filled(1), filled(2)...)
	got := make([]byte, len(want))
	must(d.WriteAt(want, 3*window-mem.PageSize))(t)
	if must(d.ReadAt(got, 3*window-mem.PageSize))(t); !bytes.Equal(got, want) || len(d.files) != 2 {
		t.Errorf("%d files have other bytes", len(d.files))
	}
}

// Other pages of the shadow do not make up for those on the disk.
func TestOnlyOnDisk(t *testing.T) {
	var s Store
	s.now.Disk = []mem.Range{{End: 4 * mem.PageSize}}
	got := s.OnlyOnDisk([]mem.Range{{Start: 3 * mem.PageSize, End: 20 * mem.PageSize}})
	if got != 3*mem.PageSize {
		t.Errorf("%d bytes are only on the disk, want three pages", got)
	}
}

func TestMemoryIsNoDisk(t *testing.T) {
	dir, err := os.MkdirTemp("/dev/shm", "mosix-store-")
	feature.Unless(t, err)
	d := disk{dir: dir, files: map[int64]*os.File{}}
	defer d.close(true)
	if _, err := d.WriteAt([]byte{1}, 0); !errors.Is(err, ErrDisk) {
		t.Errorf("a write to tmpfs: %v", err)
	}
}

func TestJournalEndsAtATornRecord(t *testing.T) {
	g := newRegion(t)
	defer g.Close()
	var got []string
	open := func() *Journal {
		got = nil
		return must(openJournal(g.File, callsOff, func(b []byte) error {
			got = append(got, string(b[:min(len(b), 8)]))
			return nil
		}))(t)
	}
	j := open()
	check(t, j.Append(make([]byte, freeStep)))
	check(t, j.Trim(j.End()))
	check(t, j.Append([]byte("whole")))
	check(t, j.Append(bytes.Repeat([]byte("torn"), mem.PageSize)))
	check(t, kern.Punch(g.File, callsOff+j.End()-mem.PageSize, mem.PageSize))
	check(t, open().Append([]byte("next")))
	if open(); !slices.Equal(got, []string{"whole", "next"}) {
		t.Errorf("the journal has %q", got)
	}
}

// A process can write to its own store.
func FuzzOpen(f *testing.F) {
	r := mem.Range{Start: stub.Base * 3, End: stub.Base*3 + mem.PageSize}
	part := func(kind uint32, b []byte) []byte {
		return append(binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(nil, kind), uint32(len(b))), b...)
	}
	f.Add(wire.Encode(state{Phase: Keeping, memory: memory{Staged: 1, Overlay: []mem.Range{r}}}), part(partZap, wire.Encode(zapPart{[]mem.Range{r}})))
	f.Add(wire.Encode(state{Phase: Keeping, memory: memory{Staged: 1, Pinned: []mem.Range{{End: addresses}}}}), part(partPages, frameOf(r, 1)))
	f.Fuzz(func(t *testing.T, record, stage []byte) {
		g := newRegion(t)
		defer g.Close()
		s := must(Open(os.Getpid(), g, t.TempDir()))(t)
		defer s.Close()
		must(g.File.WriteAt(stage, s.base+stageOff))(t)
		if s.stage.looked = true; s.now.add(record) != nil { // no page goes into this process
			return
		}
		if err := s.Apply(); err == nil && (s.now.Staged != 0 || checkRanges(s.Zaps()) != nil) {
			t.Errorf("the store is left as %+v", s.now.memory)
		}
	})
}
