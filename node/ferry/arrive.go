package ferry

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"mosix/homeproxy/homeend"
	"mosix/homeproxy/shadow"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/region"
	"mosix/internal/seccomp"
	"mosix/internal/tracer"
	"mosix/internal/wire"
	"mosix/migrator"
	"mosix/migrator/pages"
	"mosix/migrator/store"
	"mosix/migrator/thaw"
)

// Returning is a process that comes home.
type Returning struct {
	Process id.Process
	Region  *region.Region
	Clear   []mem.Range // areas of the shadow that were not freed, and must be emptied
	Fixed   []mem.Range // shared mappings whose content has stayed at home, and must not be written
	Shadow  *shadow.Shadow
	Store   *store.Store    // has the copy of a protected process, or is nil
	Numbers *procfs.Numbers // nil: it is not in a PID namespace
	Filters seccomp.Programs
	Kin     thaw.Kin
}

// homecomer is home's end of a move that brings a family home.
type homecomer struct {
	receiver
	all   []*homeMember
	stats Stats
	late  [3]int64      // see wire.CommitBody.Late
	froze time.Duration // how long the guests had been frozen when Commit was sent
}

// homeMember is one process of the family that a homecomer receives.
type homeMember struct {
	Returning
	mem      *os.File
	shelf    pages.Shelf
	roomy    bool        // makeRoom has been called
	known    thaw.Memory // the shadow's memory before the first pages arrived
	replaced []mem.Range // see thaw.Memory.Replaced
	p        *tracer.Process
	closed   bool          // its shadow is closed
	last     *image.Family // image of this process alone, as in the record of its region
}

func newHomeMember(r Returning) (x *homeMember, err error) {
	x = &homeMember{Returning: r}
	if x.shelf.Zap(r.Clear); r.Store != nil {
		x.shelf.Save = func(pages mem.Range) error { return r.Store.Save([]mem.Range{pages}, false) }
		if err := r.Store.Fold(); err != nil {
			return nil, err
		}
	}
	if x.known, err = thaw.Known(int(r.Process.PID), r.Region); err != nil {
		return nil, err
	}
	x.shelf.Used(x.known.Pages)
	x.mem, err = kern.OpenMem(int(r.Process.PID))
	return x, err
}

// Welcome receives guests over s, whose Offer has been read, and lets the processes run in their
// shadows again. If the guests keep running, the result has an error and no image.
func Welcome(env *Env, s *Stream, offer Offer, meter *Meter, family []Returning) *Passage {
	h := &homecomer{receiver: newReceiver(env, s, offer, meter)}
	p := h.passage
	p.run = func() {
		p.Image, p.Err = h.welcome(family)
		p.Stats = h.stats
	}
	return p
}

func (h *homecomer) welcome(family []Returning) (*image.Family, error) {
	t0 := time.Now()
	s, offer := h.s, h.offer
	for _, r := range family {
		x, err := newHomeMember(r)
		if err != nil {
			return nil, err
		}
		defer x.mem.Close()
		h.all = append(h.all, x)
	}
	if _, err := h.on(migrator.Accepted); err != nil {
		return nil, err
	}
	if err := s.Send(wire.Accept, offer.Epoch, nil); err != nil {
		return nil, err
	}
	err := h.receive(h)
	if err == nil {
		err = h.checkImage()
	}
	if err == nil {
		err = tracer.Run(h.run)
	}
	if err != nil && h.end.State != migrator.Running {
		abort(s, offer.Epoch, err)
		return nil, err
	}
	h.stats.Bytes, h.stats.Total, h.stats.Strategy = s.g.arrived.Load(), time.Since(t0), strategy(h.stats.Rounds)
	return h.family, err
}

func (h *homecomer) layout(b wire.LayoutBody) error { return h.all[h.member].layout(b) }

func (h *homecomer) pages(frame []byte) error { return h.all[h.member].page(frame) }

func (h *homecomer) endRound() error {
	h.stats.Rounds++
	return nil
}

func (*homecomer) other(f wire.Frame) error {
	return fmt.Errorf("unexpected frame of type %d while a process comes home", f.Type)
}

// checkImage checks that the image describes the processes in the offer.
func (h *homecomer) checkImage() error {
	f := h.family
	if err := h.all[0].ownNumbers(f); err != nil {
		return err
	}
	if len(f.Members) != len(h.all) {
		return fmt.Errorf("the image has %d processes; expected %d", len(f.Members), len(h.all))
	}
	for i, x := range h.all {
		if f.Members[i].PID != x.Process.PID {
			return fmt.Errorf("process %d of the image has PID %d; expected %v", i, f.Members[i].PID, x.Process)
		}
		if err := x.clear(f.Members[i].Areas); err != nil {
			return err
		}
	}
	return nil
}

