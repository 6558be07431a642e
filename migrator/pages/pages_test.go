package pages

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/pack"
	"mosix/internal/stub"
	"mosix/internal/tracer"
)

// TestRounds changes a process between the precopy rounds, in every way that the kernel offers. At
// the end the copy is equal to the whole memory, including that of Go's runtime.
func TestRounds(t *testing.T) {
	for _, c := range []struct {
		name  string
		first string // commands before the tracking begins
		then  []string
		zap   bool // it must go wrong when ranges are not emptied: so much does this case test
	}{
		{"quiet", "anon 0x500000000000 0x40000 3\nfill 0x500000000000 0x40000 1", []string{"nothing", "nothing"}, false},
		{"writes", "anon 0x500000000000 0x40000 3\nfill 0x500000000000 0x20000 1",
			[]string{"poke 0x500000000fff 1\npoke 0x500000030000 2", "fill 0x500000010000 0x20000 2", "poke 0x50000001f000 3"}, false},
		{"the same page, round after round", "anon 0x500000000000 0x2000 3",
			[]string{"poke 0x500000000000 1", "poke 0x500000000000 2", "poke 0x500000000000 3", "poke 0x500000000000 4"}, false},
		{"pages of zeros", "anon 0x500000000000 0x40000 3\ntouch 0x500000000000 0x40000",
			[]string{"poke 0x500000001000 1", "poke 0x500000001000 0\npoke 0x500000002000 1", "touch 0x500000000000 0x40000"}, false},
		{"zeros in the place of data", "anon 0x500000000000 0x40000 3\nfill 0x500000000000 0x20000 1\nzeros 0x500000018000 0x10000",
			[]string{"zeros 0x500000004000 0x8000", "fill 0x500000008000 0x18000 2", "zeros 0x500000000000 0x40000"}, false},
		{"zeros in the place of a file", "file 0x500000000000 0x8000 3 0x8000\nzeros 0x500000001000 0x3000",
			[]string{"zeros 0x500000003000 0x3000", "nothing"}, false},
		{"the kernel writes", "anon 0x500000000000 0x40000 3\nfill 0x500000000000 0x20000 1",
			[]string{"kernel 0x500000000800 0x3000", "kernel 0x50000003f000 0x1000"}, false},
		{"new areas", "nothing", []string{"anon 0x500000000000 0x4000 3\nfill 0x500000000000 0x3000 1",
			"anon 0x500000004000 0x4000 3\nfill 0x500000005000 0x1000 2", "anon 0x1fffffffe000 0x2000 3\nfill 0x1fffffffe000 0x1000 3"}, false},
		{"areas go away", "anon 0x500000000000 0x40000 3\nfill 0x500000000000 0x40000 1",
			[]string{"unmap 0x500000010000 0x1000", "unmap 0x500000000000 0x2000\npoke 0x500000002000 9", "unmap 0x500000000000 0x40000"}, false},
		{"another mapping in the place of one", "anon 0x500000000000 0x40000 3\nfill 0x500000000000 0x40000 1",
			[]string{"replace 0x500000000000 0x40000 3\npoke 0x500000005000 1", "poke 0x500000006000 1", "replace 0x500000000000 0x40000 3\ntouch 0x500000000000 0x40000"}, false},
		{"another in the middle of one", "anon 0x500000000000 0x40000 3\nfill 0x500000000000 0x40000 1",
			[]string{"replace 0x500000010000 0x4000 3", "poke 0x500000010000 1\npoke 0x500000000000 1", "replace 0x500000012000 0x10000 3\nfill 0x500000013000 0x1000 3"}, false},
		{"unmapped and mapped again between two looks", "anon 0x500000000000 0x10000 3\nfill 0x500000000000 0x10000 1",
			[]string{"unmap 0x500000000000 0x10000\nanon 0x500000000000 0x10000 3\npoke 0x500000008000 1", "poke 0x500000009000 1"}, false},
		{"memory given back", "anon 0x500000000000 0x40000 3\nfill 0x500000000000 0x40000 1",
			[]string{"forget 0x500000000000 0x10000", "poke 0x500000004000 1", "forget 0x500000004000 0x1000\nforget 0x500000020000 0x1000"}, true},
		{"2 MiB given back", "anon 0x500000000000 0x600000 3\ndot 0x500000000000 0x600000 0x1000 1",
			[]string{"forget 0x500000200000 0x200000", "nothing"}, true},
		{"a huge page given back", "anon 0x500000000000 0x600000 3\nhuge 0x500000000000 0x600000 1\ndot 0x500000000000 0x600000 0x1000 1",
			[]string{"forget 0x500000200000 0x200000", "touch 0x500000200000 0x200000\nforget 0x500000001000 0x3000"}, true},
		// The last round has a faster scan, from which older kernels hide a missing page table.
		{"2 MiB given back before the last round", "anon 0x500000000000 0x600000 3\ndot 0x500000000000 0x600000 0x1000 1",
			[]string{"nothing", "forget 0x500000200000 0x200000"}, true},
		{"a huge page given back before the last round", "anon 0x500000000000 0x600000 3\nhuge 0x500000000000 0x600000 1\ndot 0x500000000000 0x600000 0x1000 1",
			[]string{"nothing", "forget 0x500000200000 0x200000"}, true},
		{"given back and looked at", "anon 0x500000000000 0x40000 3\nfill 0x500000000000 0x40000 1",
			[]string{"forget 0x500000000000 0x10000\ntouch 0x500000004000 0x1000", "touch 0x500000000000 0x10000"}, true},
		{"memory that may be taken", "anon 0x500000000000 0x40000 3\nfill 0x500000000000 0x40000 1",
			[]string{"free 0x500000000000 0x10000", "poke 0x500000004000 1", "free 0x500000004000 0x1000"}, false},
		{"pages of a file thrown away", "file 0x500000000000 0x8000 3 0x8000\nfill 0x500000000000 0x8000 1",
			[]string{"forget 0x500000001000 0x2000", "nothing", "forget 0x500000004000 0x1000\ntouch 0x500000004000 0x1000"}, true},
		{"the heap grows and shrinks", "heap 0x20000 1", []string{"heap 0x40000 2", "heap 0x8000 3\nheap 0x40000 4", "nothing"}, false},
		{"it grows in place", "anon 0x500000000000 0x4000 3\nfill 0x500000000000 0x4000 1",
			[]string{"remap 0x500000000000 0x4000 0x8000 0\nfill 0x500000005000 0x1000 2", "poke 0x500000000000 1\npoke 0x500000007000 2"}, false},
		{"it shrinks and grows again", "anon 0x500000000000 0x8000 3\nfill 0x500000000000 0x8000 1",
			[]string{"remap 0x500000000000 0x8000 0x4000 0\nremap 0x500000000000 0x4000 0x8000 0\npoke 0x500000007000 1", "remap 0x500000000000 0x8000 0x2000 0", "nothing"}, false},
		{"it moves to another place", "anon 0x500000000000 0x8000 3\nfill 0x500000000000 0x8000 1",
			[]string{"remap 0x500000000000 0x8000 0x8000 0x500000100000", "poke 0x500000101000 1", "nothing"}, false},
		{"it moves onto another", "anon 0x500000000000 0x8000 3\nfill 0x500000000000 0x6000 1\nanon 0x500000100000 0x8000 3\nfill 0x500000100000 0x8000 2",
			[]string{"remap 0x500000000000 0x8000 0x8000 0x500000100000", "poke 0x500000101000 1", "nothing"}, true},
		{"two change places", "anon 0x500000000000 0x8000 3\nfill 0x500000000000 0x4000 1\nanon 0x500000100000 0x8000 3\nfill 0x500000104000 0x4000 2",
			[]string{`remap 0x500000000000 0x8000 0x8000 0x500000200000
				remap 0x500000100000 0x8000 0x8000 0x500000000000
				remap 0x500000200000 0x8000 0x8000 0x500000100000`, "poke 0x500000101000 1", "nothing"}, true},
		{"locked up and opened", "anon 0x500000000000 0x8000 3\nfill 0x500000000000 0x8000 1",
			[]string{"protect 0x500000000000 0x8000 0", "protect 0x500000000000 0x8000 3\npoke 0x500000001000 1", "protect 0x500000002000 0x1000 0", "protect 0x500000002000 0x1000 3\npoke 0x500000002000 7"}, false},
		{"locked up when it is held", "anon 0x500000000000 0x8000 3\nfill 0x500000000000 0x8000 1",
			[]string{"poke 0x500000001000 1", "poke 0x500000002000 1\nprotect 0x500000000000 0x8000 0"}, false},
		{"closed for writing and opened", "anon 0x500000000000 0x8000 3\nfill 0x500000000000 0x8000 1",
			[]string{"poke 0x500000000000 9\nprotect 0x500000000000 0x8000 1", "protect 0x500000000000 0x8000 3\npoke 0x500000001000 1\nprotect 0x500000000000 0x8000 1",
				"nothing", "protect 0x500000003000 0x1000 3\npoke 0x500000003000 1\nprotect 0x500000003000 0x1000 1"}, false},
		{"written in between only", "anon 0x500000000000 0x8000 1",
			[]string{"protect 0x500000000000 0x8000 3\nfill 0x500000000000 0x2000 1\nprotect 0x500000000000 0x8000 1",
				"protect 0x500000000000 0x8000 3\nfill 0x500000001000 0x2000 2\nprotect 0x500000000000 0x8000 1"}, false},
		{"reserved, opened bit by bit", "anon 0x500000000000 0x4000000 0",
			[]string{"protect 0x500000000000 0x21000 3\nfill 0x500000000000 0x2000 1", "protect 0x500000000000 0x42000 3\nfill 0x500000021000 0x2000 2", "protect 0x500000000000 0x63000 3\npoke 0x500000060000 1"}, false},
		{"shared with nobody", "shared 0x500000000000 0x8000\nfill 0x500000000000 0x3000 1",
			[]string{"poke 0x500000001000 1\nfill 0x500000007000 0x1000 2", "poke 0x500000004000 1", "forget 0x500000000000 0x8000\npoke 0x500000005000 1"}, false},
		{"shared, moved", "shared 0x500000000000 0x8000\nfill 0x500000000000 0x3000 1",
			[]string{"remap 0x500000000000 0x8000 0x8000 0x500000100000\npoke 0x500000104000 1", "poke 0x500000105000 1"}, false},
		{"a file of its own", "file 0x500000000000 0x8000 3 0x8000",
			[]string{"poke 0x500000001000 1", "fill 0x500000002000 0x1000 2", "poke 0x500000001000 2"}, false},
		{"a file for reading", "file 0x500000000000 0x8000 1 0x8000", []string{"touch 0x500000000000 0x8000", "nothing"}, false},
		{"a file for reading, written after all", "file 0x500000000000 0x8000 1 0x8000",
			[]string{"protect 0x500000000000 0x8000 3\npoke 0x500000001000 7\nprotect 0x500000000000 0x8000 1", "protect 0x500000000000 0x8000 3\npoke 0x500000002000 7\nprotect 0x500000000000 0x8000 1"}, false},
		{"a file that is shorter than its mapping", "file 0x500000000000 0x8000 3 0x2345",
			[]string{"poke 0x500000000000 1\npoke 0x500000002fff 9", "poke 0x500000001000 1"}, false},
		{"a file in the place of memory", "anon 0x500000000000 0x8000 3\nfill 0x500000000000 0x8000 1",
			[]string{"unmap 0x500000000000 0x8000\nfile 0x500000000000 0x8000 3 0x3000", "poke 0x500000001000 1"}, false},
		{"memory in the place of a file", "file 0x500000000000 0x8000 3 0x8000",
			[]string{"replace 0x500000000000 0x8000 3\npoke 0x500000003000 1", "poke 0x500000001000 1"}, false},
		{"another mapping while it is looked at", "anon 0x500000000000 0x8000 3\nfill 0x500000000000 0x8000 1",
			[]string{"nothing | unmap 0x500000000000 0x8000\nfile 0x500000000000 0x8000 3 0x8000\nfill 0x500000000000 0x3000 2", "nothing", "nothing"}, false},
		{"memory in the place of a file while it is looked at", "nothing",
			[]string{"file 0x500000000000 0x8000 3 0x2000 | replace 0x500000000000 0x8000 3\nfill 0x500000000000 0x8000 2", "nothing", "nothing"}, false},
		{"gone and back while it is looked at", "anon 0x500000000000 0x8000 3\nfill 0x500000000000 0x8000 1",
			[]string{"nothing | replace 0x500000000000 0x10000 3\nfill 0x500000000000 0x10000 2",
				"nothing | unmap 0x500000000000 0x10000\nfile 0x500000000000 0x8000 3 0x8000\npoke 0x500000001000 3", "nothing", "nothing"}, false},
		{"longer for one look", "file 0x500000000000 0x8000 3 0x8000\nfill 0x500000000000 0x2000 1",
			[]string{"replace 0x500000000000 0x10000 3\nfill 0x500000000000 0x1000 5 | unmap 0x500000000000 0x10000\nfile 0x500000000000 0x8000 3 0x8000\nfill 0x500000000000 0x4000 2\nanon 0x500000008000 0x8000 3",
				"unmap 0x500000008000 0x8000", "nothing", "nothing"}, false},
		{"the stack grows", "stack 0x4000", []string{"stack 0x8000", "stack 0x20000", "nothing"}, false},
		{"a child is born", "anon 0x500000000000 0x8000 3\nfill 0x500000000000 0x8000 1",
			[]string{"fork\npoke 0x500000001000 1", "poke 0x500000002000 1", "reap\npoke 0x500000003000 1"}, false},
		{"guard pages", "anon 0x500000000000 0x400000 3\nfill 0x500000000000 0x3f0000 1\nguard 0x500000001000 0x2000 1\nguard 0x5000003f0000 0x8000 1",
			[]string{"guard 0x500000100000 0x1000 1", "guard 0x500000002000 0x1000 0\npoke 0x500000002000 1\nguard 0x500000200000 0x1000 1", "guard 0x5000003f4000 0x1000 0\nforget 0x500000080000 0x1000"}, false},
		{"a storm", "anon 0x500000000000 0x400000 3\nfill 0x500000000000 0x400000 1",
			[]string{"storm 0x500000000000 0x400000", "nothing", "nothing", "nothing"}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			v := start(t)
			if err := v.tell(c.first); err != nil {
				t.Fatal(err)
			}
			if _, err := move(v, true, true, c.then...); err != nil {
				t.Error(err)
			}
			if err := v.tell("nothing"); err != nil {
				t.Errorf("afterwards: %v", err)
			}
			v = start(t)
			v.sums = true
			if err := v.tell(c.first); err != nil {
				t.Fatal(err)
			}
			if _, err := move(v, true, true, c.then...); err != nil {
				t.Errorf("by checksums: %v", err)
			}
			if !c.zap {
				return
			}
			v = start(t)
			if err := v.tell(c.first); err != nil {
				t.Fatal(err)
			}
			if _, err := move(v, true, false, c.then...); err == nil {
				t.Error("it is right also when no range is emptied: this case does not test that")
			}
		})
	}
}

