package budget

import (
	"slices"
	"testing"
	"time"

	"mosix/internal/id"
)

func process(n int) id.Process { return id.Process{PID: id.HomePID(n)} }

func TestMovesAtOnce(t *testing.T) {
	for size, want := range map[time.Duration]int{time.Minute: 2, 100 * time.Millisecond: 3, 0: mostMoves} {
		var m Moves
		n := 0
		for ; m.HasTurn(); n++ {
			m.Begin(process(n), size, 0)
		}
		if n != want {
			t.Errorf("%d moves of %v run at once, want %d", n, size, want)
		}
		for i := range n {
			if !m.End(process(i)) {
				t.Error("a free turn is not offered")
			}
		}
		m.Begin(process(0), size, 0)
		if m.End(process(0)) {
			t.Error("a turn is offered although no move has waited")
		}
	}
}

// crowd lets 96 guests ask for copies of one second without a pause, for 10 minutes. Each host can send the part
// speed of home's link, and forced copies take the part forced. It returns the part that copies with turns have
// used, and how many each guest has had.
func crowd(need Need, speed, forced float64) (used float64, counts []int) {
	const step, whole = 10 * time.Millisecond, 10 * time.Minute
	var c Copies
	counts = make([]int, 96)
	for i := range counts {
		c.Ask(process(i), need, 0)
	}
	left := map[id.Process]time.Duration{}
	for now := step; now < whole; now += step {
		if guest, ok := c.Grant(now); ok {
			left[guest] = time.Second
		}
		c.Carried(process(-1), time.Duration(forced*float64(step)), now)
		part := time.Duration(min(speed, 1/float64(max(len(left), 1))) * float64(step))
		for guest := range left {
			c.Carried(guest, part, now)
			used += float64(part) / float64(whole)
			left[guest] -= part
			if left[guest] <= 0 {
				delete(left, guest)
				counts[guest.PID]++
				c.End(guest)
				c.Ask(guest, need, now)
			}
		}
	}
	return used, counts
}

func TestCopiesShareTheLink(t *testing.T) {
	for name, x := range map[string]struct {
		need                       Need
		speed, forced, least, most float64
	}{
		"fast hosts":                  {ForSafety, 1, 0, 0.78, 0.81},
		"slow hosts after signals":    {ForHome, 0.3, 0, 0.6, 0.81},
		"slow hosts without signals":  {ForSafety, 0.3, 0, 0.4, 0.81},
		"beside forced copies":        {ForSafety, 1, 0.3, 0.48, 0.51},
		"forced copies fill the link": {ForSafety, 1, 1, 0.2, 0.3},
	} {
		used, counts := crowd(x.need, x.speed, x.forced)
		if used < x.least || used > x.most || slices.Max(counts) > slices.Min(counts)+1 {
			t.Errorf("%s: they use %.2f of the link, and get %d to %d copies each", name, used, slices.Min(counts), slices.Max(counts))
		}
	}
}

// No guest here uses its turn, so each one must lapse.
func TestOrderOfCopies(t *testing.T) {
	var c Copies
	now := time.Hour
	c.Ask(process(1), ForSafety, 0)
	c.Ask(process(3), ForSafety, now)
	c.Ask(process(4), ForSafety, now)
	c.Ask(process(5), ForSafety, now)
	c.Ask(process(6), ForSafety, now)
	c.Ask(process(2), ForHome, now)
	c.Ask(process(3), ForHome, now)
	c.Ask(process(4), ForSafety, now+1)
	var order []id.HomePID
	for ; now < time.Hour+time.Minute; now += startTime {
		if guest, ok := c.Grant(now); ok {
			order = append(order, guest.PID)
		}
	}
	if !slices.Equal(order, []id.HomePID{1, 2, 3, 4, 5, 6}) {
		t.Errorf("the order is %v", order)
	}
}

func TestCallsAndSignalsAlternate(t *testing.T) {
	var c Copies
	for i, need := range []Need{ForSafety, ForHome, ForHome, ForCall, ForCall, ForCall} {
		c.Ask(process(i), need, time.Hour)
	}
	for _, want := range []int{3, 1, 4, 2, 5, 0} {
		got, _ := c.Grant(time.Hour)
		if got != process(want) {
			t.Fatalf("the turn goes to %v; want %d", got, want)
		}
		c.End(got)
	}
}

