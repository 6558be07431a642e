package guest

import (
	"fmt"
	"log/slog"
	"maps"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"mosix/internal/abi"
	"mosix/internal/feature"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/region"
	"mosix/internal/seccomp"
	"mosix/internal/stub"
	"mosix/migrator/thaw"
)

// Den holds the state that the guests of one arrival share: the keeper with its namespaces, the
// user and group IDs, and the cgroups. Its guests are one process, or one family.
type Den struct {
	Keeper   *region.Region
	KeeperID int
	Cgroups  []string
	Log      *slog.Logger
	Filter   *seccomp.Filter // the guests' own
	Nested   bool            // its only guest is in a PID namespace at home

	birthMu sync.Mutex // see the package comment

	mu     sync.Mutex
	guests map[*Guest]bool
	tasks  map[int]*Guest     // the guest of each thread, by host TID
	notes  map[id.HomePID]int // by home TID: the index of the thread's note
	free   []int              // indexes of free notes
	// serves holds the seccomp listeners that this agent reads. Each process that has arrived has
	// one listener.
	serves map[*os.File]bool
	quit   *kern.Bell // rung after the last guest has left; nil before Serve
	wg     sync.WaitGroup

	keeper      *kern.End   // nil: no pidfd; keeperGone probes the PID
	keeperEnded atomic.Bool // the keeper's pidfd has reported its end
}

// add makes g a guest of d.
func (d *Den) add(g *Guest) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.guests == nil {
		d.guests, d.tasks = map[*Guest]bool{}, map[int]*Guest{}
	}
	d.guests[g] = true
	for _, host := range g.threads.numbers {
		d.tasks[host] = g
	}
}

func (d *Den) addTask(host int, g *Guest) {
	d.mu.Lock()
	d.tasks[host] = g
	d.mu.Unlock()
}

func (d *Den) dropTask(host int, g *Guest) {
	d.mu.Lock()
	if d.tasks[host] == g {
		delete(d.tasks, host)
	}
	d.mu.Unlock()
}

// serve starts to receive the notifications of a filter, unless they are already received for
// another guest with the same filter.
func (d *Den) serve(listener *os.File, number uint32) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.quit == nil {
		d.quit, d.serves = kern.NewBell(), map[*os.File]bool{}
		d.watchKeeperLocked()
	}
	if !d.serves[listener] {
		d.serves[listener] = true
		d.wg.Add(1)
		go d.receive(listener, d.Keeper.Notice(number), d.quit)
	}
}

// remove takes g out of the den, and reports whether it was the last guest. told says that home
// knows that g has ended.
func (d *Den) remove(g *Guest, told bool) bool {
	d.mu.Lock()
	there := d.guests[g]
	delete(d.guests, g)
	if there && told { // a guest that outlives this agent keeps its threads, or their calls would get ENOSYS
		g.member().PID = 0 // a later agent must not report the guest's end again
		maps.DeleteFunc(d.tasks, func(_ int, x *Guest) bool { return x == g })
	}
	last := there && len(d.guests) == 0
	if last && d.quit != nil {
		d.quit.Ring()
		if d.keeper != nil {
			d.keeper.Close()
		}
	}
	quit := d.quit
	d.mu.Unlock()
	if last {
		d.wg.Wait()
		quit.Close()
	}
	return last
}

// watchKeeperLocked watches the keeper's pidfd, and wakes the await goroutines when the keeper
// ends. A keeper that is killed cannot ring the doorbell itself.
func (d *Den) watchKeeperLocked() {
	end, err := kern.WatchEnd(d.KeeperID)
	if err != nil {
		return // the keeper has ended, or no descriptor is free: await polls instead
	}
	d.keeper = end
	d.wg.Go(func() {
		if end.Wait() == nil {
			d.keeperEnded.Store(true)
			d.ring()
		}
	})
}

// keeperGone reports whether the keeper has ended.
func (d *Den) keeperGone() bool {
	return d.keeperEnded.Load() || kern.IsGone(kern.Kill(d.KeeperID, 0))
}

// awaitEnd waits until the keeper has seen the end of the member m, or has ended itself. It gives up when quit
// returns true.
func (d *Den) awaitEnd(m *stub.Member, quit func() bool) {
	for bell := &d.Keeper.Keeper().Doorbell; ; {
		rung := atomic.LoadUint32(bell)
		if atomic.LoadUint32(&m.Ended) != 0 || d.keeperGone() || quit() {
			return
		}
		kern.FutexWait(bell, rung, 50*time.Millisecond) // a keeper without a pidfd ends silently
	}
}