// TestOnlyWhatWasWritten: the rounds after the first send only what was written since.
func TestOnlyWhatWasWritten(t *testing.T) {
	t.Parallel()
	v := start(t)
	const size = 32 << 20
	if err := v.tell(fmt.Sprintf("anon 0x500000000000 %d 3\nfill 0x500000000000 %d 1", size, size)); err != nil {
		t.Fatal(err)
	}
	sent, err := move(v, true, true, "poke 0x500000100000 1", fmt.Sprintf("fill 0x500000200000 %d 2", 4<<20), "nothing")
	if err != nil {
		t.Fatal(err)
	}
	const own = 6 << 20 // what Go's runtime and the files of the program may add
	for i, want := range []uint64{size, mem.PageSize, 4 << 20, 0} {
		if i == 0 && sent[i] < want || i > 0 && (sent[i] < want || sent[i] > want+own) {
			t.Errorf("round %d sent %d KiB, of which %d KiB were due; all: %v", i+1, sent[i]>>10, want>>10, sent)
		}
	}
}

// TestWritersByTheKernel: writes through the kernel are not missed if they lock Source.Writers.
func TestWritersByTheKernel(t *testing.T) {
	t.Parallel()
	v := start(t)
	const at, size = 0x500000000000, 8 << 20
	if err := v.tell(fmt.Sprintf("anon %#x %d 3\nfill %#x %d 1", at, size, at, size)); err != nil {
		t.Fatal(err)
	}
	var writes sync.RWMutex
	quit, wrote := make(chan struct{}), make(chan error, 1)
	v.writers, v.still = &writes, func() { close(quit); wrote <- <-wrote }
	go func() {
		b := make([]byte, size/2)
		for n := 0; ; n++ {
			select {
			case <-quit:
				wrote <- nil
				return
			default:
			}
			for i := range b {
				b[i] = byte(n)
			}
			from := mem.Addr(at + n%2*len(b))
			writes.RLock()
			_, err := kern.WriteVM(v.cmd.Process.Pid, b, mem.Range{Start: from, End: from + mem.Addr(len(b))})
			writes.RUnlock()
			if err != nil {
				<-quit
				wrote <- err
				return
			}
		}
	}()
	if _, err := move(v, true, true, slices.Repeat([]string{"nothing"}, 30)...); err != nil {
		t.Error(err)
	}
	if err := <-wrote; err != nil {
		t.Errorf("the other writer: %v", err)
	}
}

