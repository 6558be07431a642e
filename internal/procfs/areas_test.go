package procfs

import (
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"mosix/internal/image"
	"mosix/internal/mem"
	"mosix/internal/pack"
)

func r(start, end mem.Addr) mem.Range { return mem.Range{Start: start, End: end} }

// areasOf is like FS.Areas for a text. A malformed text has no areas.
func areasOf(b []byte, exclude mem.Range) ([]image.Area, mem.Addr) {
	lines, err := ParseSmaps(b)
	if err != nil {
		return nil, 0
	}
	l := layoutOf(lines, exclude)
	return l.Areas, l.VVar
}

// TestAreas reads lines as kernels write them, each by itself.
func TestAreas(t *testing.T) {
	for _, c := range []struct {
		name, line string
		want       []image.Area
		vvar       mem.Addr
	}{
		{"text of a file", "55d0a2b3c000-55d0a2b3d000 r-xp 00001000 fd:01 1234 /usr/bin/cat",
			[]image.Area{{Range: r(0x55d0a2b3c000, 0x55d0a2b3d000), Prot: 5, File: true, Name: "/usr/bin/cat"}}, 0},
		{"padded, as the kernel does", "00400000-00401000 r--p 00000000 08:02 1                          /bin/a",
			[]image.Area{{Range: r(0x400000, 0x401000), Prot: 1, File: true, Name: "/bin/a"}}, 0},
		{"no name", "7f0000000000-7f0000002000 rw-p 00000000 00:00 0 ",
			[]image.Area{{Range: r(0x7f0000000000, 0x7f0000002000), Prot: 3}}, 0},
		{"no name, no blank", "7f0000000000-7f0000002000 rw-p 00000000 00:00 0",
			[]image.Area{{Range: r(0x7f0000000000, 0x7f0000002000), Prot: 3}}, 0},
		{"no access", "7f0000000000-7f0000002000 ---p 00000000 00:00 0 ",
			[]image.Area{{Range: r(0x7f0000000000, 0x7f0000002000)}}, 0},
		{"everything", "7f0000000000-7f0000002000 rwxp 00000000 00:00 0 ",
			[]image.Area{{Range: r(0x7f0000000000, 0x7f0000002000), Prot: 7}}, 0},
		{"heap", "01a5e000-01a7f000 rw-p 00000000 00:00 0                                  [heap]",
			[]image.Area{{Range: r(0x1a5e000, 0x1a7f000), Prot: 3, Name: "[heap]"}}, 0},
		{"stack", "7ffc1a2b3000-7ffc1a2d4000 rw-p 00000000 00:00 0                          [stack]",
			[]image.Area{{Range: r(0x7ffc1a2b3000, 0x7ffc1a2d4000), Prot: 3, GrowsDown: true, Name: "[stack]"}}, 0},
		{"named by the program", "7f0000000000-7f0000002000 rw-p 00000000 00:00 0                          [anon:[stack] of mine]",
			[]image.Area{{Range: r(0x7f0000000000, 0x7f0000002000), Prot: 3, Name: "[anon:[stack] of mine]"}}, 0},
		{"named as the kernel's", "7f0000000000-7f0000002000 rw-p 00000000 00:00 0                          [anon:vdso]",
			[]image.Area{{Range: r(0x7f0000000000, 0x7f0000002000), Prot: 3, Name: "[anon:vdso]"}}, 0},
		{"shared anonymous", "7f0000000000-7f0000002000 rw-s 00000000 00:01 2054                       /dev/zero (deleted)",
			[]image.Area{{Range: r(0x7f0000000000, 0x7f0000002000), Prot: 3, Shared: true, File: true, Name: "/dev/zero (deleted)"}}, 0},
		{"blanks in the name", "7f0000000000-7f0000002000 r--p 00000000 fd:01 77   /home/a b/c  d (deleted)",
			[]image.Area{{Range: r(0x7f0000000000, 0x7f0000002000), Prot: 1, File: true, Name: "/home/a b/c  d (deleted)"}}, 0},
		{"blank at the end of the name", "7f0000000000-7f0000002000 r--p 00000000 fd:01 77   /tmp/a ",
			[]image.Area{{Range: r(0x7f0000000000, 0x7f0000002000), Prot: 1, File: true, Name: "/tmp/a "}}, 0},
		{"newline in the name", `7f0000000000-7f0000002000 r--p 00000000 fd:01 77   /tmp/a\012[stack]`,
			[]image.Area{{Range: r(0x7f0000000000, 0x7f0000002000), Prot: 1, File: true, Name: `/tmp/a\012[stack]`}}, 0},
		{"file called as the stack", "7f0000000000-7f0000002000 rw-p 00000000 fd:01 77   /tmp/[stack]",
			[]image.Area{{Range: r(0x7f0000000000, 0x7f0000002000), Prot: 3, File: true, Name: "/tmp/[stack]"}}, 0},
		{"memfd", "7f0000000000-7f0000002000 rw-s 00000000 00:01 5   /memfd:[vdso] (deleted)",
			[]image.Area{{Range: r(0x7f0000000000, 0x7f0000002000), Prot: 3, Shared: true, File: true, Name: "/memfd:[vdso] (deleted)"}}, 0},
		{"inode of a file, which begins with a zero", "7f0000000000-7f0000002000 rw-p 00000000 00:2d 0123   /tmp/a",
			[]image.Area{{Range: r(0x7f0000000000, 0x7f0000002000), Prot: 3, File: true, Name: "/tmp/a"}}, 0},
		{"a device without a path", "7f0000000000-7f0000002000 rw-s 00000000 00:0e 12   anon_inode:[vfio-device]",
			[]image.Area{{Range: r(0x7f0000000000, 0x7f0000002000), Prot: 3, Shared: true, File: true, Name: "[vfio-device]"}}, 0},
		{"the first System V segment", "7f0000000000-7f0000002000 rw-s 00000000 00:01 0   /SYSV00000000 (deleted)",
			[]image.Area{{Range: r(0x7f0000000000, 0x7f0000002000), Prot: 3, Shared: true, File: true, Name: "/SYSV00000000 (deleted)"}}, 0},
		{"vvar", "7ffc1a3f0000-7ffc1a3f4000 r--p 00000000 00:00 0                          [vvar]", nil, 0x7ffc1a3f0000},
		{"vvar_vclock", "7ffc1a3f4000-7ffc1a3f6000 r--p 00000000 00:00 0                          [vvar_vclock]", nil, 0x7ffc1a3f4000},
		{"vdso", "7ffc1a3f6000-7ffc1a3f8000 r-xp 00000000 00:00 0                          [vdso]", nil, 0x7ffc1a3f6000},
		{"vsyscall", "ffffffffff600000-ffffffffff601000 --xp 00000000 00:00 0                  [vsyscall]", nil, 0},
		{"empty", "", nil, 0},
		{"no addresses", "rw-p 00000000 00:00 0", nil, 0},
		{"no end", "7f0000000000- rw-p 00000000 00:00 0", nil, 0},
		{"not hexadecimal", "7f000000000g-7f0000002000 rw-p 00000000 00:00 0", nil, 0},
		{"cut off", "7f0000000000-7f0000002000 rw", nil, 0},
		{"more than 64 bits", "17f00000000000000-17f00000000002000 rw-p 00000000 00:00 0", nil, 0},
	} {
		for _, end := range []string{"", "\n"} {
			as, vvar := areasOf([]byte(c.line+end), mem.Range{})
			for i := range as { // of TestObjects
				if as[i].File != (as[i].Object != image.Object{}) {
					t.Errorf("%s: %+v", c.name, as[i])
				}
				as[i].Object, as[i].Offset = image.Object{}, 0
			}
			if !reflect.DeepEqual(as, c.want) || vvar != c.vvar {
				t.Errorf("%s: %q\ngot  %+v, vvar %#x\nwant %+v, vvar %#x", c.name, c.line, as, uint64(vvar), c.want, uint64(c.vvar))
			}
		}
	}
}

