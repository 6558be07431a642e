package ferry

import (
	"bytes"
	"errors"
	"fmt"

	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/wire"
	"mosix/migrator/thaw"
)

// Offer describes the processes that a node wants to move.
type Offer struct {
	Process  id.Process
	Others   []id.Process // the other members of its family, from the same home
	Epoch    id.Epoch     // epoch of all members, once the move is committed
	Homeward bool         // the process returns to its shadow
	UID      uint32
	Command  string
	Threads  uint32
	Bytes    uint64 // estimated size of the memory
	Ready    float64
	CPUTime  uint64  // CPU time used so far, ns
	VDSO     string  // build id of home's vDSO
	Auto     bool    // a balancer has decided the move, not a user
	Cause    string  // as in api.Move.Cause
	Call     string  // as in api.Move.Call
	Reason   string  // as in api.Move.Reason; only for a homecoming
	Load     float64 // load of the source, including the process
	CPUs     float64 // number of the source's processors
	Speed    float64 // speed of the source's processors
	Explicit bool
	Relief   bool // the source is short of memory
	// Protected: see wire.OfferBody. Send clears it if the target cannot protect.
	Protected bool
	Limit     wire.Limit // of the process's own control groups
	Processor wire.Processor

	token uint64 // see wire.OfferBody.Token
}

// Encode returns the payload of an Offer frame.
func (o Offer) Encode() []byte {
	b := wire.OfferBody{Process: o.Process, Epoch: o.Epoch, Homeward: o.Homeward, UID: o.UID, Command: o.Command, Threads: o.Threads, Bytes: o.Bytes,
		ReadyMilli: uint64(o.Ready * 1000), CPUTime: o.CPUTime, VDSO: o.VDSO, Auto: o.Auto, Cause: o.Cause, Call: o.Call, Reason: o.Reason,
		Load: o.Load, CPUs: o.CPUs, Speed: o.Speed, Relief: o.Relief, Token: o.token, Protected: o.Protected, Limit: o.Limit, Processor: o.Processor}
	for _, p := range o.Others {
		b.Others = append(b.Others, wire.Relative{PID: p.PID, Start: p.Start})
	}
	return wire.Encode(b)
}

// Family lists the processes, the first member first.
func (o *Offer) Family() []id.Process { return append([]id.Process{o.Process}, o.Others...) }

// DecodeOffer parses the output of Offer.Encode.
func DecodeOffer(payload []byte) (Offer, error) {
	var b wire.OfferBody
	if err := wire.Decode(payload, &b); err != nil {
		return Offer{}, err
	}
	o := Offer{Process: b.Process, Epoch: b.Epoch, Homeward: b.Homeward, UID: b.UID, Command: b.Command, Threads: b.Threads, Bytes: b.Bytes,
		Ready: float64(b.ReadyMilli) / 1000, CPUTime: b.CPUTime, VDSO: b.VDSO, Auto: b.Auto, Explicit: !b.Auto, Cause: b.Cause, Call: b.Call, Reason: b.Reason,
		Load: b.Load, CPUs: b.CPUs, Speed: b.Speed, Relief: b.Relief, token: b.Token, Protected: b.Protected, Limit: b.Limit, Processor: b.Processor}
	if len(b.Others) >= image.MaxMembers {
		return o, fmt.Errorf("a family of %d processes, the limit is %d", len(b.Others)+1, image.MaxMembers)
	}
	seen := map[id.HomePID]bool{o.Process.PID: true}
	for _, x := range b.Others {
		if seen[x.PID] {
			return o, fmt.Errorf("process %d is twice in the family of %v", x.PID, o.Process)
		}
		seen[x.PID] = true
		o.Others = append(o.Others, id.Process{Home: o.Process.Home, PID: x.PID, Start: x.Start})
	}
	return o, nil
}

func encodePlan(p thaw.Plan) []byte {
	return wire.Encode(wire.PrepareBody{TIDs: p.TIDs, VDSOData: p.VDSO.Data, Base: p.Base, Clocks: [3]int64{p.Clocks.Mono, p.Clocks.Boot, p.Clocks.Real},
		Limits: p.Limits, VDSOAt: p.VDSO.At, VDSOCode: p.VDSO.Code, UID: p.UID})
}

func decodePlan(payload []byte, p *thaw.Plan) error {
	var b wire.PrepareBody
	if err := wire.Decode(payload, &b); err != nil {
		return err
	}
	if len(b.TIDs) == 0 {
		return errors.New("it has no thread")
	}
	p.TIDs, p.Base, p.Limits, p.UID = b.TIDs, b.Base, b.Limits, b.UID
	p.VDSO = thaw.VDSO{Data: b.VDSOData, At: b.VDSOAt, Code: bytes.Clone(b.VDSOCode)}
	p.Clocks = thaw.Clocks{Mono: b.Clocks[0], Boot: b.Clocks[1], Real: b.Clocks[2]}
	return p.VDSO.Check()
}

func decodeLayout(payload []byte) (b wire.LayoutBody, err error) {
	if err := wire.Decode(payload, &b); err != nil {
		return b, err
	}
	return b, image.CheckAreas(b.Areas)
}

// ErrResumed means that a connection has continued an earlier move, and is no longer needed.
var ErrResumed = errors.New("the connection has continued an earlier move")

// ReadOffer exchanges versions and reads the offer of a move that another node begins. If that node
// resumes a move instead, ReadOffer waits until that move has ended, and returns ErrResumed.
func ReadOffer(env *Env, s *Stream) (Offer, error) {
	if err := s.Hello(); err != nil {
		return Offer{}, err
	}
	f, err := s.Recv(stepTime)
	for err == nil && f.Type == wire.Beat {
		f, err = s.Recv(stepTime)
	}
	switch {
	case err != nil:
		return Offer{}, err
	case f.Type == wire.Resume:
		return Offer{}, env.Incoming.resume(s, f.Payload)
	case f.Type != wire.Offer:
		return Offer{}, fmt.Errorf("the other agent sent a frame of type %d instead of an offer", f.Type)
	}
	o, err := DecodeOffer(f.Payload)
	if err == nil {
		s.guard(env.Incoming.expect(s, o.token), env.LinkTo(s.peer).RoundTrip)
	}
	return o, err
}
