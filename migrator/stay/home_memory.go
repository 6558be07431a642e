package stay

import "time"

// This file decides when a shadow frees its memory. That begins only in the phase Away. Earlier the
// process may need the pages to continue, and later new ones arrive.

// memory is the state of a shadow's private memory.
type memory struct {
	pages    pages
	when     occasion
	job      job
	result   pages // of the job
	patience Time  // until when a homecoming or a takeover waits for the running job
}

type pages uint8

const (
	pagesIntact pages = iota // as the process has left them, or not known
	pagesHidden              // inaccessible, but kept for the copy
	pagesFreed
	pagesMixed // a homecoming has written among the old ones; they are never freed
)

// occasion says when the memory will be freed.
type occasion uint8

const (
	never      occasion = iota
	onConnect           // the guest has its long lease
	onContinue          // a stopped shadow makes no calls
	atOnce
)

// job is the state of the shadow's calls that free memory.
type job uint8

const (
	jobNone    job = iota
	jobGranted     // the driver is about to start them
	jobRunning
)

const (
	freeingTime = 5 * time.Second // a signal may stop the shadow halfway
	freeAgain   = time.Second
)

func (m *memory) connected(stopped bool) {
	switch {
	case m.when != onConnect:
	case stopped:
		m.when = onContinue
	default:
		m.when = atOnce
	}
}

func (p *process) mayFree() bool { return p.phase == Away && p.memory.job == jobNone }

func (p *process) awaitsFreeing() bool {
	return p.memory.job == jobGranted || p.memory.job == jobRunning && p.m.now < p.memory.patience
}

func (m *memory) grantJob(result pages) {
	m.job = jobGranted
	m.result = result
}

func (p *process) freeMemoryIfDue() {
	m := &p.memory
	if m.when != atOnce || !p.mayFree() {
		return
	}
	m.when = never
	goal := pagesFreed
	if p.isProtected() {
		goal = pagesHidden
	}
	if m.pages != goal && m.pages != pagesMixed {
		m.grantJob(goal)
		p.do(FreeMemory{Hide: goal == pagesHidden})
	}
}

// Continued says that no signal stops the shadow any more.
type Continued struct{}

func (Continued) atHome(p *process) error {
	if p.memory.when == onContinue {
		p.memory.when = atOnce
	}
	return nil
}

// ShadowIdle follows AwaitIdle. The pages of the dropped copy can now be freed.
type ShadowIdle struct{}

func (ShadowIdle) atHome(p *process) error {
	p.memory.when = atOnce
	return nil
}

// HidePages asks whether the driver may perform FreeMemory with Hide, to prepare DropPages.
type HidePages struct{}

func (HidePages) atHome(p *process) error {
	if !p.mayFree() || !p.isProtected() || p.memory.pages != pagesIntact {
		return ErrNotNow
	}
	p.memory.grantJob(pagesHidden)
	return nil
}

// DropPages asks whether the driver may free pages that FreeMemory has spared. They are on disk now,
// or no longer shared after a fork. The same events follow as after FreeMemory.
type DropPages struct{}

func (DropPages) atHome(p *process) error {
	m := &p.memory
	if !p.mayFree() || m.pages == pagesIntact || m.pages == pagesMixed {
		return ErrNotNow
	}
	m.grantJob(m.pages)
	return nil
}

// FreeingBegan says that the shadow has got the calls. FreeingEnded may overtake it.
type FreeingBegan struct{}

func (FreeingBegan) atHome(p *process) error {
	if p.memory.job == jobGranted {
		p.memory.job = jobRunning
		p.memory.patience = p.m.now + freeingTime
	}
	return nil
}

// FreeingEnded says that the shadow has made the calls.
type FreeingEnded struct{}

func (FreeingEnded) atHome(p *process) error {
	if p.memory.job != jobNone { // otherwise a homecoming has not waited for it
		p.memory.job = jobNone
		p.memory.pages = p.memory.result
		p.examineIfInDoubt()
	}
	return nil
}

// FreeingFailed says that the shadow is stopped, or has no idle thread.
type FreeingFailed struct{}

func (FreeingFailed) atHome(p *process) error {
	p.memory.job = jobNone
	if p.copy == copyDropped && p.memory.pages != pagesFreed { // home may be short of memory
		p.do(AwaitIdle{Pause: freeAgain})
	}
	p.examineIfInDoubt()
	return nil
}
