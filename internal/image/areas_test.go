package image

import (
	"testing"

	"mosix/internal/mem"
)

func r(start, end mem.Addr) mem.Range { return mem.Range{Start: start, End: end} }

// TestSame: Same tells an area from another mapping at the same address.
func TestSame(t *testing.T) {
	anon := Area{Range: r(0x1000, 0x9000)}
	file := Area{Range: r(0x1000, 0x9000), File: true, Object: Object{1, 2}, Offset: 0x5000}
	later := Area{Range: r(0x3000, 0x5000), File: true, Object: Object{1, 2}, Offset: 0x7000}
	with := func(a Area, f func(*Area)) Area { f(&a); return a }
	for _, c := range []struct {
		name string
		a, b Area
		want bool
	}{
		{"anonymous", anon, anon, true}, {"part of a file", file, later, true}, {"file and anonymous", file, anon, false},
		{"another part", file, with(later, func(a *Area) { a.Offset += 0x1000 }), false},
		{"another file", file, with(later, func(a *Area) { a.Object.Inode++ }), false},
		{"shared", file, with(later, func(a *Area) { a.Shared = true }), false},
		{"grows", anon, with(anon, func(a *Area) { a.GrowsDown = true }), false},
		{"not reserved", with(anon, func(a *Area) { a.Advice = AdviceKnown }), with(anon, func(a *Area) { a.Advice = AdviceKnown | NoReserve }), false},
		{"nobody knows", anon, with(anon, func(a *Area) { a.Advice = AdviceKnown | NoReserve }), true},
		{"other protection and advice", with(anon, func(a *Area) { a.Prot, a.Advice = 3, AdviceKnown|DontFork }), with(anon, func(a *Area) { a.Advice = AdviceKnown }), true},
	} {
		if got := c.a.Same(c.b, r(0x3000, 0x5000)); got != c.want {
			t.Errorf("%s: %v", c.name, got)
		}
	}
}
