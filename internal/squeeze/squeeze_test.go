package squeeze

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"
	"time"
)

func alloc(n int) []byte { return make([]byte, n) }

var sample = bytes.Repeat([]byte("the quick brown fox \x00\x00\x00\x01"), 200)

// TestDamage: a block with any wrong bit, or one that is cut, gives an error or the right content.
func TestDamage(t *testing.T) {
	for _, c := range []Codec{S2, Zstd} {
		block := Pack(nil, c, sample)
		if got, err := Unpack(block, alloc); err != nil || !bytes.Equal(got, sample) || len(block) > len(sample)/10 {
			t.Fatalf("codec %d: %d bytes, %v", c, len(block), err)
		}
		for i := range 8 * len(block) {
			bad := slices.Clone(block)
			bad[i/8] ^= 1 << (i % 8)
			if got, err := Unpack(bad, alloc); err == nil && !bytes.Equal(got, sample) {
				t.Errorf("codec %d: wrong content after a change of bit %d", c, i)
			}
			if _, err := Unpack(block[:i/8], alloc); err == nil {
				t.Errorf("codec %d: no error for the first %d bytes", c, i/8)
			}
		}
	}
}

// TestBomb: a block that expands beyond its stated size is refused, and writes nothing beyond it.
func TestBomb(t *testing.T) {
	for _, c := range []Codec{S2, Zstd} {
		block := Pack(nil, c, bytes.Repeat([]byte{1}, 64<<20))
		for _, stated := range []uint32{0, 4096, Most + 1} {
			binary.LittleEndian.PutUint32(block[1:], stated)
			buf := make([]byte, Most)
			_, err := Unpack(block, func(n int) []byte { return buf[:n] })
			if err == nil || bytes.Contains(buf[min(stated, Most):], []byte{1}) {
				t.Errorf("codec %d, stated size %d: %v", c, stated, err)
			}
		}
	}
}

func FuzzUnpack(f *testing.F) {
	f.Add(Pack(nil, S2, sample))
	f.Add(Pack(nil, Zstd, sample))
	f.Add(Pack(nil, Zstd, nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		if got, err := Unpack(b, alloc); err == nil && len(got) != int(binary.LittleEndian.Uint32(b[1:])) {
			t.Errorf("%d bytes are not the stated size", len(got))
		}
		for _, c := range []Codec{S2, Zstd} {
			if got, err := Unpack(Pack(nil, c, b), alloc); err != nil || !bytes.Equal(got, b) {
				t.Errorf("codec %d changes its input: %v", c, err)
			}
		}
	})
}

func TestChooser(t *testing.T) {
	objects := [codecs]measure{{0, 1}, {1.5e-9, 0.25}, {6e-9, 0.12}}
	random := [codecs]measure{{0, 1}, {0.3e-9, 1}, {2e-9, 1}}
	for _, tt := range []struct {
		name           string
		expected, link float64
		data           [codecs]measure
		want           Codec
	}{
		{"a VPN", 3e6, 3e6, objects, Zstd},
		{"a VPN that was taken for a fast link", 2e9, 3e6, objects, Zstd},
		{"gigabit", 110e6, 110e6, objects, S2},
		{"loopback", 2e9, 2e9, objects, None},
		{"random data on gigabit", 110e6, 110e6, random, None},
	} {
		const block, blocks = 1 << 20, 200
		c, right := NewChooser(tt.expected), 0
		for range blocks {
			k := c.Choose()
			size := block * tt.data[k].size
			c.Packed(k, block, int(size), time.Duration(block*tt.data[k].seconds*1e9))
			c.Sent(int(size), time.Duration(size/tt.link*1e9))
			if k == tt.want {
				right++
			}
		}
		if right < blocks*3/4 {
			t.Errorf("%s: codec %d for only %d of %d blocks", tt.name, tt.want, right, blocks)
		}
	}
}

// TestStall: one slow block does not cost a slow link its best codec, but a processor that stays slow does.
func TestStall(t *testing.T) {
	c := NewChooser(3e6)
	if c.Packed(Zstd, 1<<20, 1<<17, time.Second); c.Choose() != Zstd {
		t.Error("one stall has changed the codec")
	}
	for range 4 {
		c.Packed(Zstd, 1<<20, 1<<17, time.Second)
	}
	if c.Choose() == Zstd {
		t.Error("the codec stays although it is slower than the link")
	}
}
