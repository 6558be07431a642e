// Package boost lets individual threads of other processes run before all ordinary threads, even if
// their cgroup has used up its CPU quota. Its one invariant: a boost changes no attribute of the
// thread, and never outlasts this program.
//
// A booster is a thread of this program with a real-time priority. It waits for a
// priority-inheritance futex that names the boosted thread as its owner (kern.AwaitOwner). The
// kernel then gives the owner the booster's priority. The boost also ends when the owner's process
// calls execve.
package boost

import (
	"cmp"
	"os"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"

	"mosix/internal/kern"
	"mosix/internal/proctext"
)

// Boost is the raised priority of one thread.
type Boost struct {
	word  uint32        // the futex: TID of the thread, or 0 when the boost must end
	by    int           // TID of the booster; 0 before and after the boost. boosters.mu guards it
	used  atomic.Uint64 // the value of boosters.uses at the last Start or Renew
	ended atomic.Bool
}

type boosters struct {
	most int           // number of boosts at a time
	uses atomic.Uint64 // counts the calls of Start and Renew

	mu     sync.Mutex
	active []*Boost
	idle   []chan *Boost // work channels of the idle boosters
	count  int           // number of boosters, idle or busy
	denied bool          // the kernel does not allow this program to boost threads
}

// Each boost costs a thread of this program.
var all = boosters{most: 512}

// Check returns an error if the kernel does not allow this program to boost threads.
func Check() (err error) {
	kern.OnDyingThread(func() { err = kern.RealTime(0, true) })
	return err
}

// Start boosts thread tid. It returns nil if it cannot, or if the boost is not Harmless. At the limit it ends
// the boost that was not renewed for the longest time, because that thread probably sleeps.
func Start(tid int) *Boost {
	if !Harmless(tid) {
		return nil
	}
	return all.start(tid)
}

// Harmless reports whether thread tid has no RLIMIT_RTTIME. The kernel counts a boost against that
// limit, and then sends SIGXCPU or SIGKILL. A hard limit is never below the soft one.
func Harmless(tid int) bool {
	if soft, err := kern.SoftLimit(tid, kern.LimitRTTime); err == nil {
		return soft == proctext.Unlimited
	}
	f, err := kern.OpenPlain("/proc/"+strconv.Itoa(tid)+"/limits", os.O_RDONLY)
	if err != nil {
		return false
	}
	defer f.Close()
	var text [2048]byte // the file has 1,323
	limits, err := proctext.ParseLimits(text[:kern.ReadStart(f, text[:])])
	return err == nil && limits[kern.LimitRTTime].Soft == proctext.Unlimited
}

// Renew notes that the boost is needed now. It returns false if x is nil, or was ended by End or Start.
func (x *Boost) Renew() bool { return x != nil && all.renew(x) }

func (b *boosters) renew(x *Boost) bool {
	x.used.Store(b.uses.Add(1))
	return !x.ended.Load()
}

// End ends the boost; x may be nil. When End returns, the thread has its own priority again.
func (x *Boost) End() {
	if x != nil {
		all.end(x)
	}
}

func (b *boosters) start(tid int) *Boost {
	b.mu.Lock()
	defer b.mu.Unlock()
	x, n := &Boost{word: uint32(tid)}, len(b.idle)
	switch {
	case b.denied || n == 0 && b.count == 2*b.most: // a booster needs a moment to become idle
		return nil
	case n > 0:
		b.idle[n-1] <- x
		b.idle = b.idle[:n-1]
	default:
		b.count++
		work := make(chan *Boost, 1)
		work <- x
		go b.serve(work)
	}
	if len(b.active) == b.most {
		b.endLocked(slices.MinFunc(b.active, func(x, y *Boost) int { return cmp.Compare(x.used.Load(), y.used.Load()) }))
	}
	b.renew(x)
	b.active = append(b.active, x)
	return x
}

// serve is the goroutine of a booster. It never unlocks its OS thread, which has the real-time
// priority.
func (b *boosters) serve(work chan *Boost) {
	runtime.LockOSThread()
	self := syscall.Gettid()
	err := kern.RealTime(self, true)
	for x := range work {
		if err == nil {
			b.mu.Lock()
			x.by = self
			b.mu.Unlock()
			err = kern.AwaitOwner(&x.word)
		}
		b.mu.Lock()
		x.by = 0
		if err == nil {
			err = kern.RealTime(self, true) // boosters.end has lowered this thread's priority
		}
		if err != nil {
			b.denied = true
			b.mu.Unlock()
			return
		}
		b.idle = append(b.idle, work)
		b.mu.Unlock()
	}
}

func (b *boosters) end(x *Boost) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.endLocked(x)
}

func (b *boosters) endLocked(x *Boost) {
	b.active = slices.DeleteFunc(b.active, func(y *Boost) bool { return y == x })
	x.ended.Store(true)
	atomic.StoreUint32(&x.word, 0)
	if x.by != 0 {
		_ = kern.RealTime(x.by, false)
		_ = kern.Tgkill(os.Getpid(), x.by, int(syscall.SIGURG)) // wakes the booster; Go tolerates SIGURG
	}
}