// close ends the keeper and frees the files and memory of the den, after its last guest was closed.
func (d *Den) close() {
	if err := kern.Kill(d.KeeperID, abi.SIGKILL); err != nil && !kern.IsGone(err) {
		d.Log.Warn("cannot kill a keeper", "keeper", d.KeeperID, "err", err)
	}
	for l := range d.serves {
		l.Close()
	}
	d.Keeper.Close()
	thaw.RemoveCgroups(d.Cgroups)
}

// losesAnswers reports whether a signal can make a thread repeat a call that was answered.
var losesAnswers = sync.OnceValue(func() bool { return feature.SeccompAnswers.Err() != nil })

// protect lets only SIGKILL interrupt the thread that waits for the answer to notification id. It
// does so only on kernels that could lose the answer when a signal comes.
func protect(listener *os.File, id uint64) {
	if thaw.OlderKernel.Hit() != nil || losesAnswers() {
		_ = kern.NotifHold(listener, id) // fails if the thread has ended
	}
}

// waitsStill reports whether a thread still waits for the answer to notification id, which an
// earlier agent has received.
func (g *Guest) waitsStill(id uint64) bool {
	if id == 0 || !kern.NotifValid(g.listener, id) {
		return false
	}
	protect(g.listener, id)
	return true
}

// receive reads notifications until quit is rung. The kernel writes each notification to *last, in
// the keeper's region, where a later agent finds it.
func (d *Den) receive(listener *os.File, last *kern.Notif, quit *kern.Bell) {
	defer d.wg.Done()
	var m meter
	var wait kern.Linger
	for {
		in, ended := wait.PollIn(listener, quit)
		if ended {
			return
		}
		if !in {
			continue
		}
		if err := kern.NotifRecv(listener, last); err != nil {
			continue // ENOENT: the calling thread has ended
		}
		n := *last
		protect(listener, n.ID)
		d.mu.Lock()
		g := d.tasks[int(n.PID)]
		d.mu.Unlock()
		if g == nil {
			refuseStranger(listener, d.Log, n)
			continue
		}
		g.enter(n)
		if pause := m.took(time.Now()); pause > 0 {
			time.Sleep(pause)
		}
	}
}

// ring wakes all goroutines that wait at the keeper's doorbell.
func (d *Den) ring() {
	bell := &d.Keeper.Keeper().Doorbell
	atomic.AddUint32(bell, 1)
	kern.FutexWake(bell, 1<<30)
}

// alone reports whether g is the only guest, so that the keeper may end with it.
func (d *Den) alone(g *Guest) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.guests) == 0 || len(d.guests) == 1 && d.guests[g]
}

// lease sets the end of g's lease. The keeper's deadline becomes the end of the longest lease in
// the den.
func (d *Den) lease(g *Guest, end uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	atomic.StoreUint64(&g.member().Deadline, end)
	for x := range d.guests {
		if m := x.member(); atomic.LoadUint32(&m.Ended) == 0 {
			end = max(end, atomic.LoadUint64(&m.Deadline))
		}
	}
	atomic.StoreUint64(&d.Keeper.Keeper().Deadline, end)
}

// setNextPID makes the keeper's namespace assign the PID pid to the next thread. The
// caller holds birthMu.
func (d *Den) setNextPID(pid id.HomePID) error {
	k := d.Keeper.Keeper()
	if int32(k.LastPID) < 0 {
		return kern.Errno(-int32(k.LastPID))
	}
	text := strconv.Itoa(int(pid) - 1)
	copy(k.Text[:], text)
	k.TextLen = uint32(len(text))
	ask := atomic.AddUint32(&k.Ask, 1)
	for late := time.Now().Add(5 * time.Second); ; {
		bell := atomic.LoadUint32(&k.Doorbell)
		if atomic.LoadUint32(&k.Answer) == ask {
			if k.Asked < 0 {
				return fmt.Errorf("choose the PID %d for a new thread: %w", pid, kern.Errno(-k.Asked))
			}
			return nil
		}
		if time.Now().After(late) {
			return fmt.Errorf("the keeper %d does not answer", d.KeeperID)
		}
		if err := kern.Kill(d.KeeperID, abi.SIGCHLD); err != nil {
			return err
		}
		kern.FutexWait(&k.Doorbell, bell, 20*time.Millisecond)
	}
}
