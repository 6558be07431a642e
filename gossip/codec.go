package gossip

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"

	"mosix/internal/id"
	"mosix/internal/pack"
)

const (
	// MaxMessageBytes is the maximum size of an encoded message. With signature and encryption, the
	// datagram stays below 1,400 bytes.
	MaxMessageBytes = 1220

	codecVersion = 2
	maxNameBytes = 64
	maxMemoryMiB = math.MaxUint64 >> 20
)

// ErrMalformed means that the bytes are not a valid gossip message.
var ErrMalformed = errors.New("malformed gossip message")

// Wire format, version 2. Numbers are unsigned varints:
//
//	version 1 | kind 1 | number of entries | entries
//	entry: length of the rest | name 1+n | parts 1 | load | total memory, free memory (MiB) | age (10 ms)
//	       | upper | cpus | speed | guests | away | capability bits | reserve | slow cores, their pace, siblings
//
// The fields of the last line are optional: the bits of the parts byte say which are present. By
// default, upper equals load, cpus and speed are 1, and the others are 0. Loads, processors and
// speeds are in thousandths. These numbers and the memory sizes are encoded by function short.
//
// Later versions may add fields at the end of an entry or of the message. Decode ignores them.

// Bits of the parts byte. Each marks an optional field as present.
const (
	hasUpper = 1 << iota
	hasCPUs
	hasSpeed
	hasGuests
	hasAway
	hasCaps
	hasReserve
	hasCores
)

// short encodes v in fewer bytes if v is a multiple of unit. It returns (v/unit)<<1 for a multiple,
// and v<<1|1 otherwise.
func short(v, unit uint64) uint64 {
	if v%unit == 0 {
		return v / unit << 1
	}
	return v<<1 | 1
}

// Units for short.
const (
	unitLoad   = 10   // thousandths
	unitCPU    = 1000 // thousandths
	unitMemory = 16   // MiB
	unitAge    = 10 * time.Millisecond
)

// appendEntry appends the encoded e to b.
func appendEntry(b []byte, e *Entry) []byte {
	var body [maxNameBytes + 2 + 12*binary.MaxVarintLen64]byte
	n := e.Node[:min(len(e.Node), maxNameBytes)]
	p := append(body[:0], byte(len(n)))
	p = append(p, n...)
	at := len(p)
	p = append(p, 0)
	for _, v := range [...]uint64{
		short(uint64(e.LoadMilli), unitLoad), short(e.MemTotal>>20, unitMemory), short(e.MemFree>>20, unitMemory),
		uint64((max(e.Age, 0) + unitAge - 1) / unitAge), // rounded up: otherwise entries would get younger with each message
	} {
		p = binary.AppendUvarint(p, v)
	}
	for i, x := range [...]struct{ v, usual, sent uint64 }{
		{uint64(e.UpperMilli), uint64(e.LoadMilli), short(uint64(e.UpperMilli), unitLoad)},
		{uint64(e.CPUMilli), 1000, short(uint64(e.CPUMilli), unitCPU)},
		{uint64(e.SpeedMilli), 1000, short(uint64(e.SpeedMilli), unitLoad)},
		{uint64(e.Guests), 0, uint64(e.Guests)},
		{uint64(e.Away), 0, uint64(e.Away)},
		{e.Caps, 0, e.Caps},
		{uint64(e.ReserveMilli), 0, short(uint64(e.ReserveMilli), unitLoad)},
	} {
		if x.v != x.usual {
			p[at] |= 1 << i
			p = binary.AppendUvarint(p, x.sent)
		}
	}
	if e.Cores != (Cores{}) {
		p[at] |= hasCores
		for _, v := range [...]uint16{e.Cores.Slow, e.Cores.PaceMilli, e.Cores.Siblings} {
			p = binary.AppendUvarint(p, uint64(v))
		}
	}
	b = binary.AppendUvarint(b, uint64(len(p)))
	return append(b, p...)
}

// Encode returns the encoded m, with at most MaxMessageBytes. It leaves out the last entries if
// they do not fit.
func (m Message) Encode() []byte {
	body := make([]byte, 0, MaxMessageBytes)
	n := 0
	for i := range m.Entries {
		longer := appendEntry(body, &m.Entries[i])
		if len(longer) > MaxMessageBytes-headerBytes {
			break
		}
		body, n = longer, n+1
	}
	b := append(make([]byte, 0, len(body)+headerBytes), codecVersion, byte(m.Kind))
	b = binary.AppendUvarint(b, uint64(n))
	return append(b, body...)
}