// layout handles a Layout frame. It notes the ranges to empty, and in the first round it calls
// makeRoom.
func (h *homeMember) layout(b wire.LayoutBody) error {
	if err := h.clear(b.Areas); err != nil {
		return err
	}
	if h.replaced = h.known.Replaced(b.Areas); !h.roomy {
		h.roomy = true
		h.makeRoom(b.Areas)
		if err := h.pour(); err != nil {
			return err
		}
	}
	h.shelf.Zap(b.Zap)
	return nil
}

// makeRoom maps areas in the shadow before their memory comes home. If that fails, the areas are mapped
// later, while the guest is frozen.
func (h *homeMember) makeRoom(as []image.Area) {
	calls, err := thaw.Ahead(int(h.Process.PID), h.Region, as)
	if err != nil {
		return
	}
	done := make(chan struct{})
	if err := h.Shadow.Do(calls, func() { close(done) }); err != nil {
		return
	}
	select {
	case <-done:
	case <-time.After(time.Second): // the shadow may just have been stopped by a signal
	}
}

// clear returns an error if an area in as overlaps the region.
func (h Returning) clear(as []image.Area) error {
	for _, a := range as {
		if a.Overlaps(h.Region.Range()) {
			return fmt.Errorf("the guest's area %v overlaps the region", a.Range)
		}
	}
	return nil
}

// page writes a Pages frame into the shadow. Parts that cannot be written yet wait in h.shelf:
// their areas are not mapped, or they are busy, replaced or in h.Fixed.
func (h *homeMember) page(frame []byte) error {
	rs, data, err := pages.Parse(frame)
	if err != nil {
		return err
	}
	ours := h.Region.Range()
	for _, r := range rs {
		if r.Overlaps(ours) {
			return fmt.Errorf("the guest sent memory for the region at %v", r)
		}
	}
	if h.Store != nil { // the host may fail before all pages are here
		if err := h.Store.Save(rs, false); err != nil {
			return err
		}
	}
	if !h.put(rs, data) {
		Reuse(frame)
	}
	return nil
}

// put does the work of page, and reports whether the shelf refers to data.
func (h *homeMember) put(rs []mem.Range, data []byte) (kept bool) {
	h.Shadow.Beside(func(busy []mem.Range) { kept = h.putBeside(busy, rs, data) })
	return kept
}

// putBeside is put while forwarded calls use the pages busy.
func (h *homeMember) putBeside(busy, rs []mem.Range, data []byte) (kept bool) {
	// If pages arrive for h.Fixed, the guest has mapped other memory at these addresses.
	busy = mem.Normalize(slices.Concat(busy, h.Fixed, h.replaced))
	now, dataNow := without(rs, data, busy)
	later, dataLater := within(rs, data, busy)
	for _, r := range later {
		n := int(r.Len())
		h.shelf.Hold(r, dataLater[:n:n])
		dataLater = dataLater[n:]
	}
	return len(now) > 0 && h.shelf.Put(int(h.Process.PID), h.mem, now, dataNow)
}

// within returns the parts of the ranges rs that overlap the ranges some, and a copy of their
// bytes.
func within(rs []mem.Range, data []byte, some []mem.Range) (out []mem.Range, kept []byte) {
	at := mem.Addr(0)
	for _, r := range rs {
		for _, x := range mem.Within(some, r) {
			out = append(out, x)
			kept = append(kept, data[at+x.Start-r.Start:at+x.End-r.Start]...)
		}
		at += mem.Addr(r.Len())
	}
	return out, kept
}

// without returns the ranges rs and their bytes, except for the parts in fixed.
func without(rs []mem.Range, data []byte, fixed []mem.Range) ([]mem.Range, []byte) {
	if !slices.ContainsFunc(rs, func(r mem.Range) bool { return len(mem.Within(fixed, r)) > 0 }) {
		return rs, data
	}
	var out []mem.Range
	var kept []byte
	at := mem.Addr(0)
	for _, r := range rs {
		for _, x := range mem.Subtract([]mem.Range{r}, fixed) {
			out = append(out, x)
			kept = append(kept, data[at+x.Start-r.Start:at+x.End-r.Start]...)
		}
		at += mem.Addr(r.Len())
	}
	return out, kept
}

