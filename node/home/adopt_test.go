package home

import (
	"testing"
	"time"

	"mosix/internal/kern"
	"mosix/internal/region"
	"mosix/internal/stub"
)

// page returns a region of a shadow in state s, of the family whose first member has PID number.
func page(t *testing.T, s, first uint32, lease time.Duration) *region.Region {
	t.Helper()
	f, err := kern.Memfd("mosix-test", uint64(stub.RegionSize(1)))
	if err != nil {
		t.Fatal(err)
	}
	g, err := region.Init(f, stub.Base, 1, stub.Load())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(g.Close)
	h := g.Header()
	h.State, h.FamilyPID, h.FamilyStart, h.Epoch = s, first, uint64(first), 3
	h.LeaseEnd = uint64(kern.Now(kern.ClockBoottime) + int64(lease))
	return g
}

const (
	planted   = stub.StatePlanted
	parked    = stub.StateParked
	committed = stub.StateCommitted
	there     = stub.StateAway
	returning = stub.StateReturning
)

// TestAgree: if an agent dies halfway through a family, the next one gives all members the same
// state.
func TestAgree(t *testing.T) {
	for _, c := range []struct {
		name       string
		have, want []uint32
	}{
		{"parked, and nothing was sent", []uint32{parked, parked, parked}, []uint32{parked, parked, parked}},
		{"committed at the first", []uint32{committed, parked, parked}, []uint32{committed, committed, committed}},
		{"some not parked yet", []uint32{parked, planted}, []uint32{parked, planted}},
		{"one was heard of", []uint32{committed, there}, []uint32{there, there}},
		{"one has its last image here", []uint32{returning, there}, []uint32{there, there}},
		{"all have", []uint32{returning, returning}, []uint32{returning, returning}},
	} {
		var all []region.Found
		for _, s := range c.have {
			all = append(all, region.Found{UID: 1000, Region: page(t, s, 10, 0)})
		}
		// Another user's family with the same ids has no influence, nor has a process that moved
		// alone.
		strange, alone := page(t, there, 10, 0), page(t, there, 0, 0)
		all = append(all, region.Found{UID: 1001, Region: strange}, region.Found{UID: 1000, Region: alone})
		Agree(all)
		for i, want := range c.want {
			if got := all[i].Header().State; got != want {
				t.Errorf("%s: member %d is in state %d, want %d", c.name, i, got, want)
			}
		}
		if strange.Header().State != there || alone.Header().State != there {
			t.Errorf("%s: others were changed", c.name)
		}
	}
}

// TestAgreeOnLease: the member that is adopted first must not continue while another guest may run.
func TestAgreeOnLease(t *testing.T) {
	first, second := page(t, committed, 10, -time.Second), page(t, committed, 10, time.Minute)
	want := readRecord(second)
	Agree([]region.Found{{Region: first}, {Region: second}})
	got := readRecord(first)
	if got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
