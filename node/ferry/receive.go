package ferry

import (
	"errors"
	"fmt"
	"time"

	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/wire"
	"mosix/migrator"
)

// receiver is the receiving end of a move, in either direction.
type receiver struct {
	passage *Passage
	env     *Env
	s       *Stream
	offer   Offer
	end     *migrator.End
	meter   *Meter
	member  int           // index of the member to which the next frames belong
	family  *image.Family // the images, once they have arrived
}

func newReceiver(env *Env, s *Stream, offer Offer, meter *Meter) receiver {
	return receiver{passage: &Passage{}, env: env, s: s, offer: offer, end: migrator.NewTarget(env.MoveLease), meter: meter}
}

// landing takes the memory that arrives: new guests, or shadows.
type landing interface {
	layout(wire.LayoutBody) error
	pages(frame []byte) error // it may keep frame
	endRound() error
	other(wire.Frame) error
}

func (r *receiver) now() time.Duration { return time.Duration(kern.Now(kern.ClockBoottime)) }

func (r *receiver) on(ev migrator.Event) (migrator.Action, error) { return r.end.On(ev, r.now()) }

// receive handles the frames up to Final.
func (r *receiver) receive(to landing) error {
	running := false // the processes run at the source
	for r.family == nil {
		f, err := r.s.Recv(2 * stepTime)
		if err != nil {
			return err
		}
		if f.Epoch != r.offer.Epoch {
			return fmt.Errorf("received a frame of epoch %d in the move of epoch %d", f.Epoch, r.offer.Epoch)
		}
		switch f.Type {
		case wire.Ping:
			err = r.s.pong(f.Epoch)
		case wire.Member:
			r.member, err = r.offer.member(f.Payload)
		case wire.Layout:
			var b wire.LayoutBody
			if b, err = decodeLayout(f.Payload); err == nil {
				if running = b.Running; !running {
					r.s.hurry(r.offer.Homeward)
				}
				r.meter.expect(b.Bytes)
				err = to.layout(b)
			}
		case wire.Pages:
			r.meter.count(len(f.Payload))
			done := unhurried(running)
			err = to.pages(f.Payload)
			done()
		case wire.RoundEnd:
			r.meter.endRound()
			if err = to.endRound(); err == nil {
				err = errors.Join(r.s.Send(wire.RoundAck, f.Epoch, nil), AtPages.Hit())
			}
		case wire.Final:
			err = r.final(f.Payload)
		case wire.Abort:
			_, _ = r.on(migrator.EvAbort)
			err = &AbortError{Why: string(f.Payload)}
		default:
			err = to.other(f)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *receiver) final(payload []byte) error {
	f, err := image.Decode(payload)
	if err != nil {
		return err
	}
	if f.Process != r.offer.Process || f.Epoch != r.offer.Epoch {
		return fmt.Errorf("the image is of %v, epoch %d; the offer named %v, epoch %d", f.Process, f.Epoch, r.offer.Process, r.offer.Epoch)
	}
	r.family = f
	_, err = r.on(migrator.EvFinal)
	return err
}

// unhurried gives the caller ordinary priority until it calls done, if the processes run.
func unhurried(running bool) (done func()) {
	if !running {
		return func() {}
	}
	return kern.OrdinaryPriority()
}