// TestUntouchedMemoryDoesNotTravel: memory that a process has reserved and never used is not read
// or sent, and is not allocated at the target.
func TestUntouchedMemoryDoesNotTravel(t *testing.T) {
	t.Parallel()
	v := start(t)
	if err := v.tell("anon 0x500000000000 0x10000000 3\npoke 0x500000001000 1"); err != nil {
		t.Fatal(err)
	}
	sent, err := move(v, true, true, "poke 0x500000002000 1", "nothing")
	if err != nil {
		t.Fatal(err)
	}
	for i, n := range sent {
		if n > 64<<20 {
			t.Errorf("round %d sent %d MiB of a process that uses a few", i+1, n>>20)
		}
	}
}

// TestZerosDoNotTravel: pages that the process has written with zeros are not sent, unless the target
// has something else there.
func TestZerosDoNotTravel(t *testing.T) {
	t.Parallel()
	v := start(t)
	const at, size = 0x500000000000, 64 << 20
	if err := v.tell(fmt.Sprintf("anon %#x %d 3\nzeros %#x %d", at, 2*size, at, size)); err != nil {
		t.Fatal(err)
	}
	sent, err := move(v, true, true, fmt.Sprintf("fill %#x %d 1", at, size), fmt.Sprintf("zeros %#x %d", at, size))
	if err != nil {
		t.Fatal(err)
	}
	const own = 32 << 20 // what the rest of the victim may take
	if sent[0] > own || sent[1] < size || sent[2] < size || sent[2] > size+own {
		t.Errorf("the rounds sent %d MiB; want less than %d, then %d and %d", []uint64{sent[0] >> 20, sent[1] >> 20, sent[2] >> 20}, own>>20, size>>20, size>>20)
	}
}

