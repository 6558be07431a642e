package home

import (
	"errors"
	"fmt"
	"time"

	"mosix/internal/id"
	"mosix/internal/image"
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
	return stay.Need{Bytes: bytes, Free: a.h.Room(), Urgent: len(a.urgentSignals()) > 0}
}

// needOfTakeover returns the memory that the process needs until it is as large as its guest was.
func (a *away) needOfTakeover() stay.Need {
	return a.need(max(a.onlyOnDisk(), a.growth(a.lastTraffic().Resident)))
}

// awaitRegrowth waits while p repeats the work in which its guest grew to size. That work took at most the time repeated.
func (h *Home) awaitRegrowth(p id.Process, size uint64, repeated time.Duration) {
	const slowdown = 4 // of a home to which many guests have returned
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
func (a *away) warnShortage(bytes uint64) {
	text := fmt.Sprintf("%s has lost %s, and waits until %s has %d MiB of free memory", a.r.id, a.where, a.h.Node, neededMiB(bytes))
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
	k.reserved = size
	if _, onDisk := k.store.Bytes(); onDisk > 0 {
		return nil
	}
	need := a.need(a.growth(size))
	need.Free = a.h.Surplus() // a home that is short of memory would send its own processes away
	refusal := a.step(stay.CopyGrows{Need: need})
	if _, short := errors.AsType[*stay.Shortage](refusal); !short {
		return nil
	}
	_, err := k.store.ToDisk()
	return err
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

func neededMiB(bytes uint64) uint64 { return (bytes+stay.Headroom)>>20 + 1 }

// lacksMemory explains a shortage to users.
func (h *Home) lacksMemory(host id.Node, s *stay.Shortage) image.Refusals {
	what := "It cannot come home"
	if s.Takeover {
		what = fmt.Sprintf("It has lost %s, and waits on disk", host)
	}
	return image.Refusals{{What: api.RefusalHomeMemory, Why: fmt.Sprintf("%s until %s has %d MiB of free memory.", what, h.Node, neededMiB(s.Bytes))}}
}

// WantedMemory returns the bytes of memory for which takeovers and homecomings wait.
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
