package known

import "container/list"

// Silence is how long a host may use answers without hearing from home, in ns. A guest cannot learn
// of a change in another way than by home, but it can expect one at a certain time.
const Silence = 3 * second

// Answers is a host's cache for all its guests. It is not safe for concurrent use.
type Answers struct {
	most  int // bytes
	used  int
	homes map[string]*home
	old   list.List // of *answer; the one that was used last comes first
}

// home has the answers of one home.
type home struct {
	session uint64          // of the agent there
	former  map[uint64]bool // sessions of earlier agents
	at      uint64          // position in its log
	heard   int64           // when home was asked last that has answered since, in ns
	answers map[question]*answer
	facts   map[uint64]*fact
}

// question is a Question as seen by a thread with a certain view.
type question struct {
	view uint64
	Question
}

// fact is the state of one number of home: valid or wrong.
type fact struct {
	number uint64
	wrong  bool
	uses   int // answers that depend on it
}

type answer struct {
	home  *home
	of    question
	ret   int64
	out   []byte
	facts []*fact
	until int64
	at    *list.Element
}

// Vouch comes with a result that home vouches for.
type Vouch struct {
	At      uint64   // position in home's log up to which the answer is true
	Root    uint64   // the view of the thread for absolute paths …
	Cwd     uint64   // … and for relative ones; 0: not known
	Numbers []uint64 // on which the answer depends
}

// News has the changes at home.
type News struct {
	Session uint64 // of the agent: it changes when the agent is started again
	At      uint64 // position in its log, after Numbers
	All     bool   // everything may have changed
	Numbers []uint64
}

// NewAnswers returns a memory for at most so many bytes.
func NewAnswers(most int) *Answers { return &Answers{most: most, homes: map[string]*home{}} }

// Position returns the session of home's agent and the position in its log that this host has.
func (a *Answers) Position(name string) (session, at uint64) {
	if h := a.homes[name]; h != nil {
		return h.session, h.at
	}
	return 0, 0
}

// Forget takes news from home. It must be called before anything that home has sent later reaches a
// guest.
func (a *Answers) Forget(name string, n News) {
	h := a.homes[name]
	switch {
	case h == nil:
		h = &home{session: n.Session, former: map[uint64]bool{}}
		a.homes[name] = h
	case h.former[n.Session]: // an old connection that has not ended yet
		return
	case h.session != n.Session:
		a.clear(h)
		h.former[h.session] = true
		h = &home{session: n.Session, former: h.former}
		a.homes[name] = h
	}
	if n.All && n.At > h.at {
		a.clear(h)
	}
	for _, x := range n.Numbers {
		if f := h.facts[x]; f != nil {
			f.wrong = true // its answers are removed when they are found
			delete(h.facts, x)
		}
	}
	h.at = max(h.at, n.At)
}

// Heard records that home has answered what it was asked at the time at.
func (a *Answers) Heard(name string, session uint64, at int64) {
	if h := a.homes[name]; h != nil && h.session == session {
		h.heard = max(h.heard, at)
	}
}

func (a *Answers) clear(h *home) {
	for _, x := range h.answers {
		a.remove(x)
	}
	for _, f := range h.facts {
		f.wrong = true
	}
	clear(h.facts)
}

// Trust says whether something that depends on one number of home is still true.
type Trust struct {
	home  *home
	fact  *fact
	until int64
}

// Trust returns a Trust in number, which came over a connection with the given session. at is the
// position in home's log, as in Vouch. It returns nil if the host has news that are later.
func (a *Answers) Trust(name string, session, at, number uint64, now int64) *Trust {
	h := a.homes[name]
	if h == nil || h.session != session || at < h.at {
		return nil
	}
	return &Trust{h, h.factOf(number), now + Life}
}

// Holds reports whether home still vouches for it. session belongs to the connection of the guest.
func (t *Trust) Holds(session uint64, now int64) bool {
	return t != nil && !t.fact.wrong && t.home.session == session && now-t.home.heard <= Silence && now <= t.until
}

// Release must be called when t is no longer needed.
func (t *Trust) Release() {
	if t != nil {
		t.home.release(t.fact)
	}
}

func (h *home) factOf(number uint64) *fact {
	if h.answers == nil {
		h.answers, h.facts = map[question]*answer{}, map[uint64]*fact{}
	}
	f := h.facts[number]
	if f == nil {
		f = &fact{number: number}
		h.facts[number] = f
	}
	f.uses++
	return f
}

func (h *home) release(f *fact) {
	if f.uses--; f.uses == 0 && !f.wrong {
		delete(h.facts, f.number)
	}
}

func (a *Answers) remove(x *answer) {
	delete(x.home.answers, x.of)
	a.old.Remove(x.at)
	a.used -= x.size()
	for _, f := range x.facts {
		x.home.release(f)
	}
}

// size is about how many bytes an answer takes.
func (x *answer) size() int { return 400 + len(x.of.Path) + len(x.out) + 16*len(x.facts) }

// Put keeps an answer that came over a connection with the given session of home's agent. out must
// not change later.
func (a *Answers) Put(name string, session uint64, v Vouch, q Question, ret int64, out []byte, now int64) {
	h := a.homes[name]
	view := v.view(q)
	if h == nil || h.session != session || v.At < h.at || view == 0 || len(v.Numbers) == 0 || len(v.Numbers) > MaxNumbers {
		return
	}
	of := question{view, q}
	if old := h.answers[of]; old != nil {
		a.remove(old)
	}
	x := &answer{home: h, of: of, ret: ret, out: out, until: now + Life}
	for _, n := range v.Numbers {
		x.facts = append(x.facts, h.factOf(n))
	}
	h.answers[of] = x
	x.at = a.old.PushFront(x)
	a.used += x.size()
	for a.used > a.most {
		a.remove(a.old.Back().Value.(*answer))
	}
}

func (v Vouch) view(q Question) uint64 {
	if q.Absolute() {
		return v.Root
	}
	return v.Cwd
}

// Get returns home's answer to a question, if it is still true. v has the view of the thread that
// asks, and session belongs to the connection of its guest.
func (a *Answers) Get(name string, session uint64, v Vouch, q Question, now int64) (ret int64, out []byte, ok bool) {
	h := a.homes[name]
	if h == nil || h.session != session || now-h.heard > Silence {
		return 0, nil, false
	}
	x := h.answers[question{v.view(q), q}]
	if x == nil {
		return 0, nil, false
	}
	wrong := now > x.until
	for _, f := range x.facts {
		wrong = wrong || f.wrong
	}
	if wrong {
		a.remove(x)
		return 0, nil, false
	}
	a.old.MoveToFront(x.at)
	return x.ret, x.out, true
}