// TestAreasWhole parses a whole file: vvar is where the first of the kernel's areas begins, and
// the area of mosix is left out.
func TestAreasWhole(t *testing.T) {
	const maps = `00400000-00452000 r-xp 00000000 08:02 173521      /usr/bin/dbus-daemon
00651000-00652000 r--p 00051000 08:02 173521      /usr/bin/dbus-daemon
00e03000-00e24000 rw-p 00000000 00:00 0           [heap]
100000000000-100000002000 r-xs 00000000 00:01 9   /memfd:mosix-shadow (deleted)
100000002000-100000500000 rw-s 00002000 00:01 9   /memfd:mosix-shadow (deleted)
7ffd2a1c0000-7ffd2a1e1000 rw-p 00000000 00:00 0   [stack]
7ffd2a1f2000-7ffd2a1f6000 r--p 00000000 00:00 0   [vvar]
7ffd2a1f6000-7ffd2a1f8000 r--p 00000000 00:00 0   [vvar_vclock]
7ffd2a1f8000-7ffd2a1fa000 r-xp 00000000 00:00 0   [vdso]
ffffffffff600000-ffffffffff601000 --xp 00000000 00:00 0   [vsyscall]
`
	as, vvar := areasOf([]byte(maps), r(0x100000000000, 0x100000500000))
	var names []string
	for _, a := range as {
		names = append(names, a.Name)
	}
	want := []string{"/usr/bin/dbus-daemon", "/usr/bin/dbus-daemon", "[heap]", "[stack]"}
	if !reflect.DeepEqual(names, want) || vvar != 0x7ffd2a1f2000 {
		t.Errorf("got %q, vvar %#x", names, uint64(vvar))
	}
	if err := image.CheckAreas(as); err != nil {
		t.Error(err)
	}
}

