package patch

import (
	"bytes"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"mosix/internal/mem"
)

// scribble overwrites some runs of b.
func scribble(t *rapid.T, b []byte) {
	for range rapid.IntRange(0, 4).Draw(t, "runs") {
		at := rapid.IntRange(0, len(b)).Draw(t, "at")
		n := rapid.IntRange(0, mem.PageSize).Draw(t, "length")
		copy(b[at:], bytes.Repeat([]byte{rapid.Byte().Draw(t, "value")}, n))
	}
}

func TestReaderHasTheWrittenPages(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var memory [4]Page
		twins, want := Twins{}, Twins{}
		reader, checker := NewReader(mem.Range{}), NewChecker(mem.Range{})
		for range 20 {
			n := rapid.IntRange(0, len(memory)-1).Draw(t, "page")
			at := mem.Addr(n * mem.PageSize)
			var b []byte
			if rapid.IntRange(0, 4).Draw(t, "kind") == 4 {
				b = twins.AppendZap(nil, mem.Range{Start: at, End: at + 2*mem.PageSize})
				delete(want, at)
				delete(want, at+mem.PageSize)
			} else {
				scribble(t, memory[n][:])
				b = twins.AppendPage(nil, at, &memory[n])
				want[at] = &memory[n]
			}
			if reader.Add(b) != nil || checker.Add(b) != nil {
				t.Fatalf("%x is refused", b)
			}
		}
		if !reflect.DeepEqual(reader.Pages, want) {
			t.Fatal("the reader has other pages")
		}
	})
}

func TestOntoUndoesBetween(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		sizes := rapid.IntRange(0, 3*mem.PageSize)
		old, now := make([]byte, sizes.Draw(t, "old")), make([]byte, sizes.Draw(t, "now"))
		scribble(t, old)
		copy(now, old)
		scribble(t, now)
		got, err := Onto(old, Between(old, now))
		if err != nil || !bytes.Equal(got, now) {
			t.Fatalf("other bytes, or %v", err)
		}
	})
}

func TestRefusals(t *testing.T) {
	twins := Twins{}
	first := twins.AppendPage(nil, 0, &Page{})
	second := twins.AppendPage(nil, 0, &Page{mem.PageSize - 1: 1})
	beyond := slices.Clone(second)
	beyond[wordSize+3]++
	barred := mem.Range{Start: 1 << 20, End: 2 << 20}
	for name, b := range map[string][]byte{
		"a change without its page": second,
		"a short page":              first[:len(first)-1],
		"a word beyond the page":    slices.Concat(first, beyond),
		"a barred page":             twins.AppendPage(nil, barred.Start, &Page{}),
		"a page of the kernel":      twins.AppendPage(nil, addresses, &Page{}),
		"a zap of half a page":      twins.AppendZap(nil, mem.Range{End: mem.PageSize / 2}),
	} {
		if NewChecker(barred).Add(b) == nil {
			t.Errorf("%s is accepted", name)
		}
	}
}

// A patch that was accepted on arrival can be applied later.
func FuzzReader(f *testing.F) {
	twins := Twins{}
	first := twins.AppendPage(nil, 0, &Page{})
	f.Add(twins.AppendZap(twins.AppendPage(nil, 0, &Page{9: 1}), mem.Range{End: 1 << 30}))
	f.Add(Between(first, []byte("image")))
	f.Fuzz(func(t *testing.T, b []byte) {
		_, _ = Onto(first, b) // must not panic
		b = slices.Concat(first, b)
		checked, read := NewChecker(mem.Range{}).Add(b), NewReader(mem.Range{}).Add(b)
		if (checked == nil) != (read == nil) {
			t.Errorf("the checker says %v, and the reader %v", checked, read)
		}
	})
}
