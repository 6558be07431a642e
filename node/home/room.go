package home

import (
	"fmt"
	"time"

	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/procfs"
	"mosix/node/api"
	"mosix/node/ferry"
)

// This file reserves memory for the returns of protected processes. While one waits for it, other copies move
// to the disk, and the balancer sends processes away.

const (
	// promiseTime is how long it takes until Options.Room shows the memory that a return has used.
	promiseTime = 3 * time.Second
	// headroom is the memory that returns leave free, in bytes. The other processes go on allocating.
	headroom = 16 << 20
	// refusalKept is how long a refused homecoming counts as waiting. It exceeds the pause between two attempts.
	refusalKept = 2 * recallAgain
)

// shortage is the memory that a homecoming has lacked.
type shortage struct {
	bytes uint64
	at    time.Time
}

// promise keeps so many bytes of memory for the return of a until done is called, if this node has them. A signal
// that may end the process does not wait.
func (a *away) promise(needed uint64) (done func(), ok bool) {
	if needed == 0 {
		return func() {}, true
	}
	release := func() { a.h.promised.Add(-int64(needed)) }
	free := a.h.Room()
	if a.h.promised.Add(int64(needed))+headroom <= int64(free) || len(a.urgentSignals()) > 0 {
		return func() { time.AfterFunc(promiseTime, release) }, true
	}
	release()
	return nil, false
}

// reserveMemory reports whether this node has the memory for a takeover, and keeps it until done is called and the
// process is as large as its guest was. Otherwise it warns once.
func (a *away) reserveMemory() (done func(), ok bool) {
	size, age := a.lastTraffic().Resident, time.Since(a.copies.describe().At)
	needed := max(a.onlyOnDisk(), a.growth(size))
	if release, ok := a.promise(needed); ok {
		a.wanted.Store(0)
		return func() {
			a.h.Spawn(func() {
				a.h.awaitRegrowth(a.r.id, size, age)
				release()
			})
		}, true
	}
	a.wanted.Store(int64(needed))
	if !a.lacksRoom {
		a.lacksRoom = true
		text := fmt.Sprintf("%s has lost %s, and waits until %s has %d MiB of free memory", a.r.id, a.where, a.h.Node, neededMiB(needed))
		a.h.Log.Warn(text, "process", a.r.id)
		a.h.Event(api.Event{Kind: api.EventHost, PID: a.r.id.PID, Home: a.h.Node, To: a.where, Text: text})
		a.shadow().TellUser("mosix: process " + text)
	}
	return nil, false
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

// reserveHomecoming is like reserveMemory for a homecoming. After a refusal the guest stays on its host. If the
// host kills it, its takeover waits. A guest without a copy would be lost, so it is never refused.
func (a *away) reserveHomecoming(offer ferry.Offer) (done func(), err error) {
	forCall := offer.Cause == api.CauseComeHome
	mustEnd := forCall && a.urged.Load() // a thread that waits for the move runs no signal handler
	if !a.copies.valid() || a.h.Closing() || mustEnd {
		return func() {}, nil
	}
	needed := a.onlyOnDisk()
	if needed > 0 || !forCall { // the promises of frequent forks would add up
		needed = max(needed, a.growth(offer.Bytes))
	}
	done, ok := a.promise(needed)
	if ok {
		a.refused.Store(nil)
		return done, nil
	}
	if offer.Cause != api.CauseBalancer { // such a move is not worth making room
		a.refused.Store(&shortage{needed, time.Now()})
	}
	err = &ferry.RefusedError{Refusals: a.lacksMemory("It cannot come home", needed)}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.noteFailureLocked(err)
	return nil, err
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
	if done, ok := a.promise(a.growth(size)); ok {
		done()
		return nil
	}
	_, err := k.store.ToDisk()
	return err
}

// growth returns by how many bytes a guest of this size exceeds its copy in memory, or 0 if headroom covers that.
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

func neededMiB(bytes uint64) uint64 { return (bytes+headroom)>>20 + 1 }

// lacksMemory returns the refusal whose sentence begins with what.
func (a *away) lacksMemory(what string, bytes uint64) image.Refusals {
	return image.Refusals{{What: api.RefusalHomeMemory, Why: fmt.Sprintf("%s until %s has %d MiB of free memory.", what, a.h.Node, neededMiB(bytes))}}
}

// awaited returns the bytes of memory for which the process waits, and the reason for users.
func (a *away) awaited() (bytes uint64, why image.Refusals) {
	done, ok := a.use()
	if !ok {
		return 0, nil
	}
	defer done()
	bytes = uint64(a.wanted.Load())
	if bytes > 0 && a.takeoverDue() != "" { // its host may answer again
		return bytes, a.lacksMemory(fmt.Sprintf("It has lost %s, and waits on disk", a.where), bytes)
	}
	last := a.refused.Load()
	if last != nil && time.Since(last.at) < refusalKept {
		return last.bytes, a.lacksMemory("It cannot come home", last.bytes)
	}
	return 0, nil
}

// WantedMemory returns the bytes of memory for which takeovers and homecomings wait.
func (h *Home) WantedMemory() (sum uint64) {
	for _, a := range h.aways() {
		bytes, _ := a.awaited()
		sum += bytes
	}
	return sum
}

// MarkShortage adds the reason to the process's row for mosixctl ps, if it waits for memory.
func (s *State) MarkShortage(row *api.Process) {
	if s.away == nil {
		return
	}
	_, why := s.away.awaited()
	row.Refusals = append(row.Refusals, why...)
}