const headerBytes = 2 + 2 // version, kind, and up to two bytes for the number of entries

// Decode parses the result of Encode.
func Decode(b []byte) (Message, error) {
	if len(b) < 3 || len(b) > math.MaxUint16 {
		return Message{}, fmt.Errorf("%w: %d bytes", ErrMalformed, len(b))
	}
	if b[0] != codecVersion {
		return Message{}, fmt.Errorf("%w: version %d, this node reads %d", ErrMalformed, b[0], codecVersion)
	}
	m := Message{Kind: Kind(b[1])}
	if m.Kind < KindPush || m.Kind > KindUrgent {
		return Message{}, fmt.Errorf("%w: kind %d", ErrMalformed, b[1])
	}
	r := reader{pack.Varints{Rest: b[2:]}}
	count := r.Uvarint()
	if count > uint64(len(r.Rest)) { // each entry has at least one byte
		return Message{}, fmt.Errorf("%w: %d entries in %d bytes", ErrMalformed, count, len(r.Rest))
	}
	for range count {
		e, ok := r.entry()
		if !ok {
			return Message{}, fmt.Errorf("%w: bad entry", ErrMalformed)
		}
		m.Entries = append(m.Entries, e)
	}
	if r.Bad {
		return Message{}, ErrMalformed
	}
	return m, nil
}

// reader reads the values of a message.
type reader struct{ pack.Varints }

// upTo reads a varint. A value above limit sets r.Bad.
func (r *reader) upTo(limit uint64) uint64 {
	v := r.Uvarint()
	if v > limit {
		r.Bad = true
		return 0
	}
	return v
}

func (r *reader) milli() uint32 { return uint32(r.upTo(math.MaxUint32)) }

// short decodes a number that function short has encoded. A value above limit sets r.Bad.
func (r *reader) short(unit, limit uint64) uint64 {
	v := r.Uvarint()
	exact, v := v&1 != 0, v>>1
	if !exact {
		if v > limit/unit {
			r.Bad = true
			return 0
		}
		return v * unit
	}
	if v > limit || v%unit == 0 { // each number has only one valid encoding
		r.Bad = true
		return 0
	}
	return v
}

func (r *reader) shortMilli(unit uint64) uint32 { return uint32(r.short(unit, math.MaxUint32)) }

func (r *reader) entry() (Entry, bool) {
	f := reader{pack.Varints{Rest: r.Take(r.Uvarint())}}
	name := f.Take(f.upTo(maxNameBytes)) // the length is one varint byte: maxNameBytes < 128
	parts := byte(0)
	if p := f.Take(1); p != nil {
		parts = p[0]
	}
	e := Entry{
		Node: id.Node(name), LoadMilli: f.shortMilli(unitLoad), MemTotal: f.short(unitMemory, maxMemoryMiB) << 20, MemFree: f.short(unitMemory, maxMemoryMiB) << 20,
		Age: time.Duration(f.upTo(math.MaxInt64/uint64(unitAge))) * unitAge, CPUMilli: 1000, SpeedMilli: 1000,
	}
	e.UpperMilli = e.LoadMilli
	for _, x := range [...]struct {
		part byte
		into *uint32
		unit uint64
	}{{hasUpper, &e.UpperMilli, unitLoad}, {hasCPUs, &e.CPUMilli, unitCPU}, {hasSpeed, &e.SpeedMilli, unitLoad}} {
		if parts&x.part != 0 {
			*x.into = f.shortMilli(x.unit)
		}
	}
	if parts&hasGuests != 0 {
		e.Guests = f.milli()
	}
	if parts&hasAway != 0 {
		e.Away = f.milli()
	}
	if parts&hasCaps != 0 {
		e.Caps = f.Uvarint()
	}
	if parts&hasReserve != 0 {
		e.ReserveMilli = f.shortMilli(unitLoad)
	}
	if parts&hasCores != 0 {
		e.Cores = Cores{Slow: uint16(f.upTo(math.MaxUint16)), PaceMilli: uint16(f.upTo(math.MaxUint16)), Siblings: uint16(f.upTo(math.MaxUint16))}
	}
	if r.Bad || f.Bad || e.Node == "" {
		r.Bad = true
		return Entry{}, false
	}
	return e, true
}
