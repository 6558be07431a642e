package eligible

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"mosix/balancer"
	"mosix/internal/config"
	"mosix/internal/feature"
	"mosix/internal/id"
	"mosix/internal/stub"
	"mosix/migrator"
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

// has reports whether the kernel is new enough for a feature.
func (d desk) has(p *feature.Probe) bool {
	since, _ := feature.ParseVersion(p.Since) // zero if any version may have it
	return feature.Version{Major: d.kernel / 100, Minor: d.kernel % 100}.AtLeast(since)
}

// sendsTo reports whether the kernels, the balancer and precopy let a quiet, protected job of 500 MiB leave a busy d.
func (d desk) sendsTo(host desk) bool {
	const size, jobs, hashRate = 500 << 20, 16, 2e9 // bytes per second: less than package pages expects of one thread
	lacking := func(p *feature.Probe) bool { return p.Required() && !(d.has(p) && host.has(p)) }
	if slices.ContainsFunc(feature.All(), lacking) || !host.has(feature.SeccompWaitKillable) {
		return false
	}
	gige, freeze := balancer.Link{RoundTrip: 300 * time.Microsecond, Bandwidth: 117e6}, time.Duration(config.Default().MaxFreeze)
	plan := migrator.Precopy{Budget: freeze, RoundTrip: gige.RoundTrip, Bandwidth: gige.Bandwidth}
	if !d.has(feature.PagemapScan) {
		plan.Search = size * time.Second / hashRate
	}
	from := balancer.Node{Name: "home", CPUs: 8, Load: 2, Mean: 2, True: 2, Now: 2}
	to := balancer.Node{Name: "host", CPUs: 8, Link: gige, WholeCopies: !host.has(feature.PagemapScan)}
	v := balancer.View{Self: from, Nodes: []balancer.Node{to}, Costs: balancer.DefaultCosts(), MaxFreeze: freeze}
	for pid := range id.HomePID(jobs) {
		v.Processes = append(v.Processes, balancer.Candidate{Process: id.Process{Home: from.Name, PID: 100 + pid}, CPU: 10 * time.Minute,
			Ready: time.Hour, Residency: time.Hour, ReadyLast: 1, Bytes: size, Protection: balancer.Protection{On: true, Bytes: size}})
	}
	moves := balancer.NewDefault().Decide(v, time.Hour, rand.New(rand.NewPCG(1, 1))).Moves
	return plan.Fits() >= size/100 && len(moves) > 0 && balancer.Accept(balancer.View{Self: to}, moves[0].Offer, 0).OK
}

// TestFleet counts the ordered pairs of an assumed office between which an ordinary job moves by itself.
func TestFleet(t *testing.T) {
	office := []desk{{alder, 617, true}, {alder, 700, true}, {alder, 606, false}, {coffee, 612, true}, {zen2, 601, false},
		{zen3, 608, false}, {zen4, 700, true}, {zen4, 612, false}, {cascade, 514, true}, {cascade, 608, true}}
	for reach, want := range map[Reach]int{ReachOwnKind: 9, ReachSameBits: 26, ReachMixed: 61} {
		open := 0
		for _, home := range office {
			for _, host := range office {
				refusals := JudgeProcessor(&Facts{CPU: home.cpu()}, &Target{CPU: host.cpu(), HomeReach: reach})
				if home != host && home.sendsTo(host) && len(refusals) == 0 {
					open++
				}
			}
		}
		if open != want {
			t.Errorf("with reach %d, %d of 90 pairs are open; want %d", reach, open, want)
		}
	}
}

func TestBars(t *testing.T) {
	intel, amd := desk{alder, 617, true}.cpu(), desk{zen3, 617, false}.cpu()
	// A hypervisor can give one brand string and the same features to different processors.
	otherVendor, otherModel := amd, amd
	otherVendor.Vendor = intel.Vendor
	otherModel.Signature++
	for name, c := range map[string]struct {
		reach    Reach
		from, to CPU
		portable bool
		want     string
	}{
		"same model":           {ReachSameBits, amd, amd, false, ""},
		"faulting":             {ReachSameBits, desk{coffee, 617, false}.cpu(), intel, false, ""},
		"no faulting":          {ReachSameBits, desk{zen2, 617, true}.cpu(), amd, false, NoFaulting},
		"other vendor":         {ReachSameBits, amd, intel, false, OtherVendor},
		"hidden vendor":        {ReachSameBits, amd, otherVendor, false, OtherVendor},
		"hidden model":         {ReachSameBits, amd, otherModel, false, NoFaulting},
		"portable":             {ReachSameBits, intel, amd, true, ""},
		"mixed":                {ReachMixed, intel, amd, false, ""},
		"own kind":             {ReachOwnKind, amd, amd, false, ""},
		"own kind if portable": {ReachOwnKind, intel, amd, true, OtherKind},
	} {
		if got := c.reach.Bars(c.from, c.to, c.portable); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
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
		if got != c.want {
			t.Errorf("%s to %s: %+v", processors[c.home].name, processors[c.host.processor].name, got)
		}
	}
}
