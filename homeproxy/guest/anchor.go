package guest

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"mosix/homeproxy"
	"mosix/homeproxy/hostend"
	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
)

// Anchored memory is shared memory that stays at home (decision 0035). This file handles system
// calls with an address in it. touch.go handles instructions that access (touch) it.

// anchors describes the anchored memory of a guest. It does not change after New.
type anchors struct {
	areas  []image.Area
	faults *os.File   // the userfaultfd that reports touches; nil: no memory is anchored
	quit   *kern.Bell // rung by Stop
}

// openAnchors finds the anchored areas in m or, for a guest of an earlier agent, in /proc.
func (g *Guest) openAnchors(m *image.Process) error {
	fd := int(g.member().Touches) - 1
	if fd < 0 {
		return nil
	}
	keeper, err := kern.PidfdOpen(g.Den.KeeperID)
	if err != nil {
		return err
	}
	defer keeper.Close()
	if m == nil {
		m = &image.Process{}
		if m.Areas, _, err = procfs.Default.Areas(g.PID, "smaps", g.Region.Range()); err != nil {
			return err
		}
	}
	faults, err := kern.PidfdGetfd(keeper, fd, "userfaultfd")
	if err != nil {
		return fmt.Errorf("take the userfaultfd of %v from its keeper: %w", g.Process, err)
	}
	g.anchors = anchors{image.Anchors(m.Areas), faults, kern.NewBell()}
	return nil
}

// wake wakes the threads that wait in a page fault on anchored memory. They fault again, so the
// userfaultfd reports them again.
func (a *anchors) wake() {
	for _, x := range a.areas {
		kern.WakeMissing(a.faults, x.Range)
	}
}

// isAnchored reports whether an address lies in anchored memory. An address that this agent can
// read is not anchored: the guest has mapped other memory over the area.
func (g *Guest) isAnchored(at mem.Addr) bool {
	if image.Find(g.anchors.areas, at) == nil {
		return false
	}
	n, _ := g.ReadMemory(at, make([]byte, 1))
	return n == 0
}

// anchoredLocked returns the step of a call with an address in anchored memory; ok is false for
// other calls. Futex calls go to the shadow. For nearly all other calls the process goes home.
func (g *Guest) anchoredLocked(c *call, row *homeproxy.Row, args [6]uint64) (s step, ok bool) {
	if g.anchors.faults == nil {
		return s, false
	}
	// Workers close their semaphores just before they end. The shadow keeps a semaphore or anonymous
	// memory until the process ends or comes home. Others would notice any other file that stays open.
	if a := image.Find(g.anchors.areas, mem.Addr(args[0])); c.Nr == abi.SysMunmap && a != nil &&
		(strings.HasPrefix(a.Name, "/dev/shm/sem.") || a.Name == "/dev/zero (deleted)") &&
		a.Range == (mem.Range{Start: mem.Addr(args[0]), End: mem.Addr(args[0] + args[1]).PageUp()}) {
		if !slices.Contains(g.unmapped, a.Range) {
			g.unmapped = append(g.unmapped, a.Range)
		}
		return hostend.Proceed, true
	}
	if c.Nr == abi.SysMprotect && g.meetsAnchor(mem.Range{Start: mem.Addr(args[0]), End: mem.Addr(args[0] + args[1])}) {
		return hostend.ComeHome(row.Name), true
	}
	if req, ok := g.anchoredFutexLocked(c, args); ok {
		if homeproxy.IsRelativeWait(args) { // each stop would start its timeout again
			return hostend.ComeHome(row.Name), true
		}
		if c.HasSignal(g.signalsLocked(c.host)) || g.machine.IsInterrupted(c.Call) || g.machine.GoesForSignal() {
			return hostend.Answer(homeproxy.FutexResult(args, -abi.ERestartNoInt)), true
		}
		return hostend.Forward(req), true
	}
	if timed, plain := homeproxy.PlainFutex(args); c.Nr == abi.SysFutex && plain { // unused registers can hold any address
		if args[4] = 0; !timed {
			args[3] = 0
		}
	}
	return hostend.ComeHome(row.Name), c.Nr == abi.SysFutexWaitv || c.Nr == abi.SysFutexRequeue || row.Names(args, g.isAnchored)
}

// anchoredFutexLocked returns the request for c, if c is a futex call that the shadow must make.
func (g *Guest) anchoredFutexLocked(c *call, args [6]uint64) (req homeproxy.Request, ok bool) {
	timed, plain := homeproxy.PlainFutex(args)
	at := mem.Addr(args[0])
	if c.Nr != abi.SysFutex || !plain || !g.isAnchored(at) || slices.ContainsFunc(g.unmapped, func(r mem.Range) bool { return r.Contains(at) }) {
		return req, false
	}
	req = homeproxy.Request{Nr: c.Nr, Args: args, Mask: g.signalsLocked(c.host).Blocked}
	if timed {
		timeout := make([]byte, 16)
		if n, _ := g.ReadMemory(mem.Addr(args[3]), timeout); n < len(timeout) {
			return req, false
		}
		req.In = []homeproxy.Blob{{Addr: mem.Addr(args[3]), Data: timeout}}
	}
	return req, true
}

// meetsAnchor reports whether a part of r is anchored memory.
func (g *Guest) meetsAnchor(r mem.Range) bool {
	return slices.ContainsFunc(g.anchors.areas, func(a image.Area) bool { return a.Overlaps(r) && g.isAnchored(max(a.Start, r.Start)) })
}

// anchorCheck is the memory of a guest for homeproxy.Call.Gather. It sets met if an input lies in
// anchored memory.
type anchorCheck struct {
	*Guest
	met bool
}

func (m *anchorCheck) ReadMemory(a mem.Addr, b []byte) (int, error) {
	n, err := m.Guest.ReadMemory(a, b)
	m.met = m.met || n < len(b) && m.isAnchored(a+mem.Addr(max(n, 0)))
	return n, err
}

// areRings reports whether all areas belong to io_uring. Home only reads these, so a touch needs no copy.
func (a *anchors) areRings() bool {
	return !slices.ContainsFunc(a.areas, func(x image.Area) bool { return !x.IsRing() })
}
