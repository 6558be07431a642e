package tracer

import (
	"sync"
	"time"

	"mosix/internal/kern"
)

// Zombie is a thread that has ended, and whose tracer has not waited for it. Until Reap, neither wait4 nor a
// pidfd reports the end of its process. The kernel reaps it if this program ends.
type Zombie int

// zombieWork leads to the tracer of all zombies, a thread that never ends.
var zombieWork = sync.OnceValue(func() chan<- func() {
	work := make(chan func())
	go kern.OnDyingThread(func() {
		for f := range work {
			f()
		}
	})
	return work
})

func asZombieTracer(f func() error) error {
	done := make(chan error)
	zombieWork() <- func() { done <- f() }
	return <-done
}

// MakeZombie attaches to thread tid, which is not the first one of its process. It then calls end, also after an
// error, and waits until the thread has ended. The thread runs for that even if its process is stopped.
func MakeZombie(tid int, end func()) (Zombie, error) {
	err := asZombieTracer(func() error { return kern.Seize(tid, 0) })
	end()
	for err == nil {
		var code int
		_, code, err = kern.PeekStop(tid, 0)
		if err == nil && code == 0 {
			return Zombie(tid), nil
		}
		sig := code
		if code>>8 == kern.EventStop {
			sig = 0
		}
		if asZombieTracer(func() error { return kern.Cont(tid, sig) }) != nil { // SIGKILL has ended the stop
			kern.Nap(time.Millisecond)
		}
	}
	return 0, err
}

// Reap removes z, unless it is 0.
func (z Zombie) Reap() {
	if z != 0 {
		_, _, _ = kern.Wait(int(z), kern.WNoHang) // it has ended, and only this call waits for it
	}
}
