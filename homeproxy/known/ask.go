package known

import "strings"

// Need is the next step before home can vouch for an answer.
type Need uint8

// The needs.
const (
	Nothing Need = iota
	Never        // the answer can change without an event
	Look         // find the Kind of the name
	Watch        // its object must be watched: for a directory, its names
	Read         // the content of a link
)

// Learnable reports whether home can do something for n.
func (n Need) Learnable() bool { return n >= Look }

// Ticket belongs to a question while the call runs.
type Ticket struct {
	Question Question
	passed   []state // links and directories on which the way depends, except for end
	end      state
	Need     Need
	At       *Place // the place of this step
}

// state is a place as it was when the question was asked.
type state struct {
	*Place
	age uint64
}

// maxLinks is how many links a path may follow, as in the kernel.
const maxLinks = 40

// MaxNumbers is how many numbers an answer may depend on.
const MaxNumbers = 16

// Ask finds the place that a question is about, before the call is made. root is the caller's root
// directory and from its working directory; both are directories.
func (t *Tree) Ask(root, from *Place, q Question) Ticket {
	k := Ticket{Question: q}
	at, rest := from, q.Path
	if q.Absolute() {
		at = root
	}
	need := func(n Need, p *Place) Ticket {
		k.Need, k.At = n, p
		return k
	}
	for links := 0; ; {
		rest = strings.TrimLeft(rest, "/")
		if rest == "" {
			return k.ends(at)
		}
		switch {
		case at.kind == Foreign:
			return need(Never, at)
		case at.kind != Directory: // ENOENT or ENOTDIR
			return k.ends(at)
		case at.watch == nil:
			return need(Watch, at)
		}
		name, tail := rest, ""
		if i := strings.IndexByte(rest, '/'); i >= 0 {
			name, tail = rest[:i], rest[i:]
		}
		switch name {
		case ".":
			k.pass(at)
			rest = tail
			continue
		case "..":
			if at != root && at.parent != nil {
				k.pass(at)
				at = at.parent
			}
			rest = tail
			continue
		}
		p := t.child(at, name)
		if p == nil {
			return need(Never, at)
		}
		if tail == "" && !q.follows() {
			return k.ends(p)
		}
		switch p.kind {
		case Unseen:
			if tail == "" {
				k.end = state{p, p.age}
			}
			return need(Look, p)
		case Link:
			if links++; links > maxLinks {
				return need(Never, p)
			}
			if p.target == "" {
				return need(Read, p)
			}
			k.pass(p)
			rest = p.target + tail
			if strings.HasPrefix(p.target, "/") {
				at = root
			}
			continue
		}
		at, rest = p, tail
	}
}

// WantsLook reports whether home can vouch for the result ret at once, if it looks at End now.
func (k Ticket) WantsLook(ret int64) bool {
	return k.Need == Look && k.end.Place != nil && ret == -enoent
}

// End returns the place that the question is about, or nil if more must be learned to know it.
func (k Ticket) End() *Place { return k.end.Place }

func (k Ticket) ends(p *Place) Ticket {
	k.end = state{p, p.age}
	return k
}

// pass adds p to what the answer depends on, unless that follows from the last one.
func (k *Ticket) pass(p *Place) {
	if n := len(k.passed); n > 0 {
		for x := k.passed[n-1].Place; x != nil; x = x.parent {
			if x == p {
				return
			}
		}
	}
	k.passed = append(k.passed, state{p, p.age})
}

// Errors that are kept.
const (
	enoent  = 2
	einval  = 22
	enotdir = 20
)

// Vouch returns the numbers on which the answer to k depends: ret is the result of the call, out what
// it has written and now the time in ns. If the answer cannot be kept yet, numbers is nil, and need
// and at say what must be learned first.
func (t *Tree) Vouch(k Ticket, ret int64, out []byte, now int64) (numbers []uint64, need Need, at *Place) {
	aspect, keep := k.Question.aspect(ret, out)
	p := k.end.Place
	if k.WantsLook(ret) && p.kind == Missing {
		k.Need = Nothing // nothing was there during the call either: its place would be another one
	}
	switch {
	case !keep, len(k.passed) >= MaxNumbers:
		return nil, Never, p
	case k.Need != Nothing:
		return nil, k.Need, k.At
	case aspect == Existence:
	case p.kind == Unseen:
		return nil, Look, p
	case p.kind == Missing: // something has just been made there
		return nil, Never, p
	case p.kind == Foreign, p.kind == Other, aspect == Attributes && !p.times.Last(k.Question.Op, out, now):
		return nil, Never, p
	case aspect == Attributes && p.written:
		return nil, Never, p
	case p.watch == nil, aspect == Attributes && p.kind == File && !p.sole:
		return nil, Watch, p
	case p.age != k.end.age: // the answer may be older than a change, or than the watch
		return nil, Nothing, nil
	}
	for _, x := range k.passed {
		a := Existence
		if x.kind == Directory { // to look up a name in it takes the right to search it
			a = Rights
		}
		if x.dead || a == Rights && x.Place.age != x.age {
			return nil, Nothing, nil
		}
		numbers = append(numbers, t.number(x.Place, a))
	}
	if p.dead {
		return nil, Nothing, nil
	}
	return append(numbers, t.number(p, aspect)), Nothing, nil
}

// number returns the number of an aspect of p.
func (t *Tree) number(p *Place, a Aspect) uint64 {
	if p.numbers[a] == 0 {
		t.last++
		p.numbers[a] = t.last
	}
	return p.numbers[a]
}

// aspect returns the Aspect that an answer shows, and whether it may be kept.
func (q Question) aspect(ret int64, out []byte) (a Aspect, keep bool) {
	const writing = 2 // W_OK: the whole file system may become read-only
	switch {
	case ret == -enoent, ret == -enotdir:
		return Existence, true
	case q.Op == Readlink:
		return Existence, ret == -einval || ret > 0 && int(ret) == len(out)
	case ret != 0:
		return 0, false
	case q.Op == Stat, q.Op == Statx:
		return Attributes, true
	case q.Op == Access && q.More == 0:
		return Existence, true
	case q.Op == Access:
		return Rights, q.More&writing == 0
	}
	return 0, false
}