// TestReservedMemoryTakesNoPageTables tracks an area of 256 GiB in which a few pages are used. The
// unused parts must not get page tables.
func TestReservedMemoryTakesNoPageTables(t *testing.T) {
	t.Parallel()
	v := start(t)
	const at, size, used = 0x500000000000, 256 << 30, 512
	if err := v.tell(fmt.Sprintf("reserve %#x %d\nhuge %#x %d 0\ndot %#x %d %d 1", at, size, at, size, at, size, size/used)); err != nil {
		t.Fatal(err)
	}
	before := v.pageTables()
	sent, err := move(v, true, true, fmt.Sprintf("forget %#x %d", at+size/4, size/4), fmt.Sprintf("dot %#x %d %d 2", at, size, size/used), "nothing")
	if err != nil {
		t.Fatal(err)
	}
	if after := v.pageTables(); after > before+1<<20 {
		t.Errorf("page tables have grown from %d KiB to %d KiB", before>>10, after>>10)
	}
	for i, n := range sent {
		if n > 64<<20 {
			t.Errorf("round %d sent %d MiB of a process that uses a few", i+1, n>>20)
		}
	}
}

// pageTables is how much memory the victim's page tables take, in bytes.
func (v *victim) pageTables() (n uint64) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", v.cmd.Process.Pid))
	_, rest, found := strings.Cut(string(b), "VmPTE:")
	if _, err2 := fmt.Sscan(rest, &n); err != nil || err2 != nil || !found {
		v.t.Fatalf("no size of page tables in %q: %v, %v", b, err, err2)
	}
	return n << 10
}

