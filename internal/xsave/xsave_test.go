package xsave

import (
	"bytes"
	"errors"
	"testing"
)

// machine has the offsets of leaf 0xd of CPUID.
type machine struct {
	name string
	size int
	at   map[int]int
}

var (
	sizes    = map[int]int{2: 256, 3: 64, 4: 64, 5: 64, 6: 512, 7: 1024, 9: 8, 17: 64, 18: 8192}
	machines = []machine{
		{"Zen 2", 832, map[int]int{2: 576}},
		{"Coffee Lake", 1088, map[int]int{2: 576, 3: 960, 4: 1024}},
		{"Zen 3", 2440, map[int]int{2: 576, 9: 2432}},
		{"Alder Lake", 2696, map[int]int{2: 576, 9: 2688}},
		{"Zen 4", 2440, map[int]int{2: 576, 5: 832, 6: 896, 7: 1408, 9: 2432}},
		{"Zen 4 without keys", 2432, map[int]int{2: 576, 5: 832, 6: 896, 7: 1408}},
		{"Cascade Lake", 2696, map[int]int{2: 576, 3: 960, 4: 1024, 5: 1088, 6: 1152, 7: 1664, 9: 2688}},
		{"Sapphire Rapids", 11008, map[int]int{2: 576, 5: 1088, 6: 1152, 7: 1664, 9: 2688, 17: 2752, 18: 2816}},
	}
)

// area returns registers of m in which each of the used sets is filled with its number.
func (m machine) area(used uint64) Area {
	a, sets := make(Area, m.size), uint64(legacy)
	copy(a, bytes.Repeat([]byte{1}, atEnabled))
	for i, at := range m.at {
		if sets |= 1 << i; used>>i&1 != 0 {
			copy(a[at:], bytes.Repeat([]byte{byte(i)}, sizes[i]))
		}
	}
	le.PutUint64(a[atEnabled:], sets)
	le.PutUint64(a[atUsed:], sets&used|legacy)
	return a
}

func eachPair(t *testing.T, f func(t *testing.T, home, host machine)) {
	for _, home := range machines {
		for _, host := range machines {
			if f(t, home, host); t.Failed() {
				t.Fatalf("from %s to %s", home.name, host.name)
			}
		}
	}
}

func TestEachSetArrivesOrIsRefused(t *testing.T) {
	eachPair(t, func(t *testing.T, home, host machine) {
		for set := range home.at {
			got, err := home.area(1 << set).Like(host.area(0))
			if host.at[set] == 0 && 1<<set != PKRU {
				if !errors.Is(err, ErrLacking) {
					t.Errorf("set %d: %v", set, err)
				}
			} else if !bytes.Equal(got, host.area(1<<set)) {
				t.Errorf("set %d differs: %v", set, err)
			}
		}
	})
}

// TestRoundTrip: what stays at home joins the registers again, also those of a signal frame from the host.
func TestRoundTrip(t *testing.T) {
	eachPair(t, func(t *testing.T, home, host machine) {
		left, there := home.area(7|Apart|PKRU), host.area(0)
		away, err := left.Without(Apart &^ there.Sets()).Like(there)
		if err != nil {
			t.Fatal(err)
		}
		framed := OfFrame(away.Frame())
		if !framed.Suits(there) || framed.Suits(left) != (home.name == host.name) {
			t.Error("the frame suits the wrong kernel")
		}
		for _, a := range []Area{away, framed} {
			if back, err := a.Like(left.Without(4)); !bytes.Equal(back, left) {
				t.Errorf("the registers differ: %v", err)
			}
		}
	})
}

func TestZerosNeedNoRegisters(t *testing.T) {
	a := machines[6].area(7)
	le.PutUint64(a[atUsed:], 7|AVX512|MPX)
	if got, err := a.Like(machines[0].area(0)); !bytes.Equal(got, machines[0].area(7)) {
		t.Error(err)
	}
}

// FuzzFrame: a program can write anything where its signal frames are, and a host can send any area.
func FuzzFrame(f *testing.F) {
	for _, m := range machines {
		f.Add(m.area(^uint64(0)).Frame())
		f.Add([]byte(m.area(^uint64(0))[:m.size-9]))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, m := range machines {
			for _, a := range []Area{b, OfFrame(b)} {
				own := m.area(0)
				if got, err := a.Like(own); err == nil && !OfFrame(got.Frame()).Suits(own) {
					t.Errorf("the result does not suit %s", m.name)
				}
			}
		}
	})
}
