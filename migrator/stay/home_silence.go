package stay

import (
	"time"

	"mosix/internal/id"
	"mosix/migrator"
)

// This file decides what home does when a host does not answer.

// A host renews the lease of each guest about every two seconds. It counts as silent after:
const (
	SilentWhenDead  = 3 * time.Second  // if gossip does not find it alive
	SilentAnyway    = 7 * time.Second  // if it speaks of no other guest either
	silentAlone     = 30 * time.Second // in any case
	silentWhenUrged = time.Second      // and four round trips, after an urgent signal for a protected guest
)

// silence is what home knows about the answers of a host. A signal is urgent if a user may have
// sent it to end the process.
type silence struct {
	heard     Time // the last frame about the guest
	urged     Time // the first urgent signal since then, or 0
	roundTrip time.Duration
	// found lasts until the next frame. Gossip can find a host alive before its guest has attached.
	found bool
}

func (s *silence) answerDue() Time { return s.urged + silentWhenUrged + 4*s.roundTrip }

// Heard says that a frame has arrived. If it is refused, the driver drops the frame and its connection.
type Heard struct{ Conn Conn }

func (e Heard) atHome(p *process) error {
	p.m.voices[p.host] = p.m.now
	if e.Conn != p.link.serving {
		return ErrStale
	}
	p.hear()
	return nil
}

func (p *process) hear() {
	p.silence.heard = p.m.now
	p.silence.urged = 0
	p.silence.found = false
	p.takeover.hostLost = false
}

// Urged says that an urgent signal was sent to the guest. The host answers it at once.
type Urged struct{}

func (Urged) atHome(p *process) error {
	p.awaitAnswer()
	p.examineIfInDoubt()
	return nil
}

func (p *process) awaitAnswer() {
	if p.silence.urged == 0 {
		p.silence.urged = p.m.now
	}
}

// Woke says that home was suspended, or that its agent did not run. That time counts for leases, but
// not as silence, and not against a Recall. It names no process.
type Woke struct{ After time.Duration }

func (e Woke) atHome(p *process) error {
	shift := func(t *Time) {
		if *t != 0 {
			*t = min(*t+e.After, p.m.now)
		}
	}
	for _, x := range p.m.processes {
		shift(&x.silence.heard)
		shift(&x.silence.urged)
		shift(&x.inquiry.denied)
		for _, r := range x.recalls {
			shift(&r.began)
		}
	}
	return nil
}

func (Tick) atHome(p *process) error {
	p.alarm.tick(p.m.now)
	p.examineIfInDoubt()
	return nil
}

// examineIfInDoubt asks for the facts, unless all is well. They are too expensive to read at each event.
func (p *process) examineIfInDoubt() {
	answers := p.link.serving != 0 && p.silence.urged == 0 && p.m.now-p.silence.heard < SilentWhenDead
	well := answers && p.hasLease() && p.takeover.why == ""
	if !well && !p.isBeingRebuilt() {
		p.do(Examine{})
	}
}

// isBeingRebuilt reports whether a homecoming or a takeover has the shadow. Silence then means nothing.
func (p *process) isBeingRebuilt() bool {
	return p.phase.In(Landing, Ready, Restoring) || p.takeover.running
}

// Examined has the facts that Examine asks for. Only this event begins a takeover, or acts on the
// end of a lease. If the shadow has ended, the driver reports that instead.
type Examined struct {
	HostAlive bool // as gossip says
	RoundTrip time.Duration
	Freezer   bool // its control group is frozen, so the shadow can do nothing
	Locks     bool // it has a file lock
	CopiedAt  Time
	Need      Need // of a takeover; its signals are set for each process
}

func (e Examined) atHome(p *process) error {
	if p.isBeingRebuilt() || p.phase.In(Parked, Ending) {
		return nil
	}
	p.silence.roundTrip = e.RoundTrip
	if e.Need.Urgent && p.link.serving == 0 { // the signal waits for a connection
		p.awaitAnswer()
	}
	silent := p.isSilent(e)
	p.silence.found = p.silence.found || silent
	p.takeover.hostLost = silent || !p.hasLease()
	switch {
	case p.isTakeoverDue():
		p.takeOver(e)
	case p.phase == TakingOver: // its guest is dismissed, and now its copy is lost
		p.lose()
	case !p.isOpen(): // the end of the move examines it again
	case !p.hasLease():
		p.expire()
	case e.Need.Fatal != 0 && p.silence.urged != 0 && p.outage() != nil:
		p.endBySignal(e.Need.Fatal)
	default:
		p.inquire(e.HostAlive)
	}
	return nil
}