// TestStopAndCopy: without tracking, one round sends everything.
func TestStopAndCopy(t *testing.T) {
	t.Parallel()
	v := start(t)
	if err := v.tell(`anon 0x500000000000 0x40000 3
		fill 0x500000001000 0x3000 1
		touch 0x500000008000 0x8000
		anon 0x500000100000 0x8000 3
		fill 0x500000100000 0x2000 2
		protect 0x500000100000 0x8000 0
		shared 0x500000200000 0x8000
		poke 0x500000201000 1
		file 0x500000300000 0x8000 3 0x4567
		poke 0x500000301000 1
		file 0x500000400000 0x4000 1 0x4000
		stack 0x8000`); err != nil {
		t.Fatal(err)
	}
	if _, err := move(v, false, true); err != nil {
		t.Error(err)
	}
}

// TestAnyRounds makes random changes to memory, and compares the copy with the original. The kernel
// does not report freed pages, so the source must find them itself. Every other copy goes to a
// shadow, and every third may empty only a few ranges.
func TestAnyRounds(t *testing.T) {
	for seed := range uint64(24) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			v := start(t)
			v.lenient = true // much of it is not possible, such as to write where nothing is
			v.stale, v.sums = seed%2 == 1, seed >= 12
			if seed%3 == 0 {
				v.zaps = 3
			}
			rng := rand.New(rand.NewPCG(seed, 1))
			script := []string{fmt.Sprintf("anon %#x %#x 3\nhuge %#x %#x %d\n", hugeArea, hugeSize, hugeArea, hugeSize, seed/2%2)}
			for i := range 6 {
				var b strings.Builder
				for range 16 {
					b.WriteString(anything(rng))
				}
				if i == 0 {
					script[0] += b.String()
				} else {
					script = append(script, b.String())
				}
			}
			if err := v.tell(script[0]); err != nil {
				t.Fatal(err)
			}
			if _, err := move(v, true, true, script[1:]...); err != nil {
				t.Errorf("%v\nafter:\n%s", err, strings.Join(script, "--- round\n"))
			}
		})
	}
}

// An area with room for three huge pages, which is never unmapped.
const hugeArea, hugeSize, hugePage = 0x500000200000, 0x600000, 0x200000

// anything returns a random command. It changes the heap, the area for huge pages, the 32 pages
// from 0x500000000000 on, or the 32 pages from 0x500000100000 on, where files are mapped.
func anything(rng *rand.Rand) string {
	switch rng.IntN(9) {
	case 8:
		return fmt.Sprintf("guard %#x %#x %d\n", 0x500000000000+rng.IntN(28)*mem.PageSize, (1+rng.IntN(4))*mem.PageSize, rng.IntN(2))
	case 0:
		return fmt.Sprintf("heap %#x %d\n", rng.IntN(32)*mem.PageSize, rng.IntN(100))
	case 1, 2:
		at, size := hugeArea+rng.IntN(3)*hugePage, hugePage
		if rng.IntN(2) == 0 {
			at, size = at+rng.IntN(256)*mem.PageSize, (1+rng.IntN(255))*mem.PageSize
		}
		switch rng.IntN(6) {
		case 0, 1:
			return fmt.Sprintf("forget %#x %#x\n", at, size)
		case 2:
			return fmt.Sprintf("touch %#x %#x\n", at, size)
		case 3:
			return fmt.Sprintf("replace %#x %#x 3\n", at, size)
		}
		return fmt.Sprintf("dot %#x %#x %#x %d\n", at, size, (1+rng.IntN(4))*mem.PageSize, rng.IntN(256))
	}
	from := rng.IntN(28)
	n := 1 + rng.IntN(32-from)
	at, size := 0x500000000000+from*mem.PageSize, n*mem.PageSize
	kind := []int{0, 1, 2, 3, 4, 5, 7, 9, 9, 9, 9}[rng.IntN(11)]
	if rng.IntN(3) == 0 {
		at += 0x100000
		kind = []int{0, 1, 2, 3, 3, 6, 9, 9, 9}[rng.IntN(9)]
	}
	switch kind {
	case 0:
		return fmt.Sprintf("replace %#x %#x 3\n", at, size)
	case 1:
		return fmt.Sprintf("unmap %#x %#x\n", at, size)
	case 2:
		return fmt.Sprintf("protect %#x %#x %d\n", at, size, []int{0, 1, 3, 3}[rng.IntN(4)])
	case 3:
		return fmt.Sprintf("forget %#x %#x\n", at, size)
	case 4:
		n = 1 + rng.IntN(n)
		return fmt.Sprintf("remap %#x %#x %#x %#x\n", at, n*mem.PageSize, n*mem.PageSize, 0x500000000000+rng.IntN(32-n)*mem.PageSize)
	case 5:
		return fmt.Sprintf("shared %#x %#x\n", at, size)
	case 6:
		return fmt.Sprintf("file %#x %#x 3 %#x\n", at, size, size/2)
	case 7:
		return fmt.Sprintf("free %#x %#x\n", at, size)
	default:
		return fmt.Sprintf("%s %#x %#x\n", []string{"kernel", "kernel", "zeros"}[rng.IntN(3)], at, size) // unlike a store, it fails where nothing is
	}
}

