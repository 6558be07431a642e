// Package wire has the frames that agents send to each other: length, type, epoch, payload. Its one
// invariant: the numbers in this file never change their meaning. Bytes after the end of a known
// payload are ignored.
package wire

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"mosix/internal/id"
	"mosix/internal/pack"
)

// Versions of the protocol that this agent supports, both inclusive.
//
// History:
//
//	1  2026-11  first
//	2  2026-11  Masks, Pends; Attached ends with the signals of signalfds, Signal with whether it is for one thread
//	3  2026-11  File; areas name the object to which they belong; Grant ends with home's realtime,
//	   Usage and Died with the CPU time used on other nodes
//	4  2026-11  Member; Offer ends with the other processes of a family
//	5  2026-11  Attached ends with whether the lease is short: then the host first asks for the long lease, and confirms it
//	6  2026-11  Offer says whether the source is short of memory; a result with a part of /proc/PID/status
//	   also has the whole file; images of form 7
//	7  2026-11  Usage ends with the guest's calls to home, and the time that they wait
//	8  2026-12  the list of names in Offer, empty before, has the instructions that the target's processor lacks;
//	   Usage ends with the memory of the guest
//	9  2026-12  Forget; Attach ends with whether the host keeps answers, and what it has; a result says
//	   on what it depends; Sums and Has
//	10  2026-12  Free; Attach and Attached end with whether the connection can serve further guests;
//	   a Call may contain several writes; Fetch and Fetched; a result has the version of a file
//	11  2026-12  a Call says whether the host has shared mounts; its result then has the path of a file
//	12  2026-12  areas can be anchored; a Call can be a burst, or a futex call on such an area;
//	   Grant ends with the priorities of threads
const (
	MinVersion = 6
	MaxVersion = 12
)

// MaxFrame is the largest payload, in bytes.
const MaxFrame = 8 << 20

// Type is the type of a frame.
type Type uint8

// Frames of a move. The source sends them, unless the comment names the target.
const (
	Hello    Type = 1  // both, first frame: range of versions
	Offer    Type = 2  // description of the process
	Accept   Type = 3  // target: a place is reserved
	Refuse   Type = 4  // target: refused, with reasons
	Ping     Type = 5  // asks for Pong
	Pong     Type = 6  // target: its clocks
	Prepare  Type = 7  // make the empty process
	Prepared Type = 8  // target: it is made
	Layout   Type = 9  // memory areas, and ranges to clear
	Pages    Type = 10 // contents of memory
	RoundEnd Type = 11 // end of a round of precopy
	RoundAck Type = 12 // target: all frames before RoundEnd are processed
	Final    Type = 13 // the image
	Ready    Type = 14 // target: the process can run
	Commit   Type = 15 // run the process; this frame cannot be undone
	Running  Type = 16 // target: the process runs
	Abort    Type = 17 // both: the move has failed, and the process continues on the source
	Beat     Type = 18 // both, at intervals: this agent is alive and the connection works
	File     Type = 19 // length and some content of an object of which the process has mapped parts
	Sums     Type = 21 // sums of files that the process has mapped, of which the target may have equal ones
	Has      Type = 22 // target: answers Sums; it has written these pieces itself
	Member   Type = 20 // the member of the family to which the next Prepare, Layout, Pages and File belong; initially the first
)

// Frames of the service for a guest. The host opens the connection.
const (
	Attach   Type = 32 // host: names the guest
	Attached Type = 33 // home: answers Attach
	Call     Type = 34 // host: a forwarded system call
	Result   Type = 35 // home: its result
	Signal   Type = 36 // home: a signal that the shadow has received
	Cancel   Type = 37 // host: interrupt call seq of a thread; home answers with its result
	Lease    Type = 38 // host: asks for a new lease
	Grant    Type = 39 // home: the new lease, which begins when the host asked
	Died     Type = 40 // host: the guest has ended, with this wait status
	Stop     Type = 41 // home: the shadow was stopped (1) or continued (0)
	Recall   Type = 42 // home: send the guest home
	Kill     Type = 43 // home: the process has ended, so end the guest
	Usage    Type = 44 // host: CPU time used so far
	Hold     Type = 45 // host: keep signals in the shadow's ring (1), or send them again (0)
	Held     Type = 46 // home: confirms Hold; all signals before it were sent before this frame
	Masks    Type = 56 // host: signals that the guest's threads block, and signals that must be pending at home again
	Pends    Type = 57 // home: signals are pending in the shadow, because its threads block the signals of the last Masks
	Forget   Type = 58 // home: answers that the host keeps are no longer true; only to a host that keeps them
	Free     Type = 59 // host: answers Kill; the next frame is the Attach of another guest
	Fetch    Type = 60 // host: asks for a part of an open file; only to a home that has told its version
	Fetched  Type = 61 // home: answers the oldest Fetch with as many of these bytes as it has in memory
)

// ErrVersion means that two agents have no version in common.
var ErrVersion = errors.New("the two agents have no version of the protocol in common")

// Frame is one message.
type Frame struct {
	Type    Type
	Epoch   id.Epoch
	Payload []byte
}

const headBytes = 4 + 1 + 8

// Append appends the encoded frame to b.
func (f Frame) Append(b []byte) []byte {
	b = binary.LittleEndian.AppendUint32(b, uint32(len(f.Payload)))
	b = append(b, byte(f.Type))
	b = binary.LittleEndian.AppendUint64(b, uint64(f.Epoch))
	return append(b, f.Payload...)
}

// Head returns the encoded frame without its payload, for senders that write both with one call.
func (f Frame) Head() [headBytes]byte {
	var h [headBytes]byte
	binary.LittleEndian.PutUint32(h[:], uint32(len(f.Payload)))
	h[4] = byte(f.Type)
	binary.LittleEndian.PutUint64(h[5:], uint64(f.Epoch))
	return h
}

// Read reads one frame from r.
func Read(r io.Reader) (Frame, error) {
	return ReadInto(r, func(n int) []byte { return make([]byte, n) })
}

// ReadInto is like Read, but gets the buffer for the payload of length n from space.
func ReadInto(r io.Reader, space func(n int) []byte) (Frame, error) {
	var h [headBytes]byte
	if _, err := io.ReadFull(r, h[:]); err != nil {
		return Frame{}, err
	}
	n := binary.LittleEndian.Uint32(h[:])
	f := Frame{Type: Type(h[4]), Epoch: id.Epoch(binary.LittleEndian.Uint64(h[5:]))}
	if n > MaxFrame {
		return f, fmt.Errorf("frame of type %d has %d bytes, and the limit is %d", f.Type, n, MaxFrame)
	}
	if n > 0 {
		f.Payload = space(int(n))
		if _, err := io.ReadFull(r, f.Payload); err != nil {
			return f, err
		}
	}
	return f, nil
}

// HelloPayload returns the payload of Hello: this agent's range of versions.
func HelloPayload() []byte {
	w := &pack.Writer{}
	w.U32(MinVersion)
	w.U32(MaxVersion)
	return w.B
}

// Agree returns the highest version that both agents support. hello is the payload from the other
// agent.
func Agree(hello []byte) (uint32, error) {
	r := pack.NewReader(hello)
	lo, hi := r.U32(), r.U32()
	if r.Err() != nil {
		return 0, fmt.Errorf("cannot decode the first frame: %w", r.Err())
	}
	v := min(hi, MaxVersion)
	if v < lo || v < MinVersion {
		return 0, fmt.Errorf("%w: this one supports %d to %d, the other one %d to %d; install the same release on both nodes", ErrVersion, MinVersion, MaxVersion, lo, hi)
	}
	return v, nil
}
