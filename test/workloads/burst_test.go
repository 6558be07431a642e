package workloads

import (
	"bytes"
	"encoding/binary"
	"flag"
	"io"
	"math/rand/v2"
	"os/exec"
	"slices"
	"testing"

	"golang.org/x/arch/x86/x86asm"

	"mosix/homeproxy/burst"
	"mosix/internal/abi"
	"mosix/internal/mem"
	"mosix/test/soak"
)

var forgedBursts = flag.Int("forged-bursts", soak.Size(2000, 10000), "bursts that TestForgedBursts executes")

// The pages of testdata/c/burst.c.
const (
	codePage = iota
	dataPage
	contextPage
	areaPage
)

type burstPages [4][mem.PageSize]byte

func pageAt(i mem.Addr) mem.Addr { return 0x200000000000 + i<<20 }

// Words of a struct ucontext. contextRegs is in the order of burst.State.Regs.
const contextRIP, contextFlags, contextMask = 21, 22, 37

var contextRegs = [16]int{18, 19, 17, 16, 20, 15, 14, 13, 5, 6, 7, 8, 9, 10, 11, 12}

func (p *burstPages) word(i int) []byte { return p[contextPage][8*i:][:8] }

// recordedTouch is the loop of sem_post, as a host has sent it.
var recordedTouch = []byte("\x8b\x77\x08\x48\x8b\x07\x3d\xff\xff\xff\x7f\x74\x33\x48\x8d\x50\x01\xf0\x48\x0f\xb1\x17\x75\xee\x48\xc1\xe8\x20\x75\x0a\x31\xc0\xc3")

// forgeTouch returns random instructions, or a recorded request with random changes. Many registers point
// near the ends of the area.
func forgeTouch(r *rand.Rand) (t burst.Touch) {
	for i := range t.Regs {
		near := uint64(pageAt(areaPage)) + r.Uint64N(2)*mem.PageSize + r.Uint64N(64) - 32
		t.Regs[i] = []uint64{near, near, near &^ 15, r.Uint64N(4), r.Uint64()}[r.IntN(5)]
	}
	t.Flags = r.Uint64()
	for i := range t.Code {
		t.Code[i] = byte(r.Uint32())
	}
	if r.IntN(20) == 0 {
		copy(t.Code[burst.Before:], recordedTouch)
		t.Code[burst.Before+r.IntN(2*len(recordedTouch))] = byte(r.Uint32())
		return t
	}
	for at := burst.Before; at < burst.Before+20; {
		next := at
		for _, prefixes := range []string{"\x66\x66\xf2\xf3\x67\x64", "\xf0\x66", "\x40\x41\x42\x44\x48\x49\x4b\x4c\x4f", "\x0f"} {
			if r.IntN(4) == 0 {
				t.Code[next] = prefixes[r.IntN(len(prefixes))]
				next++
			}
		}
		in, _ := x86asm.Decode(t.Code[at:], 64)
		at += max(in.Len, 1)
	}
	return t
}

// TestForgedBursts executes the requests of a hostile host that home accepts. None faults, none touches
// other memory, and each has the effect of the instructions themselves.
func TestForgedBursts(t *testing.T) {
	t.Parallel()
	build(t, Workload{Name: "burst", Uses: []string{"burst"}})
	program, _ := programs.Build("burst")
	cmd := exec.Command(program)
	in, _ := cmd.StdinPipe()
	out, _ := cmd.StdoutPipe()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { in.Close(); _ = cmd.Wait() }()
	run := func(p burstPages) burstPages {
		_, _ = in.Write(slices.Concat(p[0][:], p[1][:], p[2][:], p[3][:]))
		for i := range p {
			if _, err := io.ReadFull(out, p[i][:]); err != nil {
				t.Fatal(err)
			}
		}
		return p
	}
	le, r, compared := binary.LittleEndian, rand.New(rand.NewPCG(1, 2)), 0
	var fresh burstPages
	for i := range mem.PageSize {
		fresh[codePage][i], fresh[areaPage][i] = 0xcc, byte(r.Uint32())
	}
	for done := 0; done < *forgedBursts; {
		touch := forgeTouch(r)
		place := burst.Place{Area: mem.Range{Start: pageAt(areaPage), End: pageAt(areaPage) + mem.PageSize}, Writable: r.IntN(4) > 0,
			Code: pageAt(codePage), Data: pageAt(dataPage), RIP: pageAt(codePage) + mem.PageSize - 1}
		b, ok := burst.Compile(&touch, place)
		if !ok {
			continue
		}
		done++
		job, source := fresh, touch.Code[burst.Before:][:40]
		copy(job[codePage][:], b.Code)
		copy(job[dataPage][:], b.Data)
		copy(job[contextPage][:], b.Context[:8*contextMask])
		got := run(job)
		if got[contextPage][0] != abi.SIGTRAP || le.Uint64(got.word(contextRIP)) != uint64(place.RIP)+1 {
			t.Fatalf("% x: signal %d", source, got[contextPage][0])
		}
		if got[codePage] != job[codePage] || !place.Writable && got[areaPage] != job[areaPage] {
			t.Fatalf("% x: it has written memory that it may not write", source)
		}
		var after burst.State
		burst.Decode(got[dataPage][:], &after)
		if !bytes.Equal(got[dataPage][burst.DataSize-8:], job[dataPage][burst.DataSize-8:]) || after.Next > 1000 {
			continue // it has counted a jump backward: a trap at its end would stop the original too early
		}
		copy(job[codePage][:], touch.Code[:])
		job[codePage][burst.Before+after.Next] = 0xcc
		le.PutUint64(job.word(contextRIP), uint64(place.Code)+burst.Before)
		want := run(job)
		same := want[areaPage] == got[areaPage] && le.Uint64(want.word(contextRIP)) == uint64(place.Code)+burst.Before+uint64(after.Next)+1 &&
			(le.Uint64(want.word(contextFlags))^after.Flags)&0x41 == 0 // CF and ZF: the others are often undefined
		for i, word := range contextRegs {
			same = same && (i == 4 || le.Uint64(want.word(word)) == after.Regs[i])
		}
		if compared++; !same {
			t.Fatalf("% x: the burst differs from its first %d bytes", source, after.Next)
		}
	}
	if compared < *forgedBursts/2 {
		t.Errorf("only %d bursts were compared", compared)
	}
}