// TestTrackingLeavesNothing: afterwards the process has no more descriptors than before, and can be
// tracked again.
func TestTrackingLeavesNothing(t *testing.T) {
	t.Parallel()
	v := start(t)
	fds := func() int {
		es, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", v.cmd.Process.Pid))
		if err != nil {
			t.Fatal(err)
		}
		return len(es)
	}
	if err := v.tell("anon 0x500000000000 0x8000 3\nfill 0x500000000000 0x8000 1"); err != nil {
		t.Fatal(err)
	}
	before := fds()
	for range 3 {
		if _, err := move(v, true, true, "poke 0x500000001000 1", "poke 0x500000002000 1"); err != nil {
			t.Fatal(err)
		}
		if n := fds(); n != before {
			t.Errorf("the process had %d descriptors, now %d", before, n)
		}
	}
}

// TestSkip: skipped areas are not read.
func TestSkip(t *testing.T) {
	t.Parallel()
	v := start(t)
	if err := v.tell("anon 0x500000000000 0x8000 3\nfill 0x500000000000 0x8000 1"); err != nil {
		t.Fatal(err)
	}
	err := v.held(func(p *tracer.Process, s *Source) error {
		as, err := v.areas()
		if err != nil {
			return err
		}
		d, err := s.Round(as, true, func(a image.Area) bool { return a.Start != 0x500000000000 })
		if want := []mem.Range{{Start: 0x500000000000, End: 0x500000008000}}; err != nil || fmt.Sprint(mem.Normalize(d.Send)) != fmt.Sprint(want) || len(d.Zap) != 0 {
			return fmt.Errorf("got %+v, %w, want %v to be sent", d, err, want)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

// held runs f while all threads of the victim are stopped. The source does not track written pages.
func (v *victim) held(f func(*tracer.Process, *Source) error) error {
	return tracer.Run(func() error {
		p, err := tracer.Open(v.cmd.Process.Pid, stub.Load())
		if err != nil {
			return err
		}
		defer p.Close()
		s, err := Open(p)
		if err != nil {
			return err
		}
		defer s.Close()
		if err := p.SeizeAll(); err != nil {
			return err
		}
		return errors.Join(f(p, s), p.ReleaseAll())
	})
}

// TestFrames: frames have a limited size and the right content, and leave out pages that cannot be
// read.
func TestFrames(t *testing.T) {
	t.Parallel()
	v := start(t)
	const base, size = 0x500000000000, 8 << 20
	if err := v.tell(fmt.Sprintf("anon %#x %d 3\nfill %#x %d 1\nunmap %#x 0x3000\nfile 0x300000000000 0x4000 1 0x1001", base, size, base, size, base+0x5000)); err != nil {
		t.Fatal(err)
	}
	var scattered []mem.Range
	for a := mem.Addr(base); a < base+size; a += 2 * mem.PageSize {
		scattered = append(scattered, mem.Range{Start: a, End: a + mem.PageSize})
	}
	for name, c := range map[string]struct {
		rs     []mem.Range
		frames int // at least
		want   uint64
	}{
		"nothing":            {nil, 0, 0},
		"one page":           {scattered[:1], 1, mem.PageSize},
		"all at once":        {[]mem.Range{{Start: base + 0x8000, End: base + size}}, 8, size - 0x8000},
		"many pieces":        {scattered[4:], 2, uint64(len(scattered)-4) * mem.PageSize},
		"with a hole":        {[]mem.Range{{Start: base, End: base + 0x10000}}, 1, 0x10000 - 0x3000},
		"the hole":           {[]mem.Range{{Start: base + 0x5000, End: base + 0x8000}}, 0, 0},
		"past a file's end":  {[]mem.Range{{Start: 0x300000000000, End: 0x300000004000}}, 1, 0x2000},
		"nothing is there":   {[]mem.Range{{Start: 0x400000000000, End: 0x400000004000}}, 0, 0},
		"hole, then a piece": {[]mem.Range{{Start: base + 0x6000, End: base + 0x7000}, {Start: base + 0x9000, End: base + 0xa000}}, 1, 0x1000},
	} {
		err := v.held(func(p *tracer.Process, s *Source) error {
			got, frames := copied{pages: map[mem.Addr][]byte{}}, 0
			n, err := s.Send(c.rs, func(f []byte) error {
				frames++
				if rs, data, err := Parse(f); err != nil || len(data) > chunkBytes || len(rs) > maxRuns || len(f) != 4+16*len(rs)+len(data) {
					return fmt.Errorf("a frame of %d bytes with %d ranges and %d bytes of memory: %w", len(f), len(rs), len(data), err)
				}
				return got.frame(f)
			})
			if err != nil || n != c.want || frames < c.frames || c.want == 0 && frames > 0 || uint64(len(got.pages))*mem.PageSize != n {
				return fmt.Errorf("%d bytes in %d frames, %d pages, want %d bytes: %w", n, frames, len(got.pages), c.want, err)
			}
			b := make([]byte, mem.PageSize)
			for a, have := range got.pages {
				if _, err := p.Mem.ReadAt(b, int64(a)); err != nil || !bytes.Equal(have, b) {
					return fmt.Errorf("page %x is wrong, %w", uint64(a), err)
				}
			}
			return nil
		})
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	stop := errors.New("stop")
	if err := v.held(func(_ *tracer.Process, s *Source) error {
		_, err := s.Send([]mem.Range{{Start: base + 0x8000, End: base + size}}, func([]byte) error { return stop })
		return err
	}); !errors.Is(err, stop) {
		t.Errorf("the error of emit came back as %v", err)
	}
}

// frame returns a frame of pages.
func frame(rs []mem.Range, data []byte) []byte {
	w := &pack.Writer{}
	w.U32(uint32(len(rs)))
	for _, r := range rs {
		w.U64(uint64(r.Start))
		w.U64(uint64(r.End))
	}
	return append(w.B, data...)
}

func TestParse(t *testing.T) {
	r := func(a, b mem.Addr) mem.Range { return mem.Range{Start: a, End: b} }
	for _, c := range []struct {
		name string
		rs   []mem.Range
		data int
		ok   bool
	}{
		{"nothing", nil, 0, true},
		{"a page", []mem.Range{r(0x1000, 0x2000)}, 0x1000, true},
		{"two", []mem.Range{r(0x1000, 0x2000), r(0x5000, 0x7000)}, 0x3000, true},
		{"more bytes than ranges", []mem.Range{r(0x1000, 0x2000)}, 0x1001, true},
		{"fewer", []mem.Range{r(0x1000, 0x2000)}, 0xfff, false},
		{"none at all", []mem.Range{r(0x1000, 0x2000)}, 0, false},
		{"empty", []mem.Range{r(0x1000, 0x1000)}, 0x1000, false},
		{"backward", []mem.Range{r(0x2000, 0x1000)}, 0x1000, false},
		{"begins in a page", []mem.Range{r(0x1001, 0x2000)}, 0x1000, false},
		{"ends in a page", []mem.Range{r(0x1000, 0x1fff)}, 0x1000, false},
		{"the end of a program's addresses", []mem.Range{r(0x7fffffffe000, 0x7ffffffff000)}, 0x1000, true},
		{"the kernel's", []mem.Range{r(1<<47, 1<<47+0x1000)}, 0x1000, false},
		{"the last page of all", []mem.Range{r(1<<64-0x1000, 0)}, 0x1000, false},
		{"larger than everything", []mem.Range{r(0, 1<<47)}, 0x1000, false},
	} {
		rs, data, err := Parse(frame(c.rs, make([]byte, c.data)))
		if (err == nil) != c.ok {
			t.Errorf("%s: %v", c.name, err)
		}
		if err == nil && (fmt.Sprint(rs) != fmt.Sprint(c.rs) || uint64(len(data)) != mem.Bytes(rs)) {
			t.Errorf("%s: %v with %d bytes", c.name, rs, len(data))
		}
	}
	if _, _, err := Parse(binary.LittleEndian.AppendUint32(nil, 1<<31)); !errors.Is(err, nil) && !strings.Contains(err.Error(), "announces") {
		t.Errorf("thousands of millions of ranges: %v", err)
	} else if err == nil {
		t.Error("thousands of millions of ranges are believed")
	}
}

// FuzzParse: for any input Parse returns only whole pages of user addresses, with their bytes, or
// an error.
func FuzzParse(f *testing.F) {
	f.Add(frame([]mem.Range{{Start: 0x1000, End: 0x2000}}, make([]byte, 0x1000)))
	f.Add(frame([]mem.Range{{Start: 0x1000, End: 0x3000}, {Start: 0x1000, End: 0x2000}}, make([]byte, 0x3000)))
	f.Add(frame([]mem.Range{{Start: 0x1000, End: 1 << 46}}, make([]byte, 0x1000)))
	f.Add([]byte{})
	f.Add([]byte{0xff, 0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, b []byte) {
		rs, data, err := Parse(b)
		if err != nil {
			return
		}
		if uint64(len(data)) != mem.Bytes(rs) || len(data) > len(b) {
			t.Errorf("%v with %d of %d bytes", rs, len(data), len(b))
		}
		for _, r := range rs {
			if r.Len() == 0 || r.Start.Page() != r.Start || r.End.Page() != r.End || r.End > 1<<47 {
				t.Errorf("the range %v was accepted", r)
			}
		}
	})
}

// TestWrite: memory is written whatever its protection is, if it is mapped.
func TestWrite(t *testing.T) {
	t.Parallel()
	v := start(t)
	if err := v.tell(`anon 0x500000000000 0x4000 3
		anon 0x500000004000 0x4000 0
		anon 0x500000008000 0x4000 1
		file 0x50000000c000 0x4000 1 0x4000
		file 0x500000010000 0x4000 5 0x1800`); err != nil {
		t.Fatal(err)
	}
	r := func(a, b mem.Addr) mem.Range { return mem.Range{Start: 0x500000000000 + a, End: 0x500000000000 + b} }
	for _, c := range []struct {
		name string
		rs   []mem.Range
		lost int
	}{
		{"nothing", nil, 0},
		{"plain", []mem.Range{r(0x1000, 0x3000)}, 0},
		{"no access", []mem.Range{r(0x4000, 0x6000)}, 0},
		{"for reading", []mem.Range{r(0x8000, 0x9000)}, 0},
		{"a file's", []mem.Range{r(0xd000, 0xf000)}, 0},
		{"a program's", []mem.Range{r(0x10000, 0x11000)}, 0},
		{"all kinds", []mem.Range{r(0, 0x11000)}, 0},
		{"past the end of a file", []mem.Range{r(0x10000, 0x14000)}, 2},
		{"where nothing is", []mem.Range{r(0x100000, 0x103000)}, 3},
		{"both", []mem.Range{r(0x100000, 0x101000), r(0x3000, 0x4000), r(0x101000, 0x103000), r(0x8000, 0x9000)}, 3},
	} {
		err := v.held(func(p *tracer.Process, _ *Source) error {
			data := make([]byte, mem.Bytes(c.rs))
			pattern(data, rand.Uint64())
			lost, err := Write(p.PID, p.Mem, frame(c.rs, data))
			if err != nil || len(lost) != c.lost {
				return fmt.Errorf("%d pages lost, %w, want %d", len(lost), err, c.lost)
			}
			b := make([]byte, mem.PageSize)
			wrong := 0
			for _, r := range c.rs {
				for a := r.Start; a < r.End; a += mem.PageSize {
					if _, err := p.Mem.ReadAt(b, int64(a)); err != nil || !bytes.Equal(b, data[:mem.PageSize]) {
						wrong++
					}
					data = data[mem.PageSize:]
				}
			}
			if wrong != c.lost {
				return fmt.Errorf("%d pages are wrong, %d were lost", wrong, lost)
			}
			return nil
		})
		if err != nil {
			t.Errorf("%s: %v", c.name, err)
		}
	}
	if _, err := Write(v.cmd.Process.Pid, nil, []byte{1, 0, 0, 0}); err == nil {
		t.Error("a frame that cannot be was written")
	}
}

// TestWriteToTheDead: writing to a process that has ended returns an error, and no lost pages.
func TestWriteToTheDead(t *testing.T) {
	t.Parallel()
	v := start(t)
	m, err := kern.OpenMem(v.cmd.Process.Pid)
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	if err := v.cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = v.cmd.Wait()
	lost, err := Write(v.cmd.Process.Pid, m, frame([]mem.Range{{Start: 0x1000, End: 0x2000}}, make([]byte, mem.PageSize)))
	if !kern.IsGone(err) || len(lost) != 0 {
		t.Errorf("%d pages lost, %v", lost, err)
	}
}

// TestChangeBack: a page changes between its search and its sending, and then gets its old content again.
func TestChangeBack(t *testing.T) {
	v, page := start(t), mem.Range{Start: 0x500000001000, End: 0x500000002000}
	if err := v.tell("anon 0x500000000000 0x8000 3\nfill 0x500000000000 0x8000 1"); err != nil {
		t.Fatal(err)
	}
	if err := v.held(func(p *tracer.Process, s *Source) error {
		as, err := v.areas()
		s.sums = newSentSums()
		for i, c := range []struct {
			searched, sent string
			found          bool
		}{{"a", "b", true}, {"a", "a", true}, {"a", "b", false}, {"a", "a", false}, {"c", "a", true}, {"c", "c", true}} {
			_, err1 := p.WriteMemory(page.Start, []byte(c.searched))
			d, err2 := s.Round(as, false, nil)
			_, err3 := p.WriteMemory(page.Start, []byte(c.sent))
			_, err4 := s.Send(d.Send, func([]byte) error { return nil })
			if err = errors.Join(err, err1, err2, err3, err4); overlaps(d.Send, []mem.Range{page}) != c.found || i > 0 && mem.Bytes(d.Send) > page.Len() {
				t.Errorf("round %d sends %v", i, d.Send)
			}
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
}