// TestObjects: an area has the inode and offset from maps, and the advice from smaps.
func TestObjects(t *testing.T) {
	as, _ := areasOf([]byte(`7f0000000000-7f0000002000 r--s 00003000 fd:01 1234 /tmp/a
Size:                  8 kB
VmFlags: rd mr me ms sd
7f0000002000-7f0000004000 rw-p 00000000 00:00 0
VmFlags: rd wr mr mw me gd nr dc wf dd hg rr lo
100000000000-100000002000 rw-p 00000000 00:01 9   /memfd:mosix-shadow (deleted)
VmFlags: rd dc
7f0000008000-7f0000009000 rw-s 00001000 00:01 99 /memfd:mosix-of:fd00000001:1234 (deleted)
`), r(0x100000000000, 0x100000002000))
	image.AtHome(as)
	want := []image.Area{
		{Range: r(0x7f0000000000, 0x7f0000002000), Prot: 1, Shared: true, File: true, Name: "/tmp/a", Object: image.Object{Dev: 0xfd00000001, Inode: 1234}, Offset: 0x3000, Advice: image.AdviceKnown},
		{Range: r(0x7f0000002000, 0x7f0000004000), Prot: 3, GrowsDown: true,
			Advice: image.AdviceKnown | image.MayWrite | image.NoReserve | image.DontFork | image.WipeOnFork | image.DontDump | image.HugePage | image.Random | image.Locked},
		{Range: r(0x7f0000008000, 0x7f0000009000), Prot: 3, Shared: true, File: true, Object: image.Object{Dev: 0xfd00000001, Inode: 1234}, Offset: 0x1000},
	}
	if !reflect.DeepEqual(as, want) {
		t.Errorf("got  %+v\nwant %+v", as, want)
	}
	if !as[0].Fixed() || as[1].Fixed() || as[2].Fixed() {
		t.Error("what can be read only, and is shared, is the object's")
	}
	if o, ok := image.StandsFor("/memfd:" + image.StandInName(image.Object{Dev: 0xfd00000001, Inode: 77}) + " (deleted)"); !ok || o != (image.Object{Dev: 0xfd00000001, Inode: 77}) {
		t.Errorf("a stand-in's name reads as %v, %v", o, ok)
	}
	for _, name := range []string{"/memfd:mosix-of:0:0 (deleted)", "/memfd:mosix-of: (deleted)", "/memfd:mosix-of:1 (deleted)", "/tmp/mosix-of:1:1", ""} {
		if o, ok := image.StandsFor(name); ok {
			t.Errorf("%q stands for %v", name, o)
		}
	}
}

