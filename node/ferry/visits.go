package ferry

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"mosix/internal/id"
	"mosix/internal/mem"
	"mosix/internal/wire"
	"mosix/migrator/pages"
)

// visitTime is how long a host keeps the pages of a guest that has gone home for a system call.
const visitTime = 10 * time.Second

// Visits has the pages of such guests. Nothing depends on them: without them a move sends all pages.
type Visits struct {
	// Room returns how many bytes all kept pages may take. There is a further limit, pages.MostKept.
	Room func() uint64

	mu    sync.Mutex
	all   map[id.Process]*Visit
	bytes uint64
}

// Visit has the pages of one guest.
type Visit struct {
	bytes uint64
	ready chan struct{} // closed when kept is final, and the old guest is gone
	kept  *pages.Kept   // may be nil
}

// Begin reserves room for a guest that is about to go home with so much memory. v is for Manner.Visit.
// The caller calls end when the guest is gone, or stays.
func (vs *Visits) Begin(p id.Process, bytes uint64) (v *Visit, end func()) {
	vs.drop(p, nil)
	room := min(vs.Room(), pages.MostKept)
	vs.mu.Lock()
	defer vs.mu.Unlock()
	if vs.all == nil {
		vs.all = map[id.Process]*Visit{}
	}
	v = &Visit{bytes: min(bytes, room-min(room, vs.bytes)), ready: make(chan struct{})}
	vs.all[p], vs.bytes = v, vs.bytes+v.bytes
	return v, func() {
		close(v.ready)
		time.AfterFunc(visitTime, func() { vs.drop(p, v) })
	}
}

func (v *Visit) keep(src *pages.Source) {
	v.kept, _ = src.Keep(v.bytes) // fails without room
}

// Has reports whether pages of p are kept.
func (vs *Visits) Has(p id.Process) bool {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	return vs.all[p] != nil && vs.all[p].bytes > 0
}

// Clear frees all pages.
func (vs *Visits) Clear() {
	vs.mu.Lock()
	all := slices.Collect(maps.Keys(vs.all))
	vs.mu.Unlock()
	for _, p := range all {
		go vs.drop(p, nil) // its move home may be under way
	}
}

// take removes and returns the pages of p, or nil. Unless only is nil, they must be of that visit.
func (vs *Visits) take(p id.Process, only *Visit) *pages.Kept {
	vs.mu.Lock()
	v := vs.all[p]
	if v == nil || only != nil && v != only {
		vs.mu.Unlock()
		return nil
	}
	delete(vs.all, p)
	vs.bytes -= v.bytes
	vs.mu.Unlock()
	<-v.ready
	return v.kept
}

func (vs *Visits) drop(p id.Process, only *Visit) {
	if k := vs.take(p, only); k != nil {
		k.Close()
	}
}

// noteKept reads the payload of Accept.
func (k *sink) noteKept(payload []byte) (err error) {
	if len(payload) == 0 || len(k.offer.Others) > 0 {
		return nil
	}
	var sums pages.Sums
	if err = wire.Decode(payload, &sums); err == nil {
		k.kept, err = pages.NewIndex(sums)
	}
	if err != nil {
		return fmt.Errorf("read which pages the target has kept: %w", err)
	}
	return nil
}

// sendChanged is Pages for a target that has kept some.
func (k *sink) sendChanged(frame []byte) error {
	defer Reuse(frame)
	same, rest, err := k.kept.Split(frame, Buffer)
	if err == nil && len(same) > 0 {
		k.meter.count(int(mem.Bytes(same)))
		err = k.send(wire.Same, wire.Encode(wire.SameBody{Ranges: same}))
	}
	if err != nil || rest == nil {
		return err
	}
	return k.take(wire.Pages, rest)
}

// same handles a Same frame.
func (t *target) same(payload []byte) error {
	var b wire.SameBody
	if err := wire.Decode(payload, &b); err != nil || t.kept == nil {
		return errors.Join(errors.New("the source names pages that were not kept"), err)
	}
	frame, err := t.kept.Frame(b.Ranges, Buffer)
	if err != nil {
		return err
	}
	return t.pages(frame)
}
