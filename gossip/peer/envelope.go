package peer

import (
	"crypto/ed25519"
	"encoding/binary"
	"errors"

	"mosix/internal/id"
)

const (
	envelopeVersion = 1
	envelopeContext = "mosix gossip\x00"
)

var errEnvelope = errors.New("not a gossip datagram")

// envelope is a datagram with a gossip message. memberlist encrypts it with the cluster key, which
// all nodes have. The signature proves the sender, and the sequence number prevents replays.
// Version 1:
//
//	version 1 | sequence 8 | sender 1+n | message | signature 64, over the receiver's name and all before it
type envelope struct {
	From id.Node
	Seq  uint64
	Msg  []byte
}

// signedText returns the data that the sender signs.
func signedText(to id.Node, body []byte) []byte {
	b := make([]byte, 0, len(envelopeContext)+1+len(to)+len(body))
	b = append(b, envelopeContext...)
	b = append(b, byte(len(to)))
	b = append(b, to...)
	return append(b, body...)
}

func (e envelope) seal(to id.Node, key ed25519.PrivateKey) []byte {
	b := make([]byte, 0, 10+len(e.From)+len(e.Msg)+ed25519.SignatureSize)
	b = append(b, envelopeVersion)
	b = binary.BigEndian.AppendUint64(b, e.Seq)
	b = append(b, byte(len(e.From)))
	b = append(b, e.From...)
	b = append(b, e.Msg...)
	return append(b, ed25519.Sign(key, signedText(to, b))...)
}

// openEnvelope parses the result of seal. It does not check the signature: the caller finds the key
// of the sender and calls sealedBy.
func openEnvelope(raw []byte) (envelope, error) {
	n := len(raw) - ed25519.SignatureSize
	if n < 10 || raw[0] != envelopeVersion || n < 10+int(raw[9]) {
		return envelope{}, errEnvelope
	}
	name := raw[10 : 10+int(raw[9])]
	return envelope{From: id.Node(name), Seq: binary.BigEndian.Uint64(raw[1:]), Msg: raw[10+len(name) : n]}, nil
}

func sealedBy(raw []byte, to id.Node, key ed25519.PublicKey) bool {
	n := len(raw) - ed25519.SignatureSize
	return n >= 0 && len(key) == ed25519.PublicKeySize && ed25519.Verify(key, signedText(to, raw[:n]), raw[n:])
}

// window records the sequence numbers that were received from one sender: the highest, and a bit
// for each of the 64 below it. Datagrams may arrive out of order; memberlist itself delivers the
// last datagram of a burst first.
type window struct {
	top  uint64
	bits uint64 // bit i: top-1-i was received
}

// fresh reports whether seq is new, and records it. Numbers more than 64 below the highest are
// refused.
func (w *window) fresh(seq uint64) bool {
	switch {
	case seq > w.top:
		d := seq - w.top
		w.bits = w.bits<<d | 1<<(d-1)
		w.top = seq
		return true
	case seq == w.top || w.top-seq > 64:
		return false
	}
	bit := uint64(1) << (w.top - seq - 1)
	if w.bits&bit != 0 {
		return false
	}
	w.bits |= bit
	return true
}
