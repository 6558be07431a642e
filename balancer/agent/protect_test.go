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
		fds           string // <link: for reading; >link: for writing
		strict, brief bool
		forced, piped float64
		held          bool
	}{
		"files":               {fds: "</in >/out", held: true},
		"terminal, strict":    {fds: ">/dev/pts/0", strict: true, held: true},
		"terminal":            {fds: "</dev/pts/0 >/dev/pts/0"},
		"filter":              {fds: "<pipe:[1] >pipe:[2] >/dev/null", forced: 100, piped: 10000, held: true},
		"file into a pipe":    {fds: "<pipe:[1] </in >pipe:[2]", piped: 10000, held: true},
		"compiler under make": {fds: "<pipe:[1] >pipe:[2] >/tmp/a.s", brief: true, held: true},
		"server":              {fds: ">socket:[1]", forced: 110},
		"client":              {fds: ">socket:[1] >/dev/tty1", forced: 110},
		"idle socket":         {fds: ">socket:[1] </in >/dev/tty1"},
	} {
		e := Exposure{On: true, Strict: x.strict, Private: 1 << 20}
		for _, fd := range strings.Fields(x.fds) {
			e.Holds(fd[1:], fd[0] == '<', fd[0] == '>')
		}
		var talk Talk
		talk.Look(Traffic{}, time.Second, time.Second)
		talk.Look(Traffic{Calls: 110, Bytes: 110000, Writes: 10, Written: 10000, Forks: 1}, 2*time.Second, 2*time.Second)
		c := balancer.Candidate{Brief: x.brief}
		talk.protect(&c, e)
		if want := (balancer.Protection{On: true, Bytes: 1 << 20, Forced: x.forced, Piped: x.piped, Held: x.held, Forks: 1}); c.Protection != want {
			t.Errorf("%s: got %+v, want %+v", name, c.Protection, want)
		}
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
