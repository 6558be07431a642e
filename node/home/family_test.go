package home

import (
	"testing"
	"time"

	"mosix/internal/id"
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

// TestExpire: the end of the lease has the same result for all members of a family.
func TestExpire(t *testing.T) {
	const over, lasts = -time.Second, time.Minute
	type member struct {
		state uint32
		lease time.Duration
	}
	for _, c := range []struct {
		name  string
		all   []member
		ends  bool   // the guest of the first may not run any more
		state uint32 // of the first afterwards
		both  bool   // the same holds for the second when it is checked
	}{
		{"alone, its lease lasts", []member{{committed, lasts}}, false, committed, false},
		{"alone, not confirmed", []member{{committed, over}}, true, committed, false},
		{"alone, known to run there", []member{{there, over}}, true, there, false},
		{"the other's lease lasts", []member{{committed, over}, {committed, lasts}}, false, committed, false},
		{"neither was heard of", []member{{committed, over}, {committed, over}}, true, committed, true},
		{"the other was heard of", []member{{committed, over}, {there, lasts}}, true, there, false},
		{"both on their way home", []member{{returning, over}, {returning, over}}, true, returning, true},
		{"one on its way home", []member{{returning, over}, {there, over}}, true, there, true},
	} {
		h := testHome()
		var all []*away
		for i, m := range c.all {
			p := id.Process{Home: "n1", PID: id.HomePID(10 + i), Start: 1}
			a := &away{h: h, epoch: 3, region: page(t, m.state, 10, m.lease), ended: make(chan struct{})}
			if len(c.all) > 1 {
				a.first = id.Process{Home: "n1", PID: 10, Start: 10}
			}
			a.r = &record{id: p, State: State{away: a}}
			h.records[p] = a.r
			all = append(all, a)
		}
		if got := all[0].expire(); got != c.ends {
			t.Errorf("%s: decided %v, want %v", c.name, got, c.ends)
		}
		if got := all[0].region.Header().State; got != c.state {
			t.Errorf("%s: state %d, want %d", c.name, got, c.state)
		}
		if len(all) > 1 {
			h.mu.Lock()
			if c.ends {
				all[0].r.away = nil // it is at home, or has ended
			}
			h.mu.Unlock()
			if got := all[1].expire(); got != c.both {
				t.Errorf("%s: the second is decided about: %v, want %v", c.name, got, c.both)
			}
		}
	}
}

// TestClaimAll: home cannot claim a family of which one guest has attached again.
func TestClaimAll(t *testing.T) {
	a, b := &away{}, &away{}
	b.claim.Attach()
	if claimAll([]*away{a, b}) || a.claim.IsClaimed() || b.claim.IsClaimed() {
		t.Error("a guest that goes on there was claimed")
	}
	b.claim.Final()
	if !claimAll([]*away{a, b}) || !a.claim.IsClaimed() || !b.claim.IsClaimed() {
		t.Error("guests that nobody has heard of were not claimed")
	}
}
