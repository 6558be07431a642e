package workloads

import (
	"fmt"
	"testing"
)

// TestContentTravelsOnce: a host keeps a file after it was closed, for all guests. Signals do not
// cut a read short that waits for its data.
func TestContentTravelsOnce(t *testing.T) {
	const size = 16 << 20 // a little more than names.c writes
	c, ns := startNamers(t)
	ns[0].must(t, c, "edit data 1")
	for i, most := range []uint64{size * 3 / 2, size / 2} {
		n := ns[1+i]
		n.must(t, c, "scanticks data 1")
		if p := guestOnN2(t, c, n.pid); p.ForwardedBytes > most || i == 0 && p.ForwardedBytes < size/2 {
			t.Errorf("reader %d has exchanged %d bytes with home for a file of %d", i, p.ForwardedBytes, size)
		}
	}
}

// TestContentIsNew: guests read the latest edition of a file, although its size and time of
// modification stay the same. Agents die and the link breaks while they read.
func TestContentIsNew(t *testing.T) {
	c, ns := startNamers(t)
	edition := 0
	whileDisturbed(t, c, ns[1].pid, 4, func(bool) {
		edition++
		ns[0].must(t, c, fmt.Sprintf("edit data %d", edition))
		for _, n := range ns[1:3] {
			n.must(t, c, fmt.Sprintf("scan data %d", edition))
		}
	})
}
