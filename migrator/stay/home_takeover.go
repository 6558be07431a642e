package stay

import (
	"cmp"
	"time"
)

// A takeover does not wait for the end of the lease. A guest that still runs has effects only
// through home, which serves it no more.

// takeoverAgain is the pause after a takeover has failed.
const takeoverAgain = time.Second

type takeover struct {
	why      string // the reason of the first WantTakeover, or ""
	hostLost bool   // the host is silent, or the lease has ended; a frame takes that back
	running  bool   // the driver performs TakeOver
	retry    Time
	lacks    uint64 // bytes of memory for which it waits
	warned   bool
}

// WantTakeover says that the guest cannot go on, for example because it was killed. No homecoming
// begins after it. Why completes the sentence "It continues at home, because".
type WantTakeover struct{ Why string }

func (e WantTakeover) atHome(p *process) error {
	p.wantTakeover(e.Why)
	return nil
}

func (p *process) wantTakeover(why string) {
	if !p.isProtected() { // only a homecoming can save it
		return
	}
	p.takeover.why = cmp.Or(p.takeover.why, why)
	p.examineIfInDoubt()
}

func (p *process) isTakeoverDue() bool {
	return p.isProtected() && (p.phase == TakingOver || p.takeover.why != "" || p.takeover.hostLost)
}

// takeOver begins or repeats the takeover that is due, unless it must wait.
func (p *process) takeOver(e Examined) {
	t := &p.takeover
	if e.Freezer || p.reserved.Order != 0 || p.m.now < t.retry || p.awaitsFreeing() {
		return
	}
	if p.phase == Returning { // HomecomingFailed examines it again
		p.do(BreakOff{Offer: p.homecoming.Order})
		return
	}
	short := !p.m.promises.leave(e.Need, p.m.now)
	if short && e.Need.Fatal != 0 {
		t.lacks = 0
		p.endBySignal(e.Need.Fatal)
		return
	}
	if short && !e.Need.Urgent { // the phase stays, so a host that answers again keeps its guest
		t.lacks = e.Need.Bytes
		if !t.warned {
			t.warned = true
			p.do(WarnShortage{Shortage{Bytes: t.lacks, Takeover: true}})
		}
		return
	}
	p.promise(e.Need.Bytes)
	if p.phase != TakingOver {
		p.change(TakingOver)
	}
	t.lacks = 0
	t.running = true
	p.disconnect()
	p.do(TakeOver{Why: t.why, Heard: p.silence.heard, Overdraws: short})
}

// Rebuilt says that the shadow has the memory of the copy, and the region its image.
type Rebuilt struct{}

func (Rebuilt) atHome(p *process) error {
	p.change(Restoring)
	return nil
}

// TakeoverFailed ends an attempt. The guest stays dismissed, and home tries again.
type TakeoverFailed struct{}

func (TakeoverFailed) atHome(p *process) error {
	p.takeover.running = false
	p.takeover.retry = p.m.now + takeoverAgain
	p.releasePromise()
	p.examineIfInDoubt()
	return nil
}
