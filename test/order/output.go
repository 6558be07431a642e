package order

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/homeend"
	"mosix/homeproxy/ledger"
	"mosix/internal/abi"
	"mosix/internal/wire"
)

// This file has the laws about the time at which held output appears, and about its errors.

// need says how soon the journal's entry at a position needs a copy.
type need struct {
	at      int64
	urgency homeend.Urgency
}

// output is what the laws know about the held calls of one homeend.Machine.
type output struct {
	needs        []need
	announced    map[wire.CancelBody]bool // by Holds
	lastCut      int64
	earlierCut   int64 // of the copy before the present one
	opened       int32 // the last descriptor of Opened
	writingAt    int64 // position of the last held call that the shadow has got
	writingSince time.Duration
	commitAt     time.Duration
	signalled    bool // the sender of a signal waits for the next output
	ending       bool // a signal has asked the process to end
	endingSince  time.Duration
	answeredAt   time.Duration // the last output after a signal
	lastAnswer   int64         // position of the last output soon after that
	relays       [descriptors]bool
	forgot       [mostThreads + 1]bool // Forget has got this thread's close or dup3
}

func (h *home) Holds(e ledger.Entry) { h.announced[keyOf(e)] = true }

func (h *home) Made(e ledger.Entry, all bool) {
	if all == h.m.HoldsFor(e.File) {
		broken(LawPrompt, "the shadow mistakes the end of a file's held calls")
	}
}

func (h *home) Opened(fd int32) { h.opened = fd }

func keyOf(e ledger.Entry) wire.CancelBody { return wire.CancelBody{TID: e.TID, Seq: e.Seq} }

func (h *home) Forget(r homeproxy.Request) {
	if r.Nr == abi.SysClose {
		h.forgot[r.Args[0]-fdWatched] = true
	} else if r.Nr == abi.SysDup3 {
		h.forgot[r.Args[1]-fdAlias] = true
	}
}

func (*home) UrgencyOf(e ledger.Entry) homeend.Urgency {
	switch kindOf(uint64(e.FD)) {
	case fdPipe:
		return homeend.Soon
	case fdOther:
		return homeend.Whenever
	}
	return homeend.Later
}

// noteEntry is called for each new entry of the journal.
func (h *home) noteEntry(e ledger.Entry) {
	switch {
	case e.Kind == ledger.Cut:
		h.lastCut = e.At
	case e.Kind == ledger.Signal:
		h.needs = append(h.needs, need{e.At, homeend.Soon})
	case e.IsOutput() && h.signalled && !e.Empties():
		h.needs = append(h.needs, need{e.At, homeend.Urgent})
	case e.IsInput() && h.m.HoldsFor(e.File) && h.link != nil && h.link.asked < homeend.Pressing && !h.link.copying: // see Peek
		h.needs = append(h.needs, need{e.At, homeend.Pressing})
	case e.Kind == ledger.Held:
		h.needs = append(h.needs, need{e.At, h.UrgencyOf(e)})
	}
	if h.signalled && e.IsOutput() {
		h.answeredAt = h.w.now
	}
	if e.IsOutput() && h.w.now <= h.answeredAt+time.Second/2 {
		h.lastAnswer = e.At
	}
	h.signalled = h.signalled && !e.IsOutput()
	if e.Empties() && h.streams[e.FD] != "" {
		h.After(time.Second/8, func() { h.noteLoneTruncation(e) })
	}
}

// noteLoneTruncation hurries a truncation without new content. It would discard what other processes append.
func (h *home) noteLoneTruncation(e ledger.Entry) {
	if !slices.ContainsFunc(h.journal, func(x ledger.Entry) bool { return x.At > e.At && x.IsOutput() && x.File == e.File }) {
		h.needs = append(h.needs, need{e.At, homeend.Urgent})
	}
}

// readerWaits lets another process wait for the leader's log.
func (h *home) readerWaits() {
	f := h.Describe(fdLog + int32(leader)).File
	for _, e := range h.journal {
		if e.Kind == ledger.Held && e.File == f && h.w.had[homeDies] == 0 {
			h.needs = append(h.needs, need{e.At, homeend.Soon})
		}
	}
	h.m.Awaited(f)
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
	w := l.home.w
	if u <= l.asked {
		broken(LawNeedless, "home asks twice for one copy")
	}
	l.asked = u
	answers := w.had[signalsProcess] > 0 && l.home.lastAnswer >= l.home.Cut
	if u > homeend.Soon && !answers && w.onlyFaults(copies, signalsTimer, signalsProcess, readerWaits) && w.callsOnly("log", "other", "pipe", "send", "ask") {
		broken(LawNeedless, "home hurries a copy for which no process waits")
	}
}

