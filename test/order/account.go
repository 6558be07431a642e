package order

import (
	"fmt"
	"slices"
	"syscall"

	"mosix/homeproxy"
	"mosix/homeproxy/homeend"
	"mosix/homeproxy/ledger"
	"mosix/internal/abi"
)

// This file has the laws about home's wishes for copies, and about its account of descriptors.

// need says how soon the journal's entry at a position needs a copy.
type need struct {
	at      int64
	urgency homeend.Urgency
}

// account is what the laws know about one homeend.Machine.
type account struct {
	needs   []need
	lastCut int64
	opened  int32                 // the last descriptor of Opened
	forgot  [mostThreads + 1]bool // Forget has got this thread's close or dup3
}

func (h *home) Opened(fd int32) { h.opened = fd }

func (h *home) Forget(r homeproxy.Request) {
	if r.Nr == abi.SysClose {
		h.forgot[r.Args[0]-fdWatched] = true
	} else if r.Nr == abi.SysDup3 {
		h.forgot[r.Args[1]-fdAlias] = true
	}
}

// noteEntry is called for each new entry of the journal.
func (h *home) noteEntry(e ledger.Entry) {
	switch e.Kind {
	case ledger.Cut:
		h.lastCut = e.At
	case ledger.Signal:
		h.needs = append(h.needs, need{e.At, homeend.Soon})
	}
}

// changeInput changes a file at which the guest has looked since the last cut, if there is one.
func (h *home) changeInput() {
	all, cut := h.m.Inputs()
	i := slices.IndexFunc(all, func(e ledger.Entry) bool { return e.At >= cut })
	if i >= 0 {
		h.needs = append(h.needs, need{all[i].At, homeend.Urgent})
		h.m.WantCopy(homeend.Urgent)
	}
}

// checkWishes checks that the host knows how soon home needs a copy, unless one is on its way.
func (h *home) checkWishes() {
	if h.link == nil || h.link.copying || !h.m.Protects() {
		return
	}
	for _, n := range h.needs {
		if n.at < h.lastCut {
			n.urgency = min(n.urgency, homeend.Soon)
		}
		if n.at >= h.Cut && h.link.asked < n.urgency {
			broken(LawPrompt, fmt.Sprintf("home has asked with urgency %d, but needs %d", h.link.asked, n.urgency))
		}
	}
}

// checkWish is called when home asks for a copy.
func (l *link) checkWish(u homeend.Urgency) {
	if u <= l.asked {
		broken(LawNeedless, "home asks twice for one copy")
	}
	l.asked = u
	if u > homeend.Soon && l.home.w.had[inputChanges] == 0 {
		broken(LawNeedless, "home hurries a copy although no input has changed")
	}
}

// checkStart is called when the stub gets the call of k.
func (h *home) checkStart(k *work) {
	if k.Seq == 0 {
		return
	}
	h.checkAdmitted(k)
	switch {
	case k.Nr == syscall.SYS_GETSID:
		broken(LawOnce, "the shadow makes a call that is exact only at home")
	case k.prepares && h.freeing:
		broken(LawOnce, "a call uses memory that the shadow frees")
	case !h.m.Protects():
	case k.Nr == abi.SysMunmap && h.snapshot.open[k.In[0].Data[0]]:
		broken(LawFinal, "the shadow unmaps a file that the copy maps")
	case (k.Nr == abi.SysDup3 || k.Nr == abi.SysClose && h.things.open[k.Args[0]]) && !h.forgot[k.s.tid] && h.w.had[homeDies] == 0:
		broken(LawOnce, "home remembers a descriptor that is closed")
	}
	h.forgot[k.s.tid] = false
}
