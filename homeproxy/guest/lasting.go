package guest

import (
	"errors"
	"slices"
	"syscall"
	"time"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/procfs"
	"mosix/internal/tracer"
	"mosix/internal/wire"
)

// A copy must not interrupt a call that waits for a socket, a pipe or a terminal: its timeout would start
// again, and it could return too few bytes. A wait for a System V object would miss its removal. Such a
// call is an effect, so its thread stands at it in home's copy. The call lasts: further copies spare the
// thread, and repeat its image.

// ErrUnchanged says that all threads wait where they stand in the last copy, so no new one is needed.
var ErrUnchanged = errors.New("the guest has not run since its last copy")

// lasts says whether a call goes on during copies.
type lasts struct {
	asked, known, granted id.Seq            // the last requests for which home was asked, has answered, and has agreed
	spared                bool              // the copy under way has not stopped the thread
	result                *homeproxy.Result // has come during that copy
}

// Lasts handles home's answer to Link.AskLasts.
func (k *Copies) Lasts(b wire.LastsBody) {
	k.g.mu.Lock()
	defer k.g.mu.Unlock()
	if c := k.g.calls[b.TID]; c != nil && c.seq == b.Seq {
		if c.lasts.known = b.Seq; b.Yes {
			c.lasts.granted = b.Seq
		}
	}
}

// mayLastLocked reports whether the call c can last, if home agrees.
func (k *Copies) mayLastLocked(c *call) bool {
	form := abi.TimeoutOf(uint64(c.nr))
	ipc := slices.Contains([]uint32{syscall.SYS_SEMOP, syscall.SYS_SEMTIMEDOP, syscall.SYS_MSGSND, syscall.SYS_MSGRCV}, c.nr)
	return (form == abi.TimeoutReceive || form == abi.TimeoutSend || ipc) && c.atHome() && c.copy != 0 && !c.cancels &&
		!k.g.halted && k.g.threads.of(c.tid).image != nil
}

// seizeOthers stops all threads but those whose calls last.
func (k *Copies) seizeOthers(p *tracer.Process) error {
	if err := k.askHome(p.Quit); err != nil {
		return err
	}
	if err := k.spare(p); err != nil {
		return err
	}
	if err := k.g.seizeAll(p); err != nil || !k.unspareSignalled(p) {
		return err
	}
	return k.g.seizeAll(p)
}

// askHome asks home which calls last, and waits for the answers. The guest begins no new call then.
func (k *Copies) askHome(quit func() bool) error {
	g := k.g
	g.mu.Lock()
	defer g.mu.Unlock()
	var open []*call
	for _, c := range g.calls {
		if k.mayLastLocked(c) && c.lasts.known != c.seq {
			c.lasts.asked, open = c.seq, append(open, c)
			g.link.AskLasts(c.tid, c.seq)
		}
	}
	for slices.ContainsFunc(open, func(c *call) bool { return c.seq == c.lasts.asked && c.seq != c.lasts.known }) {
		g.mu.Unlock()
		time.Sleep(50 * time.Microsecond)
		lost := quit() || g.stopped()
		if g.mu.Lock(); lost {
			return errors.New("home does not say which calls last")
		}
	}
	return nil
}

// spare chooses the threads that the copy does not stop.
func (k *Copies) spare(p *tracer.Process) error {
	g := k.g
	g.mu.Lock()
	defer g.mu.Unlock()
	p.Spared = map[int]bool{}
	for _, c := range g.calls {
		if k.mayLastLocked(c) && c.lasts.granted == c.seq {
			c.lasts.spared, p.Spared[c.host] = true, true
		}
	}
	if len(p.Spared) < g.threads.count() {
		return nil
	}
	if len(p.Spared) == k.threads {
		return ErrUnchanged
	}
	// The threads that have run since the last copy have ended. One must make the calls of the capture.
	k.unspareLocked(p, g.calls[k.sparedLocked()[0]])
	return nil
}

// unspareSignalled gives up sparing the threads for which the host's kernel has signals: only a stop shows
// these. It reports whether there was one.
func (k *Copies) unspareSignalled(p *tracer.Process) (some bool) {
	g := k.g
	g.mu.Lock()
	defer g.mu.Unlock()
	g.holding = true // until these threads are interrupted too
	for _, tid := range k.sparedLocked() {
		c := g.calls[tid]
		if st, err := procfs.Default.TaskStatus(g.PID, c.host); err != nil || st.SigPnd != 0 {
			k.unspareLocked(p, c)
			some = true
		}
	}
	g.holding = some
	return some
}

func (k *Copies) unspareLocked(p *tracer.Process, c *call) {
	delete(p.Spared, c.host)
	k.releaseResultLocked(c)
}

// endSparingLocked handles the results that have come during a copy.
func (k *Copies) endSparingLocked() {
	for _, tid := range k.sparedLocked() {
		k.releaseResultLocked(k.g.calls[tid])
	}
}

func (k *Copies) releaseResultLocked(c *call) {
	res := c.lasts.result
	if c.lasts.spared, c.lasts.result = false, nil; res != nil {
		k.g.receiveLocked(c.tid, c.seq, *res)
	}
}

// sparedLocked returns the threads that the copy under way has not stopped, in ascending order.
func (k *Copies) sparedLocked() (tids []id.HomePID) {
	for tid, c := range k.g.calls {
		if c.lasts.spared {
			tids = append(tids, tid)
		}
	}
	slices.Sort(tids)
	return tids
}

// Complete adds the spared threads to m, the image of the stopped ones.
func (k *Copies) Complete(m *image.Process) {
	g := k.g
	g.mu.Lock()
	defer g.mu.Unlock()
	k.keepImagesLocked(m)
	for _, tid := range k.sparedLocked() {
		at := len(m.Threads)
		if tid == m.PID {
			at = 0
		}
		m.Threads = slices.Insert(m.Threads, at, *g.threads.of(tid).image)
	}
}

// keepImagesLocked remembers the threads of the copy m whose calls may last.
func (k *Copies) keepImagesLocked(m *image.Process) {
	for _, th := range m.Threads {
		t := k.g.threads.of(th.TID)
		if t.image, th.Pending = nil, nil; th.Regs.OrigRAX != abi.NoCall {
			t.image = &th
		}
	}
}
