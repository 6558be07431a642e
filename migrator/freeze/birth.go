package freeze

import (
	"fmt"
	"time"

	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/region"
	"mosix/internal/stub"
	"mosix/internal/tracer"
)

// FirstEpoch is the epoch of a process that a guest has created.
const FirstEpoch = 1

// Birth is a process that a shadow has forked for its guest. It waits in a slot of its parent's
// region.
type Birth struct {
	PID     int
	Parent  *region.Region
	Slot    int                         // index of its slot in Parent
	Actions [abi.NSig + 1]abi.SigAction // the parent's signal actions
	Filters [][]byte                    // the parent's seccomp filters
	Home    id.Node
	Peer    id.Node // the node on which its guest will run
	Lease   time.Duration
	Code    *stub.Code
}

// Settle turns the new process into a shadow with its own region, which starts in StateAway. If the
// agent dies before Settle has finished, the process still waits in its parent's region.
func (b Birth) Settle() (f *image.Family, g *region.Region, err error) {
	start, err := StartTime(b.PID)
	if err != nil {
		return nil, nil, err
	}
	err = tracer.Run(func() error {
		p, err := tracer.Open(b.PID, b.Code)
		if err != nil {
			return err
		}
		defer p.Close()
		t, err := p.Seize(b.PID)
		if err != nil {
			return err
		}
		idle := b.Parent.Slot(b.Slot).Idle // the process may not have set this mask yet
		if err := p.Replant(t, b.Parent); err != nil {
			return err
		}
		g = p.Region
		m := image.Process{PID: id.HomePID(b.PID), Actions: b.Actions}
		if m.Areas, m.VDSO, err = Areas(p); err != nil {
			return err
		}
		if err := describe(b.PID, &m); err != nil {
			return err
		}
		th := image.Thread{TID: m.PID, Mask: idle, Comm: m.Comm}
		if th.XState, err = kern.GetXState(t.TID); err != nil {
			return err
		}
		m.Threads = []image.Thread{th}
		f = &image.Family{Process: id.Process{Home: b.Home, PID: m.PID, Start: start}, Epoch: FirstEpoch, Members: []image.Process{m}, Filters: b.Filters}
		if err := g.PutRecord(f.Encode()); err != nil {
			return err
		}
		h := g.Header()
		h.Epoch, h.PID, h.Start = uint64(f.Epoch), uint32(b.PID), start
		PutName(&h.Home, string(b.Home))
		PutName(&h.Peer, string(b.Peer))
		h.LeaseEnd = uint64(kern.Now(kern.ClockBoottime) + int64(b.Lease))
		if err := parkThread(p, g, 0, &th, &m, SignalFDs(b.PID)); err != nil {
			return err
		}
		g.Slot(0).Idle = idle
		h.State = stub.StateAway
		return t.Abandon()
	})
	if err != nil {
		if g != nil {
			g.Close()
		}
		return nil, nil, fmt.Errorf("make a shadow of the new process %d: %w", b.PID, err)
	}
	return f, g, nil
}
