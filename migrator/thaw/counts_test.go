package thaw

import (
	"encoding/binary"
	"errors"
	"os"
	"syscall"
	"testing"

	"golang.org/x/arch/x86/x86asm"

	"mosix/internal/feature"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/mem"
	"mosix/internal/stub"
	"mosix/migrator/libc"
)

// TestCountsAreCode disassembles a page of counts. All of its code is valid, its jumps stay within
// it, and the code for each site jumps back behind the site's system call.
func TestCountsAreCode(t *testing.T) {
	if n := binary.Size(countEntry{}); n != 1<<countShift {
		t.Fatalf("an entry has %d bytes", n)
	}
	if n := binary.Size(countPage{}); n > countCodeOff {
		t.Fatalf("the head has %d bytes, its code begins at %d", n, countCodeOff)
	}
	const at = mem.Addr(0x7f0000000000)
	const compare = "\x48\x3d\x00\xf0\xff\xff"
	sites := libc.SitesIn([]byte("\xb8\x62\x00\x00\x00\x0f\x05\xb8\x64\x00\x00\x00\x0f\x05\xb8\x3d\x00\x00\x00\x0f\x05" + compare +
		"\x48\x83\xec\x10\xff\x74\x24\x18\xe8....\x5a\x59" + compare))
	if len(sites) != 5 {
		t.Fatalf("the sites are %v", sites)
	}
	for i := range sites {
		sites[i].At, sites[i].Next = sites[i].At+at-1<<30, sites[i].Next+at-1<<30
	}
	const size = countThreadsOff + mem.PageSize
	c := Counts{Children: &Children{}, Threads: map[int]image.Usage{7: {Run: 3e9, User: 2e9, Sys: 1e9}}}
	b, err := countsOf(at, 5, at+1<<20, size, sites, c)
	if err != nil || len(b) != size {
		t.Fatalf("%d bytes: %v", len(b), err)
	}
	code := countsCode()
	if code.clock != 1049 {
		t.Errorf("clock_gettime has moved to %d: raise countVersionHosted", code.clock)
	}
	calls := 0
	for pc := countCodeOff; pc < countCodeOff+len(code.bytes); {
		in, err := x86asm.Decode(b[pc:], 64)
		if err != nil {
			t.Fatalf("offset %#x: %v", pc, err)
		}
		if in.Op == x86asm.SYSCALL {
			calls++
		}
		if rel, ok := in.Args[0].(x86asm.Rel); ok {
			if to := pc + in.Len + int(rel); to < countCodeOff || to >= countCodeOff+len(code.bytes) {
				t.Errorf("offset %#x: %v leads to %#x", pc, in, to)
			}
		}
		pc += in.Len
	}
	if calls != 20 {
		t.Errorf("%d system calls", calls)
	}
	for i, s := range sites {
		led := false
		for pc := countJumpsOff + i*countJumpSize; ; {
			in, err := x86asm.Decode(b[pc:], 64)
			if err != nil {
				t.Fatalf("site %d, offset %#x: %v", i, pc, err)
			}
			pc += in.Len
			rel, _ := in.Args[0].(x86asm.Rel)
			if in.Op == x86asm.CALL {
				led = countCodeOff+int(code.entries[s.Kind]) == pc+int(rel)
			}
			if in.Op == x86asm.JMP {
				to := at + mem.Addr(pc) + mem.Addr(int64(rel))
				if to != s.Next || !led {
					t.Errorf("site %d leads to %v, and to its code: %v", i, to, led)
				}
				break
			}
		}
	}
	if e := b[countThreadsOff:]; le.Uint32(e) != 7 || le.Uint32(e[1<<countShift:]) != 0 {
		t.Errorf("the threads are %x", e[:2<<countShift])
	}
}

