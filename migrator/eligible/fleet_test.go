package eligible

import (
	"reflect"
	"testing"

	"mosix/internal/stub"
)

const coffee, alder, cascade, zen2, zen3, zen4 = 1, 2, 3, 4, 5, 6 // in processors

// desk is a machine with a version of Linux, such as 617 for 6.17.
type desk struct {
	processor, kernel int
	traps             bool
}

func (d desk) cpu() CPU {
	c := processors[d.processor].cpu()
	c.TrapsCPUID = d.traps
	return c
}

// TestFleet counts the ordered pairs of an assumed office between which an ordinary process can move.
func TestFleet(t *testing.T) {
	office := []desk{{alder, 617, true}, {alder, 700, true}, {alder, 606, false}, {coffee, 612, true}, {zen2, 601, false},
		{zen3, 608, false}, {zen4, 700, true}, {zen4, 612, false}, {cascade, 514, true}, {cascade, 608, true}}
	open, showing := 0, 0
	for _, home := range office {
		for _, host := range office {
			f := &Facts{CPU: home.cpu()}
			if home != host && host.kernel >= 519 && len(JudgeProcessor(f, &Target{CPU: host.cpu()})) == 0 {
				if open++; f.PassageTo(host.cpu()).Host&stub.ShowsCPUID != 0 {
					showing++
				}
			}
		}
	}
	if t.Logf("%d of 90; in %d of them CPUID shows the host", open, showing); open != 61 {
		t.Error("want 61")
	}
}

func TestPassage(t *testing.T) {
	const guarded = stub.LacksInstructions | stub.OtherFaults
	for _, c := range []struct {
		home int
		host desk
		want Passage
	}{
		{alder, desk{alder, 617, true}, Passage{}},
		{zen3, desk{alder, 617, true}, Passage{Host: guarded}},
		{zen2, desk{zen3, 617, false}, Passage{Host: stub.ShowsCPUID}},
		{coffee, desk{zen3, 617, false}, Passage{Host: guarded | stub.ShowsCPUID, Sets: 7}},
		{zen2, desk{cascade, 617, true}, Passage{Host: guarded, Sets: 7}},
		{cascade, desk{zen4, 617, true}, Passage{Host: guarded, Sets: 0x2e7}},
		{zen4, desk{alder, 617, true}, Passage{Host: guarded, Sets: 0x2e7, Narrow: true}},
	} {
		f, host := &Facts{CPU: processors[c.home].cpu()}, c.host.cpu()
		got := f.PassageTo(host)
		if got.Lacks = nil; !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s to %s: %+v", processors[c.home].name, processors[c.host.processor].name, got)
		}
		if host.Adapts = false; c.want.Sets != 0 && len(Closed(f.CPU, host)) == 0 {
			t.Errorf("%s to %s is open with an older agent", processors[c.home].name, processors[c.host.processor].name)
		}
	}
}
