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
	"os"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"

	"mosix/internal/kern"
	"mosix/internal/proctext"
)

// Boost is the raised priority of one thread.
type Boost struct {
	word uint32 // the futex: TID of the thread, or 0 when the boost must end
	by   int    // TID of the booster; 0 before and after the boost. boosters.mu guards it
}

type boosters struct {
	mu     sync.Mutex
	idle   []chan *Boost // work channels of the idle boosters
	count  int           // number of boosters, idle or busy
	denied bool          // the kernel does not allow this program to boost threads
}

var all boosters

const maxBoosters = 128

// Check returns an error if the kernel does not allow this program to boost threads.
func Check() (err error) {
	kern.OnDyingThread(func() { err = kern.RealTime(0, true) })
	return err
}

// Start boosts thread tid. It returns nil if it cannot, or if the boost is not Harmless.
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
	case b.denied || n == 0 && b.count == maxBoosters:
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
	atomic.StoreUint32(&x.word, 0)
	if x.by != 0 {
		_ = kern.RealTime(x.by, false)
		_ = kern.Tgkill(os.Getpid(), x.by, int(syscall.SIGURG)) // wakes the booster; Go tolerates SIGURG
	}
}