// TestSitesOfLibc: the sites of getrusage and times are found in the C library of this machine.
func TestSitesOfLibc(t *testing.T) {
	var b []byte
	for _, name := range []string{"/lib/x86_64-linux-gnu/libc.so.6", "/lib64/libc.so.6", "/lib/ld-musl-x86_64.so.1"} {
		if b, _ = os.ReadFile(name); b != nil {
			break
		}
	}
	if b == nil {
		feature.Unless(t, errors.New("a known C library"))
	}
	has := map[libc.Kind]int{}
	sites := libc.SitesIn(b)
	for _, s := range sites {
		has[s.Kind]++
	}
	if has[libc.Getrusage] == 0 || has[libc.Times] == 0 || len(sites) > countMostSites {
		t.Errorf("sites by kind: %v", has)
	}
	if len(libc.SitesIn([]byte("\x64\x00\x00\x00\x0f\x05"))) != 0 {
		t.Error("a part of a site is taken for one")
	}
	if len(libc.SitesIn([]byte("\x45\x31\xc0\x0f\x05\x48\x3d\x00\xf0\xff\xff"))) != 0 {
		t.Error("XORL R8, R8 before another call is taken for a read")
	}
}

// TestTableOfChildren: a table of children is read as it was written. The ticks of an entry are not
// less than those of the entries that it replaces.
func TestTableOfChildren(t *testing.T) {
	if n := binary.Size(countChildren{}); n != countChildrenSize {
		t.Fatalf("the table has %d bytes", n)
	}
	a, b := image.Usage{Run: 39e6, User: 19e6, Sys: 20e6}, image.Usage{Run: 1e6, User: 1e6}
	table := func(c Children) (x countChildren) {
		text, err := c.table(7)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := binary.Decode(text, le, &x); err != nil || x.Begin != 7 || x.End != 7 {
			t.Fatalf("%d to %d: %v", x.Begin, x.End, err)
		}
		return x
	}
	two, one := table(Children{Gone: a, Each: map[int]image.Usage{70: b}}), table(Children{Gone: a.Plus(b)})
	if two.Entry[0].ID != 1 || two.Entry[1].ID != 70 || two.Entry[2].ID != 0 || one.Entry[1].ID != 0 {
		t.Errorf("entries %d, %d, %d and %d", two.Entry[0].ID, two.Entry[1].ID, two.Entry[2].ID, one.Entry[1].ID)
	}
	if was, is := two.Entry[0].Ticks[2]+two.Entry[1].Ticks[2], one.Entry[0].Ticks[2]; was > is || is != 2 {
		t.Errorf("%d ticks, and then %d", was, is)
	}
	many := Children{Each: map[int]image.Usage{}}
	for pid := range 100 {
		many.Each[pid+2] = b
	}
	if x := table(many); x.Entry[MostChildren].ID == 0 || x.Entry[MostChildren+1].ID != 0 {
		t.Errorf("the table ends with %d and %d", x.Entry[MostChildren].ID, x.Entry[MostChildren+1].ID)
	}
}

// TestCountsLeaveWritesAlone: the CPU times of threads do not overlap the buffered writes in a
// guest's region.
func TestCountsLeaveWritesAlone(t *testing.T) {
	for tid := range id.HomePID(1 << 22) {
		if off := awayOff(tid); off < stub.RecordOff || off+1<<countShift > stub.WritesOff {
			t.Fatalf("the entry of thread %d lies at %#x", tid, off)
		}
	}
}

// TestForgedCounts: a program can write the head of a page of counts itself. One of the wrong size
// is ignored.
func TestForgedCounts(t *testing.T) {
	for _, x := range []struct {
		size  int
		found bool
	}{{mem.PageSize, false}, {countThreadsOff, false}, {countThreadsOff + mem.PageSize, true}, {mostCounts, true}, {mostCounts + mem.PageSize, false}} {
		b, err := syscall.Mmap(-1, 0, x.size, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_PRIVATE|syscall.MAP_ANONYMOUS)
		if err != nil {
			t.Fatal(err)
		}
		head, err := binary.Append(nil, le, countPage{Magic: countMagic, Version: countVersion, PID: uint32(os.Getpid()), Size: uint64(x.size)})
		if copy(b, head); err != nil || syscall.Mprotect(b, syscall.PROT_READ|syscall.PROT_EXEC) != nil {
			t.Fatal(err)
		}
		if _, ok := ownCounts(os.Getpid()); ok != x.found {
			t.Errorf("an area of %d bytes: found %v", x.size, ok)
		}
		if err := syscall.Munmap(b); err != nil {
			t.Fatal(err)
		}
	}
}