func (p *process) endBySignal(signal int) {
	p.change(Ending)
	p.disconnect()
	p.do(EndBySignal{signal})
}

func (p *process) isSilent(e Examined) bool {
	s, now := &p.silence, p.m.now
	quiet := now - s.heard
	urged := s.urged != 0 && p.isProtected()
	if quiet < SilentWhenDead {
		return urged && now >= s.answerDue()
	}
	// On a full link one connection can stall for seconds, while the others show that the host lives.
	hostQuiet := min(quiet, now-p.m.voices[p.host])
	down := hostQuiet >= SilentAnyway || hostQuiet >= SilentWhenDead && !e.HostAlive
	// Users of SQLite commonly give up on a lock after 5 s, and this takeover repeats little work.
	blocksOthers := e.Locks && p.isProtected() && s.heard-e.CopiedAt <= SilentWhenDead
	return urged || down || blocksOthers || quiet >= silentAlone
}

// silenceDeadlines leaves the silence of a connected host to the regular Tick, so that an idle agent sleeps.
func (p *process) silenceDeadlines() []Time {
	s := &p.silence
	if p.link.serving != 0 && s.urged == 0 && len(p.recalls) == 0 {
		return nil
	}
	all := []Time{s.heard + SilentWhenDead, s.heard + SilentAnyway, p.inquiry.next}
	if s.urged != 0 {
		all = append(all, s.answerDue())
	}
	return all
}

// Outage says that the host of a process without a copy is silent.
type Outage struct {
	Host    id.Node
	Since   Time
	Until   Time
	Resumes bool // at Until the process continues at home; otherwise its guest is killed
}

func (o *Outage) Error() string { return string(o.Host) + " does not answer" }

func (p *process) outage() *Outage {
	if !p.silence.found || p.isProtected() || p.isBeingRebuilt() {
		return nil
	}
	o := &Outage{Host: p.host, Since: p.silence.heard, Until: p.leaseEnd, Resumes: p.phase.In(Unconfirmed, Undecided)}
	if !o.Resumes {
		o.Until -= migrator.Margin
	}
	return o
}

// inquiry asks a host that does not attach whether it still has the guest. If not, home need not
// wait for the end of the lease. The guest may never have got its lease, or the host was restarted.
type inquiry struct {
	next     Time // of the next question
	open     bool // a question has no answer yet
	outdated bool // the guest was heard after that question
	denied   Time // the first of the denials in a row, or 0
	believed bool // a denial has ended the lease
}

const (
	inquireUnconfirmed = 500 * time.Millisecond
	inquireAway        = 3 * time.Second
	// denialTime is how long a host must deny a guest that has run. A new agent there first reports
	// the guests that have ended without an agent.
	denialTime = 5 * time.Second
)

func (p *process) inquire(hostAlive bool) {
	q := &p.inquiry
	if p.link.serving != 0 || q.open || p.m.now < q.next {
		return
	}
	switch {
	case p.phase == Unconfirmed:
		q.next = p.m.now + inquireUnconfirmed
	case p.phase == Away && hostAlive:
		q.next = p.m.now + inquireAway
	default:
		q.denied = 0
		return
	}
	q.open = true
	q.outdated = false
	p.do(Inquire{})
}

// forgetInquiry follows a sign that the guest exists. A denial counts only for its own outage.
func (p *process) forgetInquiry() {
	p.inquiry = inquiry{next: p.m.endOf(p.m.leases.Short), open: p.inquiry.open, outdated: true}
}

// Inquired has the result of Inquire.
type Inquired struct{ Answered, HasGuest bool }

func (e Inquired) atHome(p *process) error {
	q := &p.inquiry
	q.open = false
	if !e.Answered {
		return nil
	}
	if e.HasGuest || q.outdated || p.link.serving != 0 || !p.isOpen() {
		q.denied = 0
		return nil
	}
	if q.denied == 0 {
		q.denied = p.m.now
	}
	if p.phase == Unconfirmed || p.m.now-q.denied > denialTime {
		q.believed = true
		p.setLeaseEnd(p.m.now)
		p.examineIfInDoubt()
	}
	return nil
}
