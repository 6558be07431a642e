// Package squeeze compresses the memory of a move, if that is faster than sending it as it is. Its
// one invariant: Unpack returns exactly the bytes that were packed, or an error.
package squeeze

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"sync"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
)

// Codec is a method of compression. The numbers are part of the protocol.
type Codec uint8

// Codecs, from the fastest to the strongest.
const (
	None Codec = iota
	S2
	Zstd
	codecs
)

// Most is the size of the largest block before compression, in bytes.
const Most = 2 << 20

// A packed block begins with its codec, and with the size and the CRC-32C of its content.
const headBytes = 1 + 4 + 4

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// The constructors fail only for invalid options.
var (
	encoders = sync.Pool{New: func() any {
		e, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithEncoderCRC(false), zstd.WithWindowSize(1<<20))
		return e
	}}
	decoders = sync.Pool{New: func() any {
		d, _ := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecodeAllCapLimit(true), zstd.WithDecoderMaxMemory(Most))
		return d
	}}
)

// Pack appends the packed form of data to b. c must not be None, and data has at most Most bytes.
func Pack(b []byte, c Codec, data []byte) []byte {
	b = binary.LittleEndian.AppendUint32(append(b, byte(c)), uint32(len(data)))
	b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(data, castagnoli))
	if c == S2 {
		return append(b, s2.Encode(b[len(b):cap(b)], data)...)
	}
	e := encoders.Get().(*zstd.Encoder)
	defer encoders.Put(e)
	return e.EncodeAll(data, b)
}

// Unpack returns the content of a packed block. It calls space(n) to get a buffer of n bytes, and
// writes nothing beyond these.
func Unpack(block []byte, space func(n int) []byte) (data []byte, err error) {
	if len(block) < headBytes {
		return nil, errors.New("a compressed block ends in its header")
	}
	size, body := binary.LittleEndian.Uint32(block[1:]), block[headBytes:]
	if size > Most {
		return nil, fmt.Errorf("a compressed block states a size of %d bytes, and the limit is %d", size, Most)
	}
	data = space(int(size))
	var got []byte
	switch Codec(block[0]) {
	case S2:
		var n int
		if n, err = s2.DecodedLen(body); err == nil && n == len(data) {
			got, err = s2.Decode(data[:size:size], body)
		}
	case Zstd:
		d := decoders.Get().(*zstd.Decoder)
		defer decoders.Put(d)
		got, err = d.DecodeAll(body, data[:0:size])
	default:
		err = fmt.Errorf("codec %d is not known", block[0])
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("a compressed block is damaged: %w", err)
	case len(got) != len(data):
		return nil, fmt.Errorf("a compressed block does not expand to its stated size of %d bytes", size)
	case crc32.Checksum(data, castagnoli) != Sum(block):
		return nil, errors.New("a compressed block is damaged: its checksum is wrong")
	}
	return data, nil
}

// Sum returns the CRC-32C of the content of a block that Pack has made, or Unpack has accepted.
func Sum(block []byte) uint32 { return binary.LittleEndian.Uint32(block[5:]) }
