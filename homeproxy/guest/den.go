package guest

import (
	"fmt"
	"log/slog"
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
// user and group IDs, and the cgroups. One process, or one family, has arrived by a move. The other
// guests were forked from it on this host.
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
	// one listener, which its children share.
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
	if there && told {
		g.member().PID = 0 // a later agent must not report the guest's end again
	}
	for host, x := range d.tasks {
		if x == g {
			delete(d.tasks, host)
		}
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

// borrowed reports whether another guest of the den uses the memory of g, or g uses the memory of
// another guest (vfork). The caller holds g.mu.
func (d *Den) borrowed(g *Guest) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for x := range d.guests {
		if lender := id.HomePID(atomic.LoadUint32(&x.member().Shares)); lender != 0 && (x == g || g.threads.has(lender)) {
			return true
		}
	}
	return false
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

// addMember adds a process to the keeper's table before the process runs. It returns the index of
// the entry.
func (d *Den) addMember(m stub.Member) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	used := map[int]bool{}
	for g := range d.guests {
		used[g.entry] = true
	}
	k := d.Keeper.Keeper()
	n := int(min(k.Count, stub.MaxMembers))
	i := 0
	for i < n && (used[i] || d.Keeper.Member(i).PID != 0 && atomic.LoadUint32(&d.Keeper.Member(i).Ended) == 0) {
		i++
	}
	if i == stub.MaxMembers {
		return 0, fmt.Errorf("the keeper's table is full: it has room for %d processes", stub.MaxMembers)
	}
	e := d.Keeper.Member(i)
	// The keeper skips entries that have ended. Clearing Ended comes last, and makes this entry
	// valid.
	atomic.StoreUint32(&e.Ended, 1)
	e.PID, e.Status, e.Deadline, e.Start, e.Epoch, e.Base, e.Shares, e.Listener, e.Together = m.PID, 0, m.Deadline, m.Start, m.Epoch, m.Base, m.Shares, m.Listener, 0
	e.Touches, e.UID = 0, m.UID
	atomic.StoreUint32(&e.Ended, 0)
	if i == n {
		atomic.StoreUint32(&k.Count, uint32(n+1))
	}
	return i, nil
}

// setNextPID makes the keeper's namespace assign the PID pid to the next process or thread. The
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
				return fmt.Errorf("choose the PID %d for a new process: %w", pid, kern.Errno(-k.Asked))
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
