package ferry

import (
	"errors"
	"fmt"
	"slices"

	"mosix/homeproxy/ledger"
	"mosix/internal/fault"
	"mosix/internal/image"
	"mosix/internal/mem"
	"mosix/internal/stub"
	"mosix/internal/tracer"
	"mosix/internal/wire"
	"mosix/migrator/store"
	"mosix/migrator/thaw"
)

// Fault points of a takeover, at which tests crash home's agent.
var (
	atTakeoverHold   = fault.Register("takeover-after-hold")
	atTakeoverUndo   = fault.Register("takeover-after-undo")
	atTakeoverFill   = fault.Register("takeover-after-fill")
	atTakeoverResume = fault.Register("takeover-after-results")
	atTakeoverRecord = fault.Register("takeover-after-record")
)

// Stage puts a Layout, Pages or Packed frame of a copy on the stage of st. It takes over the payload.
func Stage(st *store.Store, f wire.Frame) (err error) {
	if f.Type == wire.Packed {
		if f, err = unpack(f); err != nil {
			return err
		}
	}
	if f.Type == wire.Pages {
		defer Reuse(f.Payload)
		return st.Pages(f.Payload)
	}
	b, err := decodeLayout(f.Payload)
	if err != nil {
		return err
	}
	return st.Zap(b.Zap)
}

// ImageOf decodes the image of a copy of r, and checks that it describes that process.
func ImageOf(r Returning, b []byte) (*image.Family, error) {
	f, err := image.Decode(b)
	if err != nil {
		return nil, err
	}
	if err := r.ownNumbers(f); err != nil {
		return nil, err
	}
	if f.Process != r.Process || len(f.Members) != 1 || f.Members[0].PID != r.Process.PID {
		return nil, fmt.Errorf("the copy is of %v and has %d processes; expected %v", f.Process, len(f.Members), r.Process)
	}
	return f, r.clear(f.Members[0].Areas)
}

// TakeOver lets a process continue in its shadow from its copy in r.Store. t has what the copy lacks.
// The shadow must be closed. TakeOver can be repeated after an error or after the death of an agent. If
// its result has an image, the process runs, even if there is an error too.
func TakeOver(env *Env, r Returning, t *ledger.Takeover) *Passage {
	p := &Passage{}
	p.run = func() { p.Image, p.Err = p.takeOver(env, r, t) }
	return p
}

func (p *Passage) takeOver(env *Env, r Returning, t *ledger.Takeover) (running *image.Family, err error) {
	_, c := r.Store.Current()
	f, err := ImageOf(r, c.Image)
	if err != nil {
		return nil, err
	}
	x, err := newHomeMember(r)
	if err != nil {
		return nil, err
	}
	defer x.mem.Close()
	err = tracer.Run(func() (err error) {
		if x.p, err = tracer.Open(int(r.Process.PID), env.Code); err != nil {
			return err
		}
		defer x.p.Close()
		if err := x.rewind(&f.Members[0], t); err != nil {
			return err
		}
		if err := r.Region.PutRecord(f.Encode()); err != nil {
			return err
		}
		if err := p.ask(Stored{}); err != nil {
			return err
		}
		running = f
		_ = atTakeoverRecord.Hit() // tests inject only crashes here
		var follower tracer.Follower
		p.tell(Resuming{0, &follower})
		return env.restore(x.p, f, r.Kin, follower)
	})
	return running, err
}

// rewind stops the shadow, and gives it the descriptors and the memory that belong to the image m. It
// completes m.
func (h *homeMember) rewind(m *image.Process, t *ledger.Takeover) error {
	taken, err := thaw.Hold(h.p, h.Region, h.Shadow.KeepSignal)
	if err := errors.Join(err, atTakeoverHold.Hit()); err != nil {
		return err
	}
	l := h.p.Leader()
	if l == nil {
		return tracer.ErrGone
	}
	var calls []stub.Call
	for _, s := range t.Steps {
		if s.Data == nil {
			calls = append(calls, tracer.NewCall(s.Nr, s.Args[:]...))
			continue
		}
		copy(h.Region.Scratch(), append(slices.Clip(s.Data), 0))
		s.Args[s.At] = uint64(h.Region.Addr(stub.ScratchOff))
		if _, err := l.Call(s.Nr, s.Args[:]...); err != nil {
			return fmt.Errorf("undo the calls since the copy: %w", err)
		}
	}
	room, err := thaw.Ahead(h.p.PID, h.Region, m.Areas)
	if err != nil {
		return err
	}
	// A repeated close fails. Fill maps what these calls cannot.
	if _, err := l.Batch(append(calls, room...)); errors.Join(err, atTakeoverUndo.Hit()) != nil {
		return fmt.Errorf("undo the calls since the copy: %w", err)
	}
	h.replaced = h.known.Replaced(m.Areas)
	if err := h.pour(); err != nil {
		return err
	}
	if err := errors.Join(thaw.Fill(h.p, m, &h.shelf, h.known), atTakeoverFill.Hit()); err != nil {
		return err
	}
	err = t.Resume(m, h.p)
	thaw.Enqueue(h.p, m, taken)
	return errors.Join(err, atTakeoverResume.Hit())
}

// pour writes the pages of the copy that are in the store into the shadow, or onto the shelf.
func (h *homeMember) pour() error {
	if h.Store == nil {
		return nil
	}
	h.shelf.Zap(h.Store.Zaps())
	return h.Store.Overlay(func(r mem.Range, data []byte) bool { return h.put([]mem.Range{r}, data) })
}
