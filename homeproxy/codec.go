package homeproxy

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"mosix/homeproxy/namecache"
	"mosix/internal/mem"
	"mosix/internal/pack"
)

// On the wire, requests and results consist of varints; signed values use zigzag encoding. Each
// blob has an address, a length and its bytes. Bytes after the last field are ignored, so a later
// version can add fields.

const (
	maxBlobs    = 8192    // more than any call needs: 1024 messages with four parts each
	maxPayload  = 2 << 20 // total bytes of all blobs; a slot holds MaxData bytes
	maxFilePath = 4096
	maxThen     = 4096
)

// ErrMalformed is a decoder's error for invalid bytes.
var ErrMalformed = errors.New("homeproxy: malformed call on the wire")

// Flags of a request and of a result.
const (
	requestMore    = 1
	requestHeard   = 2 // Request.Heard follows the blobs
	requestDevice  = 4
	requestRoom    = 8
	requestFile    = 16
	requestAt      = 64  // Request.Position
	requestThen    = 128 // the length of Request.Then and its requests follow Heard
	requestShared  = 256
	requestOwed    = 1024
	requestCopy    = 4096 // Request.Copy follows Then
	resultRegular  = 1
	resultLeft     = 2 // Result.Left follows the blobs
	resultAtHome   = 4
	resultView     = 3 // shift of Result.View, which takes three bits
	resultDevice   = 6 // shift of Result.Device, which takes two bits
	resultHomeward = 1 << 8
	resultRoom     = 1 << 9  // Result.Room follows Left
	resultVouch    = 1 << 10 // Result.Vouch follows Room
	resultFile     = 1 << 11 // Result.File follows Vouch
	resultPosition = 1 << 12 // Result.Position follows File
	resultVersion  = 1 << 13 // File.Version follows Position
	resultPath     = 1 << 14 // File.Path follows File.Version
	resultVolatile = 1 << 15 // File.Volatile is true; valid only with resultPath
	resultStable   = 1 << 17 // File.Stable is true
	resultTook     = 1 << 18 // Result.Took follows File.Path
	resultNeeds    = 1 << 19 // Result.NeedsCopy
	resultKept     = 1 << 20
)

// AppendRequest appends r to b.
func AppendRequest(b []byte, r Request) []byte {
	b = binary.AppendUvarint(b, uint64(r.Nr))
	for _, a := range r.Args {
		b = binary.AppendUvarint(b, a)
	}
	b = binary.AppendUvarint(b, r.Mask)
	flags := flagIf(r.More, requestMore) | flagIf(r.Heard != 0, requestHeard) | flagIf(r.Device, requestDevice) | flagIf(r.Room, requestRoom) | flagIf(r.File, requestFile) | flagIf(r.Position, requestAt) | flagIf(len(r.Then) > 0, requestThen) | flagIf(r.Shared, requestShared)
	flags |= flagIf(r.Owed, requestOwed) | flagIf(r.Copy != 0, requestCopy)
	b = appendBlobs(binary.AppendUvarint(b, flags), r.In)
	if r.Heard != 0 {
		b = binary.AppendUvarint(b, r.Heard)
	}
	if len(r.Then) > 0 {
		b = binary.AppendUvarint(b, uint64(len(r.Then)))
		for _, t := range r.Then {
			b = AppendRequest(b, t)
		}
	}
	if r.Copy != 0 {
		b = binary.AppendUvarint(b, r.Copy)
	}
	return b
}

// ParseRequest decodes a request. Its blobs share memory with b.
func ParseRequest(b []byte) (Request, error) {
	d := decoder{pack.Varints{Rest: b}}
	r := d.request(true)
	if d.Bad {
		return Request{}, fmt.Errorf("%w: request of %d bytes", ErrMalformed, len(b))
	}
	return r, nil
}

// request decodes a request. Only the outermost request, for which first is true, may have Then.
func (d *decoder) request(first bool) (r Request) {
	nr := d.Uvarint()
	if nr > low32 {
		d.Bad = true
	}
	r.Nr = uint32(nr)
	for i := range r.Args {
		r.Args[i] = d.Uvarint()
	}
	r.Mask = d.Uvarint()
	flags := d.Uvarint()
	r.More, r.Device, r.Room, r.File = flags&requestMore != 0, flags&requestDevice != 0, flags&requestRoom != 0, flags&requestFile != 0
	r.Position, r.Shared, r.Owed = flags&requestAt != 0, flags&requestShared != 0, flags&requestOwed != 0
	r.In = d.blobs()
	if flags&requestHeard != 0 {
		r.Heard = d.Uvarint()
	}
	if flags&requestThen != 0 {
		n := d.Uvarint()
		d.Bad = d.Bad || !first || n > maxThen
		for ; n > 0 && !d.Bad; n-- {
			r.Then = append(r.Then, d.request(false))
		}
	}
	if flags&requestCopy != 0 {
		r.Copy = d.Uvarint()
	}
	return r
}