func TestCopiesWaitForEvictions(t *testing.T) {
	c := Copies{Evictions: 1}
	c.Ask(process(1), ForHome, time.Hour)
	_, during := c.Grant(time.Hour)
	c.Evictions = 0
	_, after := c.Grant(time.Hour)
	if during || !after {
		t.Errorf("a turn during the eviction: %v; after it: %v", during, after)
	}
}

func TestOnlyDueCopiesBeginBesideAHomecoming(t *testing.T) {
	for _, need := range []Need{ForCall, ForHome, ForSafety} {
		c := Copies{Homecomings: 1}
		c.Ask(process(1), need, time.Hour)
		wait := max(time.Duration(need), 0)
		if wait > 0 {
			if _, early := c.Grant(time.Hour + wait - time.Second); early {
				t.Errorf("a copy that can wait for %v begins earlier", wait)
			}
		}
		if _, granted := c.Grant(time.Hour + wait); !granted {
			t.Errorf("a copy that can wait for %v waits longer", wait)
		}
	}
}

func TestCopiesThatCanWaitLetYoungProcessesLeave(t *testing.T) {
	for name, x := range map[string]struct {
		need         Need
		stream, wait time.Duration
	}{
		"a signal":          {ForHome, 20 * time.Second, 0},
		"nothing waits":     {ForSafety, 20 * time.Second, 20*time.Second + streamPause},
		"an endless stream": {ForSafety, time.Hour, longestStream},
	} {
		var c Copies
		c.Ask(process(1), x.need, time.Hour)
		var waited time.Duration
		for ; ; waited += time.Second {
			if waited <= x.stream {
				c.Young(time.Hour + waited)
			}
			if _, granted := c.Grant(time.Hour + waited); granted {
				break
			}
		}
		if waited != x.wait {
			t.Errorf("%s: the copy waits for %v, want %v", name, waited, x.wait)
		}
	}
}

func TestCopyThatCanWaitBeginsOnlyBesideATrickle(t *testing.T) {
	for name, x := range map[string]struct {
		need    Need
		carried time.Duration // by the first copy, in a second
		begins  bool
	}{
		"a signal":           {ForHome, 500 * time.Millisecond, true},
		"nothing waits":      {ForSafety, 500 * time.Millisecond, false},
		"beside a slow host": {ForSafety, 100 * time.Millisecond, true},
	} {
		var c Copies
		c.Ask(process(1), x.need, time.Hour)
		c.Ask(process(2), x.need, time.Hour)
		c.Grant(time.Hour)
		c.Carried(process(1), x.carried, time.Hour+500*time.Millisecond)
		if _, begins := c.Grant(time.Hour + time.Second); begins != x.begins {
			t.Errorf("%s: the second copy begins: %v", name, begins)
		}
	}
}

// Beside a homecoming a copy is slow, although the link is full.
func TestOneCopyRunsBesideAHomecoming(t *testing.T) {
	for homecomings, want := range []bool{true, false} {
		c := Copies{Homecomings: homecomings}
		c.Ask(process(1), ForHome, time.Hour)
		c.Ask(process(2), ForHome, time.Hour)
		c.Grant(time.Hour)
		c.Carried(process(1), 300*time.Millisecond, time.Hour+500*time.Millisecond)
		if _, second := c.Grant(time.Hour + time.Second); second != want {
			t.Errorf("with %d homecomings, a second copy begins: %v", homecomings, second)
		}
	}
}

// Otherwise the copies for a few signals would keep all further workers at home.
func TestCopiesWithoutCallsAreRelaxed(t *testing.T) {
	for need, want := range map[Need]bool{ForCall: false, ForHome: true, ForSafety: true} {
		var c Copies
		c.Ask(process(1), need, time.Hour)
		c.Grant(time.Hour)
		if c.Carried(process(1), 0, time.Hour) != want || c.Carried(process(2), 0, time.Hour) {
			t.Errorf("wrong answer for the need %v", time.Duration(need))
		}
	}
}