// TestAreasOfThisProgram parses every line that the running kernel writes for this test.
func TestAreasOfThisProgram(t *testing.T) {
	b, err := os.ReadFile("/proc/self/maps")
	if err != nil {
		t.Fatal(err)
	}
	as, vvar := areasOf(b, mem.Range{})
	if err := image.CheckAreas(as); err != nil {
		t.Error(err)
	}
	kernels := strings.Count(string(b), "[vvar") + strings.Count(string(b), "[vdso]") + strings.Count(string(b), "[vsyscall]")
	if n := strings.Count(string(b), "\n"); len(as)+kernels != n {
		t.Errorf("%d lines, of which %d are the kernel's, give %d areas", n, kernels, len(as))
	}
	if want := strings.Contains(string(b), "[vdso]"); (vvar != 0) != want {
		t.Errorf("vvar is at %#x, [vdso] is there: %v", uint64(vvar), want)
	}
	a := image.Find(as, mem.Addr(reflect.ValueOf(TestAreas).Pointer()))
	if a == nil || a.Prot != 5 || !a.File || a.Shared || a.Writable() {
		t.Errorf("the code of this test is in %+v", a)
	}
}

// FuzzAreas: for any input nothing panics, each line gives at most one area, and the areas can
// be encoded and decoded.
func FuzzAreas(f *testing.F) {
	if b, err := os.ReadFile("/proc/self/maps"); err == nil {
		f.Add(b)
	}
	f.Add([]byte("1000-2000 rw-p\n2000-1000 rw-p 0 0 0 [v\n-\n0-0 ----"))
	f.Fuzz(func(t *testing.T, b []byte) {
		as, _ := areasOf(b, mem.Range{})
		if n := strings.Count(string(b), "\n") + 1; len(as) > n {
			t.Errorf("%d lines gave %d areas", n, len(as))
		}
		w := &pack.Writer{}
		image.EncodeAreas(w, as)
		if got := image.DecodeAreas(pack.NewReader(w.B)); len(got) != len(as) || len(as) > 0 && !reflect.DeepEqual(got, as) {
			t.Errorf("%+v travels as %+v", as, got)
		}
	})
}

func TestStandInGuards(t *testing.T) {
	const maps = `10000-12000 ---p 00000000 00:01 77                                 /memfd:mosix-guard:3 (deleted)
12000-20000 rw-p 00000000 00:00 0
20000-21000 rw-p 00000000 00:00 0
21000-22000 ---p 00000000 00:01 77                                 /memfd:mosix-guard:3 (deleted)
22000-30000 rw-p 00000000 00:00 0
30000-31000 ---p 00000000 00:01 77                                 /memfd:mosix-guard:3 (deleted)
31000-32000 r--p 00000000 00:00 0
40000-41000 ---p 00000000 00:01 78                                 /memfd:mosix-guard:1 (deleted)
50000-51000 rw-p 00000000 00:01 79                                 /memfd:mosix-guard:x (deleted)
`
	as, _ := areasOf([]byte(maps), mem.Range{})
	var got []image.Area
	for _, a := range as {
		got = append(got, image.Area{Range: a.Range, Prot: a.Prot, File: a.File})
	}
	want := []image.Area{
		{Range: mem.Range{Start: 0x10000, End: 0x20000}, Prot: 3},
		{Range: mem.Range{Start: 0x20000, End: 0x31000}, Prot: 3}, // not joined to the area before it: no guard page lies between them
		{Range: mem.Range{Start: 0x31000, End: 0x32000}, Prot: 1},
		{Range: mem.Range{Start: 0x40000, End: 0x41000}, Prot: 1},
		{Range: mem.Range{Start: 0x50000, End: 0x51000}, Prot: 3, File: true}, // a file of the program's
	}
	if !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
	ranges := []mem.Range{{Start: 0x10000, End: 0x12000}, {Start: 0x21000, End: 0x22000}, {Start: 0x30000, End: 0x31000}, {Start: 0x40000, End: 0x41000}}
	lines, err := ParseSmaps([]byte(maps))
	if got := layoutOf(lines, mem.Range{}).Guards; err != nil || !slices.Equal(got, ranges) {
		t.Errorf("guards %v, want %v", got, ranges)
	}
}