// AppendResult appends r to b.
func AppendResult(b []byte, r Result) []byte {
	b = binary.AppendVarint(b, r.Ret)
	flags := flagIf(r.Regular, resultRegular) | flagIf(r.AtHome, resultAtHome) | flagIf(r.Homeward, resultHomeward) |
		flagIf(r.Left > 0, resultLeft) | flagIf(r.Room > 0, resultRoom) | flagIf(r.Vouch != nil, resultVouch) | flagIf(r.File != nil, resultFile) | flagIf(r.Position > 0, resultPosition) | uint64(r.View&7)<<resultView | uint64(r.Device&3)<<resultDevice
	flags |= flagIf(r.File != nil && r.File.Version != 0, resultVersion) | flagIf(r.File != nil && r.File.Stable, resultStable) | flagIf(r.Took > 0, resultTook)
	flags |= flagIf(r.NeedsCopy, resultNeeds) | flagIf(r.Kept, resultKept)
	if f := r.File; f != nil && f.Path != "" {
		flags |= resultPath | flagIf(f.Volatile, resultVolatile)
	}
	b = appendBlobs(binary.AppendUvarint(b, flags), r.Out)
	if r.Left > 0 {
		b = binary.AppendUvarint(b, uint64(r.Left))
	}
	if r.Room > 0 {
		b = binary.AppendUvarint(b, uint64(r.Room))
	}
	if v := r.Vouch; v != nil {
		for _, x := range append([]uint64{v.At, v.Root, v.Cwd, uint64(len(v.Numbers))}, v.Numbers...) {
			b = binary.AppendUvarint(b, x)
		}
	}
	if f := r.File; f != nil {
		b = append(b, 0, 0) // reserved, like the empty field after Stat
		b = append(append(binary.AppendUvarint(b, uint64(len(f.Stat))), f.Stat...), 0)
	}
	if r.Position > 0 {
		b = binary.AppendUvarint(b, r.Position)
	}
	if flags&resultVersion != 0 {
		b = binary.AppendUvarint(b, r.File.Version)
	}
	if flags&resultPath != 0 {
		b = append(binary.AppendUvarint(b, uint64(len(r.File.Path))), r.File.Path...)
	}
	if r.Took > 0 {
		b = binary.AppendUvarint(b, uint64(r.Took))
	}
	return b
}

// ParseResult decodes a result. Its blobs share memory with b.
func ParseResult(b []byte) (Result, error) {
	d := decoder{pack.Varints{Rest: b}}
	var r Result
	r.Ret = d.varint()
	flags := d.Uvarint()
	r.Regular, r.AtHome, r.Homeward = flags&resultRegular != 0, flags&resultAtHome != 0, flags&resultHomeward != 0
	r.View, r.Device = View(flags>>resultView&7), Device(flags>>resultDevice&3)
	r.NeedsCopy, r.Kept = flags&resultNeeds != 0, flags&resultKept != 0
	r.Out = d.blobs()
	if flags&resultLeft != 0 {
		r.Left = time.Duration(d.Uvarint() & (1<<63 - 1))
	}
	if flags&resultRoom != 0 {
		r.Room = uint32(min(d.Uvarint(), low32))
	}
	if flags&resultVouch != 0 {
		r.Vouch = d.vouch()
	}
	if flags&resultFile != 0 {
		_, _ = d.Uvarint(), d.Uvarint()
		r.File = &File{Stat: d.bytes(), Stable: flags&resultStable != 0}
		_ = d.bytes()
	}
	if flags&resultPosition != 0 {
		r.Position = d.Uvarint()
	}
	if flags&resultVersion != 0 && r.File != nil {
		r.File.Version = d.Uvarint()
	}
	if flags&resultPath != 0 && r.File != nil {
		r.File.Path, r.File.Volatile = string(d.bytes()), flags&resultVolatile != 0
		d.Bad = d.Bad || r.File.Path == "" || len(r.File.Path) > maxFilePath
	}
	if flags&resultTook != 0 {
		r.Took = time.Duration(d.Uvarint() & (1<<63 - 1))
	}
	if d.Bad {
		return Result{}, fmt.Errorf("%w: result of %d bytes", ErrMalformed, len(b))
	}
	return r, nil
}

func flagIf(set bool, bit uint64) uint64 {
	if set {
		return bit
	}
	return 0
}

func appendBlobs(b []byte, blobs []Blob) []byte {
	b = binary.AppendUvarint(b, uint64(len(blobs)))
	for _, x := range blobs {
		b = binary.AppendUvarint(b, uint64(x.Addr))
		b = binary.AppendUvarint(b, uint64(len(x.Data)))
		b = append(b, x.Data...)
	}
	return b
}

// decoder reads the fields of requests and results.
type decoder struct{ pack.Varints }

func (d *decoder) varint() int64 {
	v := d.Uvarint()
	return int64(v>>1) ^ -int64(v&1) // zigzag
}

func (d *decoder) bytes() []byte { return d.Take(d.Uvarint()) }

func (d *decoder) vouch() *namecache.Vouch {
	v := &namecache.Vouch{At: d.Uvarint(), Root: d.Uvarint(), Cwd: d.Uvarint()}
	n := d.Uvarint()
	if n > namecache.MaxNumbers {
		d.Bad = true
	}
	for ; n > 0 && !d.Bad; n-- {
		v.Numbers = append(v.Numbers, d.Uvarint())
	}
	return v
}

func (d *decoder) blobs() []Blob {
	count := d.Uvarint()
	// Each blob takes at least two bytes. Reject an impossible count before allocating memory.
	if count > maxBlobs || count > uint64(len(d.Rest)/2) {
		d.Bad = true
		return nil
	}
	if count == 0 {
		return nil
	}
	out := make([]Blob, 0, count)
	total := uint64(0)
	for i := uint64(0); i < count && !d.Bad; i++ {
		addr, n := d.Uvarint(), d.Uvarint()
		if total += n; d.Bad || n > uint64(len(d.Rest)) || total > maxPayload {
			d.Bad = true
			return nil
		}
		out = append(out, Blob{mem.Addr(addr), d.Take(n)})
	}
	return out
}