// run stops the shadows, completes their memory, waits for Commit and lets the processes run.
func (h *homecomer) run() error {
	var took phases
	took.mark("")
	defer func() {
		for _, x := range h.all {
			if x.p != nil {
				x.p.Close()
			}
		}
	}()
	for i, x := range h.all {
		if err := h.fill(i, x); err != nil {
			return h.abandon(err)
		}
	}
	took.mark("fill")
	if err := AtComplete.Hit(); err != nil {
		return h.abandon(err)
	}
	// Once the image is in the region's record, a new agent can complete the homecoming. The guest
	// makes no system call before it has attached again, so until then the process can continue
	// from this image.
	for i, x := range h.all {
		own := &image.Family{Process: x.Process, Epoch: h.family.Epoch, Members: h.family.Members[i : i+1], Filters: x.Filters}
		if err := x.Region.PutRecord(own.Encode()); err != nil {
			return h.abandon(err)
		}
		x.last = own
	}
	if err := h.passage.ask(Stored{}); err != nil {
		return h.abandon(err)
	}
	if _, err := h.on(migrator.EvReady); err != nil {
		return h.abandon(err)
	}
	if err := h.s.Send(wire.Ready, h.offer.Epoch, nil); err != nil {
		return h.abandon(err)
	}
	if err := AtSaidReady.Hit(); err != nil {
		return h.abandon(err)
	}
	if err := h.commit(); err != nil {
		return h.abandon(err)
	}
	took.mark("commit")
	for _, x := range h.all {
		x.Region.Header().Epoch = uint64(h.family.Epoch)
	}
	if err := AtGotCommit.Hit(); err != nil {
		return err
	}
	b0 := time.Now()
	h.env.awaitClocks(h.family, shifted(thaw.Clocks{Real: h.env.realOffset()}, procfs.Default.ClocksAhead(int(h.all[0].Process.PID))), h.late)
	took.mark("clocks")
	var unrestored error
	for i, x := range h.all { // if one was killed, the others must still run
		var follower tracer.Follower
		h.passage.tell(Resuming{i, &follower})
		unrestored = errors.Join(unrestored, h.env.restore(x.p, x.last, x.Kin, follower))
		h.env.Log.Debug("process runs at home", "process", x.Process, "shelved", x.shelf.Bytes(), "emptied", len(x.shelf.Zaps()))
	}
	h.stats.Freeze = h.froze + time.Since(b0)
	took.mark("back")
	h.env.Log.Debug("homecoming completed; time of each phase", append([]any{"process", h.offer.Process}, took.took...)...)
	if err := errors.Join(AtRun.Hit(), h.s.Send(wire.Running, h.offer.Epoch, nil), AtSaidRunning.Hit()); err != nil {
		h.env.Log.Info("cannot tell the host that the process runs at home; its guest ends with the lease", "process", h.offer.Process, "err", err)
	}
	return unrestored
}

// fill stops one shadow and gives it the memory of its image.
func (h *homecomer) fill(i int, x *homeMember) (err error) {
	own := &image.Family{Process: x.Process, Epoch: h.family.Epoch, Members: h.family.Members[i : i+1]}
	if err := h.passage.ask(ImageArrived{i, own, &x.shelf}); err != nil {
		return err
	}
	x.closed = true
	if x.p, err = tracer.Open(int(x.Process.PID), h.env.Code); err != nil {
		return err
	}
	x.p.Impatient = true
	withheld := x.Shadow.Signals((*homeend.Machine).Withheld)
	taken, err := thaw.Hold(x.p, x.Region, x.Shadow.KeepSignal) // so no signal is lost if the process stays away
	if err != nil {
		return err
	}
	thaw.Enqueue(x.p, &h.family.Members[i], append(withheld, taken...))
	x.Shadow.Beside(x.shelf.Used) // forwarded calls may have written to the busy pages
	return thaw.Fill(x.p, &h.family.Members[i], &x.shelf, x.known)
}

// abandon ends a failed homecoming: the shadows are released and serve their guests again.
func (h *homecomer) abandon(cause error) error {
	for i, x := range h.all {
		if x.p != nil {
			for _, t := range x.p.Held() {
				cause = errors.Join(cause, t.Release())
			}
		}
		if x.closed {
			h.passage.tell(Abandoned{i, x.last})
		}
	}
	return cause
}

// commit waits for Commit. If Commit does not arrive, the guests may attach again. Otherwise their
// lease ends, and the processes run here from their records.
func (h *homecomer) commit() error {
	f, err := h.s.awaitCommit(h.env.MoveLease, func() { h.passage.tell(LeasesShortened{}) })
	switch {
	case err != nil:
		return fmt.Errorf("connection lost before Commit; the guest runs on at its host, or the process runs here after the guest's lease has ended: %w", err)
	case f.Type == wire.Abort:
		_, _ = h.on(migrator.EvAbort)
		return &AbortError{Why: string(f.Payload)}
	case f.Type != wire.Commit || f.Epoch != h.offer.Epoch:
		return fmt.Errorf("received a frame of type %d, epoch %d, instead of Commit", f.Type, f.Epoch)
	}
	var b wire.CommitBody
	if err := wire.Decode(f.Payload, &b); err != nil {
		return err
	}
	if err := h.passage.ask(CommitArrived{}); err != nil {
		return err
	}
	h.froze, h.late = time.Duration(b.Frozen), b.Late
	h.end.State = migrator.Running
	return nil
}
