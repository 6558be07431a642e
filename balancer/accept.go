package balancer

import (
	"cmp"
	"fmt"
	"math"
	"time"
)

// Memory that must stay free on a target, so that it does not start to swap.
const (
	reserveShare = 16       // the reserve is 1/16 of the total memory
	reserveLeast = 32 << 20 // minimum reserve, in bytes
)

// Stability is the minimum difference between the slowdowns on source and target. Its unit is the
// load that one process adds to the smaller node. Without it, measurement errors would make nodes
// with equal loads exchange processes.
const Stability = 0.5

// Accept decides on the target whether to take an offered process. Only the target knows its
// current load, its free memory, and which processes it has accepted. If the answer is OK, the
// caller must call load.Meter.Promise before the next offer.
func Accept(v View, o Offer, _ time.Duration) Answer {
	t := v.Self
	a := Answer{Load: math.Max(t.Exported, t.True), MemFree: t.MemFree - min(t.MemFree, t.MemPromised)}
	if why := noRoom(t, o.Bytes); why != "" {
		a.Why = why
		return a
	}
	if o.Explicit {
		a.OK, a.Why = true, fmt.Sprintf("a user moves %s to %s, which has %s of free memory", o.Process, t.Name, bytesText(a.MemFree))
		a.Load += t.Capacity().Of(weight(o.Ready))
		return a
	}
	if t.Unfit != "" {
		a.Why = fmt.Sprintf("%s takes no guests: %s", t.Name, t.Unfit)
		return a
	}
	if o.Booked {
		a.OK, a.Why = true, fmt.Sprintf("%s has reserved a place for %s", t.Name, o.Process)
		a.There = t.Capacity().Slowdown(t.True + t.Capacity().Of(weight(o.Ready)))
		a.Load += t.Capacity().Of(weight(o.Ready))
		return a
	}
	if o.Relief {
		a.OK, a.Why = true, fmt.Sprintf("%s is short of memory, and %s are free here", o.From, bytesText(a.MemFree))
		a.There = t.Capacity().Slowdown(t.True + t.Capacity().Of(weight(o.Ready)))
		a.Load += t.Capacity().Of(weight(o.Ready))
		return a
	}
	if o.Process.Home != t.Name && o.Bytes >= usherLeast && crowds(t, o.Bytes) { // Evict would send it home
		a.Why = fmt.Sprintf("%s would be short of memory with a guest of %s", t.Name, bytesText(o.Bytes))
		return a
	}
	source := Node{Name: o.From, CPUs: o.CPUs, Speed: o.Speed}
	present := t.True
	if o.Birth { // a new process may end within a period, so use the instantaneous load
		present = t.Now
	}
	g := gain(source, o.Load, t, present, o.Ready)
	a.There = source.standard(g.there)
	if g.value <= g.needed {
		a.Why = fmt.Sprintf("the move would not pay: slowdown on %s %.2f, on %s %.2f (load %.2f with accepted processes); the difference must exceed %.2f",
			o.From, g.here, t.Name, g.there, present, g.needed)
		return a
	}
	a.OK = true
	a.Why = fmt.Sprintf("the move pays: slowdown on %s %.2f, on %s %.2f (load %.2f with accepted processes)", o.From, g.here, t.Name, g.there, present)
	a.Load += t.Capacity().Of(weight(o.Ready))
	return a
}

// gains holds the slowdowns of a process before and after a move, for a CPU second of its source.
type gains struct {
	here, there float64 // slowdown: seconds per second of work
	value       float64 // here - there
	needed      float64 // threshold that value must exceed; see Stability
}

// gain compares the slowdown of a process on the source and on the target. The load n of the source
// includes the process, the load m of the target does not.
func gain(source Node, n float64, target Node, m, ready float64) gains {
	from, to := source.Capacity(), target.Capacity()
	g := gains{
		here:   source.local(from.Slowdown(n)),
		there:  source.local(to.Slowdown(m + to.Of(weight(ready)))),
		needed: source.local(math.Max(from.Of(Stability), to.Of(Stability))),
	}
	g.value = g.here - g.there
	return g
}

// local converts a slowdown for a CPU second of a standard processor into one for a CPU second of n. Loads and answers
// have the first unit. The CPU time of a process and its waits are measured in the second.
func (n Node) local(slowdown float64) float64 { return slowdown * cmp.Or(n.Speed, 1) }

// standard is the inverse of local.
func (n Node) standard(slowdown float64) float64 { return slowdown / cmp.Or(n.Speed, 1) }

// weight returns the number of ready tasks that a process adds to a node. It is at least 1, because
// a process that waited for its disk in the last period may compute in the next.
func weight(ready float64) float64 { return math.Max(1, ready) }

// reserve returns how many bytes must stay free on a node.
func reserve(t Node) uint64 { return max(reserveLeast, t.MemTotal/reserveShare) }

// noRoom returns a reason if node t has too little free memory for a process of the given size. It
// returns "" if the process fits, or if the memory of t is unknown.
func noRoom(t Node, bytes uint64) string {
	if t.MemTotal == 0 {
		return ""
	}
	reserve := reserve(t)
	free := t.MemFree - min(t.MemFree, t.MemPromised)
	if free >= reserve && bytes <= free-reserve {
		return ""
	}
	return fmt.Sprintf("%s has not enough memory: the process needs %s; %s are free and not reserved, of which %s must stay free",
		t.Name, bytesText(bytes), bytesText(free), bytesText(reserve))
}

// bytesText returns a size as text, such as "1.5 MiB".
func bytesText(n uint64) string {
	switch {
	case n >= 10<<30:
		return fmt.Sprintf("%d GiB", n>>30)
	case n >= 10<<20:
		return fmt.Sprintf("%d MiB", n>>20)
	case n >= 1<<20:
		return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
	case n >= 10<<10:
		return fmt.Sprintf("%d KiB", n>>10)
	}
	return fmt.Sprintf("%d bytes", n)
}