// checkOutput is called when the shadow gets the held call e.
func (h *home) checkOutput(e ledger.Entry) {
	if e.At != h.writingAt {
		h.writingAt, h.writingSince = e.At, h.w.now
	}
	if !h.announced[keyOf(e)] {
		broken(LawPrompt, "the shadow was not told of a held call")
	}
	if h.y.lateError != 0 && e.IsOutput() && uint64(e.FD) != h.y.lateError {
		broken(LawErrors, "output to another file follows")
	}
	calm := h.w.onlyFaults(copies, ticks, readerWaits) && h.w.callsOnly("log", "other", "truncate", "ask") && !h.exits
	if !e.Empties() || !calm || e.At < h.earlierCut {
		return
	}
	for _, x := range h.journal {
		switch {
		case x.Kind != ledger.Held || x.At <= e.At || x.File != e.File:
		case x.Empties():
			return
		case x.At >= h.Cut:
			broken(LawSaves, "its new content is held")
		}
	}
	if h.w.now == h.commitAt {
		broken(LawSaves, "the program has had no time to go on")
	}
}

// disk is the disk of the logs.
type disk struct {
	isFull  bool // the next held write fails
	reserve bool // unless this is used
}

// failsOnDisk reports whether the call of s gets ENOSPC.
func (s *stub) failsOnDisk() bool {
	return s.own && s.call.Nr == abi.SysWrite && kindOf(s.call.Args[0]) == fdLog && s.y.w.things.disk.isFull
}

func (h *home) UseReserve() bool {
	had := h.disk.reserve
	if had {
		h.disk = disk{}
	}
	return had
}

// keepError keeps the error of a held write to fd.
func (h *home) keepError(fd uint64) {
	if h.disk.reserve {
		broken(LawNeedless, "a held write fails although space is reserved for it")
	}
	h.y.lateError = fd
	h.failed[fd] = true
}

func (h *home) HasLateError() bool { return h.y.lateError != 0 }

func (h *home) ReturnsLateError(nr uint32, args [6]uint64) bool {
	return nr == abi.SysWrite && args[0] == h.y.lateError
}

func (h *home) Fail(int) {
	if !h.HasLateError() {
		broken(LawNeedless, "home ends the process without an error")
	}
	if !h.exits && h.w.had[journalFull] == 0 {
		broken(LawErrors, "the next agent would not know of the end")
	}
	h.w.ended = true
}

// checkStart is called when the stub gets the call of k.
func (h *home) checkStart(k *work) {
	if k.Nr == abi.SysWrite && h.relays[k.Args[0]] {
		broken(LawOnce, "a write overtakes one that the agent makes")
	}
	if k.Seq == 0 {
		return
	}
	h.checkAdmitted(k)
	recorded := func(kind ledger.Kind) bool {
		return slices.ContainsFunc(h.journal, func(e ledger.Entry) bool { return e.Kind == kind && e.At >= h.Cut })
	}
	switch {
	case k.Nr == syscall.SYS_GETSID:
		broken(LawOnce, "the shadow makes a call that is exact only at home")
	case k.prepares && h.freeing:
		broken(LawOnce, "a call uses memory that the shadow frees")
	case k.Nr == abi.SysExitGroup && h.HasLateError() && h.exits && !h.w.ended:
		broken(LawErrors, "the process exits as if all was written")
	case !h.m.Protects():
	case k.Nr == abi.SysSendto && h.HasLateError():
		broken(LawErrors, "the process sends a message")
	case k.Nr == syscall.SYS_UMASK && k.Copy == 0 && h.m.Holds():
		broken(LawOnce, "a load from anchored memory overtakes held output")
	case k.Nr == abi.SysRtSigaction && !recorded(ledger.Swaps):
		broken(LawFinal, "the journal lacks a new signal action")
	case (k.Nr == abi.SysDup3 || k.Nr == abi.SysClose && h.things.open[k.Args[0]]) && !h.forgot[k.s.tid] && h.w.had[homeDies] == 0:
		broken(LawOnce, "home remembers a descriptor that is closed")
	}
	h.forgot[k.s.tid] = false
}

// killShadow is SIGKILL. The agent must still write all output of the copy, and none that a takeover has undone.
func (h *home) killShadow() {
	h.w.ended = true
	left, begun := h.m.Ended()
	if !h.taking && !h.HasLateError() && len(left) != h.m.HeldCalls() || h.m.Forwards() {
		broken(LawOnce, "the end of a process loses held calls")
	}
	streams := h.streams
	for _, e := range left {
		if h.HasLateError() || h.taking && e.At >= h.Cut && h.w.had[homeDies] == 0 {
			broken(LawFinal, "the agent makes a held call that no longer counts")
		}
		if e.Empties() {
			streams[e.FD] += truncation
		} else if e.IsOutput() {
			streams[e.FD] += string(e.Data)
		}
	}
	for fd := fdLog; fd < fdPipe && !begun && !h.HasLateError() && h.w.had[skipsSerial] == 0; fd++ {
		if !h.failed[fd] && !strings.HasPrefix(streams[fd], h.snapshot.streams[fd]) {
			broken(LawOnce, "the output of a killed process is lost or doubled")
		}
	}
}
