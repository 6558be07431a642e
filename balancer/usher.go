package balancer

import (
	"fmt"
	"slices"
	"time"
)

// usher moves a process away if this node is short of memory, before the kernel kills a process
// (Barak and Braverman 1998, memory ushering). It chooses the smallest process that frees enough
// memory, or the largest if none does. fits chooses the target. The move need not save time.
//
// done is false if memory is not short, or if no process can move; in the second case d.Why gives
// the reason. Decide then continues with its other steps.
func (p Default) usher(v View, now time.Duration) (d Decision, done bool) {
	free := v.Self.MemFree - min(v.Self.MemFree, v.Self.MemPromised)
	need := Lacks(v.Self)
	if need == 0 {
		return d, false
	}
	for _, a := range v.Attempts {
		if a.Outcome == Pending {
			return Decision{Why: fmt.Sprintf("memory is short, and %s is already moving to %s", a.Process, a.To)}, true
		}
	}
	pool := slices.Clone(v.Processes)
	sortForRelief(pool, need)
	d.Why = fmt.Sprintf("memory is short (%s of %s are free), and there is no process that could move", bytesText(free), bytesText(v.Self.MemTotal))
	for _, c := range pool {
		if c.Bytes < usherLeast {
			continue
		}
		if held := p.held(v, c, now); held != "" {
			d.Why = fmt.Sprintf("memory is short, but %s stays: %s", c.Process, held)
			continue
		}
		t, why := p.fits(v, c, now)
		if why != "" {
			d.Why = "memory is short, but " + why
			continue
		}
		return Decision{Moves: []Move{relief(v, c, t)}, Why: "only one process moves at a time to free memory"}, true
	}
	return d, false
}

// sortForRelief puts the processes that free need bytes first, in ascending size. The others follow
// in descending size.
func sortForRelief(pool []Candidate, need uint64) {
	slices.SortFunc(pool, func(a, b Candidate) int {
		enough := func(c Candidate) bool { return c.Bytes >= need }
		switch {
		case enough(a) != enough(b):
			if enough(a) {
				return -1
			}
			return 1
		case enough(a) == (a.Bytes < b.Bytes):
			return -1
		}
		return 1
	})
}

// Lacks returns how many bytes node n should free. It is 0 unless n is short of memory, or soon will be.
func Lacks(n Node) uint64 {
	if n.MemTotal == 0 || Room(n) >= short(n) {
		return 0
	}
	return n.claimed() + short(n)*5/4 - n.MemFree
}

// Room returns the free bytes of node n that no arriving or growing process is about to take.
func Room(n Node) uint64 { return n.MemFree - min(n.MemFree, n.claimed()) }

// Surplus returns how many more bytes node n can use before it is short of memory.
func Surplus(n Node) uint64 { return Room(n) - min(Room(n), short(n)) }

func (n Node) claimed() uint64 {
	return n.MemPromised + uint64(usherAhead.Seconds()*float64(n.MemFalls))
}

// short returns the number of free bytes below which a node is short of memory. This threshold is
// higher than reserve(n). So a process that almost fills its node leaves while it still fits on
// another node of the same size.
func short(n Node) uint64 { return max(64<<20, reserve(n)*3/2) }

// IsShort reports whether the node n is short of memory.
func IsShort(n Node) bool { return n.MemTotal > 0 && n.MemFree < short(n) }

// usherAhead is how far usher looks ahead if free memory is falling, because a move takes time.
const usherAhead = 2 * time.Second

// usherLeast is the minimum size of a process that usher moves, in bytes.
const usherLeast = 4 << 20

// fits returns the node with the least free memory that is enough for the process, or the reason if
// there is none. If memory falls here, the process may grow, so fits returns the node with the most.
func (p Default) fits(v View, c Candidate, now time.Duration) (best target, why string) {
	why = "no other node is known"
	for _, n := range v.Nodes {
		t, no := p.target(v, n, now)
		if no == "" {
			no = noRoom(t.Node, c.Bytes)
		}
		if why := c.Barred[n.Name]; no == "" && why != "" {
			no = fmt.Sprintf("%s may not move to %s: %s", c.Process, n.Name, why)
		}
		if no == "" && t.MemTotal == 0 {
			no = fmt.Sprintf("the memory of %s is not known", t.Name)
		}
		if no != "" {
			if best.Name == "" {
				why = no
			}
			continue
		}
		better := t.MemFree < best.MemFree
		if v.Self.MemFalls > 0 {
			better = t.MemFree > best.MemFree
		}
		if best.Name == "" || better {
			best, why = t, ""
		}
	}
	return best, why
}

// relief returns a move that frees memory here. It need not save time.
func relief(v View, c Candidate, t target) Move {
	why := fmt.Sprintf("memory is short here, %s of %s are free", bytesText(v.Self.MemFree), bytesText(v.Self.MemTotal))
	if v.Self.MemFree-min(v.Self.MemFree, v.Self.MemPromised) >= short(v.Self) {
		why = fmt.Sprintf("memory will soon be short here, %s of %s are free, and %s less each second", bytesText(v.Self.MemFree), bytesText(v.Self.MemTotal), bytesText(v.Self.MemFalls))
	}
	return Move{
		Process: c.Process, To: t.Name, Cost: v.Costs.Over(t.Link).Of(c.Bytes), Must: true,
		Reason: fmt.Sprintf("%s: a process of %s moves to %s, which has %s free", why, bytesText(c.Bytes), t.Name, bytesText(t.MemFree)),
		Offer: Offer{
			Process: c.Process, From: v.Self.Name, Load: v.Self.Mean, CPUs: v.Self.CPUs, Speed: v.Self.Speed, Ready: c.ReadyLast, Bytes: c.Bytes, Relief: true,
		},
	}
}
