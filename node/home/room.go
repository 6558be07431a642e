package home

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/migrator/stay"
	"mosix/node/api"
	"mosix/node/ferry"
)

// This file measures the memory for the returns of protected processes. While one waits for it, other copies move
// to the disk, and the balancer sends processes away.

// need compares so many bytes with the free memory of this node.
func (a *away) need(bytes uint64) stay.Need {
	if bytes == 0 {
		return stay.Need{}
	}
	n := stay.Need{Bytes: bytes, Free: a.h.Room()}
	n.Urgent, n.Fatal = a.urgency()
	return n
}

// bytesOfTakeover returns the memory that the process needs until it is as large as its guest was.
func (a *away) bytesOfTakeover() uint64 {
	return max(a.onlyOnDisk(), a.growth(a.lastTraffic().Resident))
}

// slowdown is how many times as long repeated work may take at a home to which many guests have returned.
const slowdown = 4

// awaitRegrowth waits while p repeats the work in which its guest grew to size. That work took at most the time repeated.
func (h *Home) awaitRegrowth(p id.Process, size uint64, repeated time.Duration) {
	late := time.Now().Add(slowdown * repeated)
	for IsAlive(p) && h.find(p) == nil && time.Now().Before(late) {
		st, err := procfs.Default.Status(int(p.PID))
		if err != nil || st.VMRSSBytes+leastSpill >= size {
			return
		}
		if !h.sleep(time.Second, nil) {
			return
		}
	}
}

// warnShortage performs WarnShortage.
func (a *away) warnShortage(s stay.Shortage) {
	what := fmt.Sprintf("has lost %s, and waits", a.where)
	if s.Copy {
		what = "has no room for its next copy, and its output waits"
	}
	text := fmt.Sprintf("%s %s %s", a.r.id, what, a.h.untilRoom(&s))
	a.h.Log.Warn(text, "process", a.r.id)
	a.h.Event(api.Event{Kind: api.EventHost, PID: a.r.id.PID, Home: a.h.Node, To: a.where, Text: text})
	a.shadow().TellUser("mosix: process " + text)
}

// needOfHomecoming returns the memory for which a homecoming must wait.
func (a *away) needOfHomecoming(offer ferry.Offer) stay.Need {
	if !a.checkCopy() || a.h.Closing() {
		return stay.Need{}
	}
	needed := a.onlyOnDisk()
	if needed > 0 || offer.Cause != api.CauseComeHome { // the promises of frequent forks would add up
		needed = max(needed, a.growth(offer.Bytes))
	}
	return a.need(needed)
}

// reserveCopyLocked sends the arriving copy to the disk if memory lacks room for what the guest has grown. Copies arrive
// faster than tendCopies notices a shortage. The caller holds copies.mu.
func (a *away) reserveCopyLocked() error {
	k, size := &a.copies, a.lastTraffic().Resident
	if size <= k.reserved+leastSpill {
		return nil
	}
	if k.store.StagesOnDisk() {
		return nil
	}
	need := stay.Need{Bytes: a.growth(size), Free: a.h.Surplus()} // a home that is short of memory would send its own processes away
	refusal := a.step(stay.CopyGrows{Need: need})
	if _, short := errors.AsType[*stay.Shortage](refusal); short {
		_, err := k.store.ToDisk()
		return err
	}
	k.reserved = size
	return nil
}

// growth returns by how many bytes a guest of this size exceeds its copy in memory, or 0 if stay.Headroom covers that.
func (a *away) growth(size uint64) uint64 {
	const largest = 1 << 47                         // a host may report any size
	st, _ := procfs.Default.Status(int(a.r.id.PID)) // a process that has ended has no memory
	overlay, _ := a.copies.store.Bytes()
	held := st.VMRSSBytes + overlay
	if size <= held+leastSpill {
		return 0
	}
	return min(size-held, largest)
}

// untilRoom says what ends a shortage.
func (h *Home) untilRoom(s *stay.Shortage) string {
	text := fmt.Sprintf("until %s has %d MiB of free memory", h.Node, (s.Bytes+stay.Headroom)>>20+1)
	if s.Copy {
		text += ", or more room on the disk of " + h.CopyDir
	}
	return text
}

// preferToOOMKiller makes the kernel kill this process rather than another one, until undo is called. It precedes
// a return for which home lacks the memory.
func (a *away) preferToOOMKiller() (undo func()) {
	pid := int(a.r.id.PID)
	set := func(score int) {
		if err := kern.SetOOMScore(pid, score); err != nil {
			a.h.Log.Warn("cannot set the oom_score_adj of a process", "process", a.r.id, "err", err)
		}
	}
	text, _ := procfs.Default.Read(pid, "oom_score_adj") // empty if the process has ended
	own, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil {
		return func() {}
	}
	set(kern.OOMFirst)
	return func() {
		if IsAlive(a.r.id) {
			set(own)
		}
	}
}

// lacksMemory explains a shortage to users.
func (h *Home) lacksMemory(host id.Node, s *stay.Shortage) image.Refusals {
	what := "It cannot come home"
	switch {
	case s.Takeover:
		what = fmt.Sprintf("It has lost %s, and waits on disk", host)
	case s.Copy:
		what = "Its next copy, and so its output, waits"
	}
	return image.Refusals{{What: api.RefusalHomeMemory, Why: what + " " + h.untilRoom(s) + "."}}
}

// WantedMemory returns the bytes of memory for which takeovers, homecomings and copies wait.
func (h *Home) WantedMemory() (sum uint64) {
	for _, a := range h.aways() {
		short := a.view().Shortage
		if short != nil {
			sum += short.Bytes
		}
	}
	return sum
}

// MarkShortage adds the reason to the process's row for mosixctl ps, if it waits for memory.
func (s *State) MarkShortage(row *api.Process) {
	if s.view.Shortage != nil {
		row.Refusals = append(row.Refusals, s.away.h.lacksMemory(s.Where, s.view.Shortage)...)
	}
}
