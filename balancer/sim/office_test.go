package sim

import (
	"testing"
	"time"

	"mosix/balancer"
	"mosix/balancer/budget"
)

// smallOffice has 34 cores.
func smallOffice(job string, memory float64) Office {
	return Office{Nodes: 3, HomeCPUs: 2, CPUs: 16, Links: []balancer.Link{profiles["gige"]}, Job: job, Memory: memory,
		Rewrite: 5 * time.Second, Task: 5 * time.Second, Protect: true, Duration: 2 * time.Minute, Seed: 1}
}

func predict(t *testing.T, f Office) OfficeResult {
	t.Helper()
	r, err := RunOffice(f)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%+v", r)
	return r
}

func TestStreamsShareEachDirectionOfALink(t *testing.T) {
	f := smallOffice(QuietJob, 0)
	f.Workers = 1
	o, err := newOffice(f)
	if err != nil {
		t.Fatal(err)
	}
	var ends [3]time.Duration
	for i, way := range [][2]int{{0, 1}, {0, 2}, {1, 0}} {
		s := stream{from: o.desks[way[0]], to: o.desks[way[1]], bytes: o.home.bandwidth, carried: func(float64) {},
			then: func() { ends[i] = o.c.now.Round(100 * time.Millisecond) }}
		s.send()
	}
	o.runFor(3 * time.Second)
	want := [3]time.Duration{2 * time.Second, 2 * time.Second, time.Second}
	if ends != want {
		t.Errorf("two streams from home and one to it end at %v, want %v", ends, want)
	}
}

func TestLogsFillAnOfficeWithinTheBudget(t *testing.T) {
	r := predict(t, smallOffice(LogJob, 100<<20))
	if r.WorkingCores < 30 || r.WorkingCores > 34 || r.LinkIn == 0 || r.LinkIn > budget.Share+0.03 {
		t.Error("want at least 30 of 34 cores, and copies that leave a fifth of the link")
	}
}

func TestForcedCopiesLimitAPool(t *testing.T) {
	f := smallOffice(PoolJob, 50<<20)
	r := predict(t, f)
	// No task has more than 1.5 times the work that rewrites the memory.
	most := float64(f.HomeCPUs) + 1.5*f.Rewrite.Seconds()*f.Links[0].Bandwidth/f.Memory
	if r.WorkingCores < 6 || r.WorkingCores > most {
		t.Errorf("want 6 to %.1f cores", most)
	}
	if predict(t, f) != r {
		t.Error("the same seed gives another result")
	}
	f.Protect = false
	if predict(t, f).WorkingCores < 30 {
		t.Error("want at least 30 cores without protection")
	}
}

func TestSlowAgentsLimitAPool(t *testing.T) {
	f := smallOffice(PoolJob, 0)
	free := predict(t, f)
	f.AgentCPUs = 0.2
	slow := predict(t, f)
	if slow.WorkingCores > 0.8*free.WorkingCores || slow.AgentCores > f.AgentCPUs {
		t.Error("want clearly fewer cores, and an agent within its processors")
	}
}
