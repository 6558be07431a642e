package home

import (
	"encoding/binary"
	"fmt"

	"mosix/homeproxy"
	"mosix/homeproxy/shadow"
	"mosix/internal/fault"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/migrator"
	"mosix/migrator/freeze"
	"mosix/migrator/thaw"
)

// AtBirth is the fault point at which a new process exists at home and its host does not know it
// yet.
var AtBirth = fault.Register("home-after-birth")

// adoptChild turns a child that a's shadow has created into a shadow of its own. It returns the
// child's start time and epoch for the host; a repeated call returns the same.
func (a *away) adoptChild(pid, slot int) (about homeproxy.Blob, err error) {
	h := a.h
	tell := func(p id.Process, e id.Epoch) homeproxy.Blob {
		return homeproxy.Blob{Data: binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, p.Start), uint64(e))}
	}
	start, err := freeze.StartTime(pid)
	if err != nil {
		return about, err
	}
	p := id.Process{Home: h.Node, PID: id.HomePID(pid), Start: start}
	if known := h.find(p); known != nil {
		return tell(p, known.epoch), nil
	}
	discard := func(err error) (homeproxy.Blob, error) {
		_ = kern.Kill(pid, 9) // the child has never run, and must not stay parked for ever
		return about, err
	}
	if slot <= 0 {
		return discard(fmt.Errorf("the new process %d does not wait in a slot of its parent's shared page", pid))
	}
	done, ok := a.use()
	if !ok {
		return discard(fmt.Errorf("%v is no longer away", a.r.id))
	}
	defer done()
	f, g, err := freeze.Birth{PID: pid, Parent: a.region, Slot: slot, Actions: a.shadow().Actions(), Home: h.Node, Peer: a.where,
		Lease: h.MoveLease + migrator.Margin, Code: h.Code}.Settle()
	if err != nil {
		return discard(err)
	}
	child, err := h.depart(h.record(f.Process), f, g, a.where)
	if err != nil {
		g.Close()
		return discard(err)
	}
	child.memory.Store(memoryGoing)
	if err := child.shadow().GiveBack(&f.Members[0], thaw.Kept, nil, func() { child.memory.Store(memoryGone) }); err != nil {
		child.memory.Store(memoryHeld)
	}
	if err := AtBirth.Hit(); err != nil {
		return about, err
	}
	return tell(f.Process, f.Epoch), nil
}

var _ shadow.Born = (*away)(nil).adoptChild
