package agent

import (
	"math"
	"strings"
	"testing"
	"time"

	"mosix/balancer"
)

// Each process makes 100 reads and 10 writes of 1000 bytes in a second.
func TestDescriptorsDecideWhatForcesCopies(t *testing.T) {
	for name, x := range map[string]struct {
		fds    string // <link: for reading; >link: for writing
		brief  bool
		forced float64
	}{
		"files":               {fds: "</in >/out", forced: 10},
		"closed files":        {forced: 10},
		"terminal":            {fds: "</dev/pts/0 >/dev/pts/0", forced: 10},
		"filter":              {fds: "<pipe:[1] >pipe:[2] >/dev/null", forced: 110},
		"file into a pipe":    {fds: "<pipe:[1] </in >pipe:[2]", forced: 10},
		"compiler under make": {fds: "<pipe:[1] >pipe:[2] >/tmp/a.s", brief: true, forced: 10},
		"server":              {fds: ">socket:[1]", forced: 110},
		"idle socket":         {fds: ">socket:[1] </in >/dev/tty1", forced: 10},
	} {
		e := Exposure{On: true, Private: 1 << 20}
		for _, fd := range strings.Fields(x.fds) {
			e.Holds(fd[1:], fd[0] == '<', fd[0] == '>')
		}
		var talk Talk
		talk.Look(Traffic{}, time.Second, time.Second)
		talk.Look(Traffic{Calls: 110, Bytes: 110000, Writes: 10, Written: 10000, Forks: 1}, 2*time.Second, 2*time.Second)
		c := balancer.Candidate{Brief: x.brief}
		talk.protect(&c, e)
		if want := (balancer.Protection{On: true, Bytes: 1 << 20, Forced: x.forced, Forks: 1}); c.Protection != want {
			t.Errorf("%s: got %+v, want %+v", name, c.Protection, want)
		}
	}
}

// A process writes in each fifth second, and then never again.
func TestRareWritesCountBetweenThem(t *testing.T) {
	var talk Talk
	for second := uint64(1); second <= 120; second++ {
		writes, cpu := min(second/5, 4), time.Duration(second)*time.Second
		talk.Look(Traffic{Calls: writes, Writes: writes}, cpu, cpu)
		var c balancer.Candidate
		talk.protect(&c, Exposure{On: true})
		forced := c.Protection.Forced
		if second >= 5 && second <= 25 && forced < 0.2 || second == 120 && forced > 0.01 {
			t.Errorf("after %d s it is expected to force %.3f copies a second", second, forced)
		}
	}
}

// Equal programs have made equally many calls at the same age, although these do not belong to their start.
func TestWriterWithTheCallsOfItsSibling(t *testing.T) {
	y := Young{life: &life{}, worker: true, usualStart: 5, usualTalk: math.Inf(1)}
	y.CPU = 500 * time.Millisecond
	y.Talks(Traffic{Calls: 5, Writes: 5}, &balancer.View{})
	y.Protect(Exposure{On: true}, &balancer.View{})
	if y.Birth.Protection.Forced != 10 {
		t.Errorf("10 writes a second force %v copies", y.Birth.Protection.Forced)
	}
}

// TestForksWithoutProtection: an unprotected guest comes home to fork too, and pays only for that.
func TestForksWithoutProtection(t *testing.T) {
	p := Exposure{Private: 100 << 20}.protection(balancer.Rates{Forks: 0.1}, output{}, false)
	if price := p.PriceOn(balancer.Node{}, time.Hour); p.On || price.Forks < 0.1 || price.Total() != price.Forks {
		t.Errorf("%+v costs %v", p, price)
	}
}

func TestPoolWorkerWithTheCallsOfItsSibling(t *testing.T) {
	pool := Exposure{On: true, SharesInput: true}
	pool.Holds("pipe:[1]", true, false)
	pool.Holds("pipe:[2]", false, true)
	fiveTasks := Traffic{Calls: 15, Writes: 5, Bytes: 500, Written: 100}
	for _, sibling := range []uint64{0, fiveTasks.Calls} {
		y := Young{life: &life{}, worker: true, usualStart: sibling, usualTalk: math.Inf(1)}
		y.CPU = 125 * time.Millisecond
		y.Talks(fiveTasks, &balancer.View{})
		y.Protect(pool, &balancer.View{})
		if y.Birth.Protection.Forced != 400 {
			t.Errorf("beside a sibling with %d calls, 40 tasks a second force %v copies", sibling, y.Birth.Protection.Forced)
		}
	}
}
