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
//	2  2026-11  Masks, Pends; Attached has SignalFDs; Signal has Directed
//	3  2026-11  File; areas name the object to which they belong; Grant has home's realtime;
//	   Usage and Died have the CPU time used on other nodes
//	4  2026-11  Member; Offer lists the other processes of a family
//	5  2026-11  Attached has Short: if it is set, the host first asks for the long lease and
//	   confirms it
//	6  2026-11  Offer says whether the source is short of memory; a result with a part of
//	   /proc/PID/status also has the whole file; images have image.CodecVersion 7
//	7  2026-11  Usage has Traffic: the guest's calls to home, and the time that they take
//	8  2026-12  Lacks in Offer lists the instructions that the target's processor lacks;
//	   Usage has the guest's resident memory
//	9  2026-12  Forget, Sums, Has; Attach has Keeps, the position of the host's cache;
//	   a result lists its dependencies for that cache
//	10  2026-12  Free, Fetch, Fetched; Attach and Attached have Again, to reuse the connection;
//	   a Call may contain several writes; a result has the version of a file
//	11  2026-12  a Call says whether the host has shared mounts; if so, its result has the path
//	   of the file
//	12  2026-12  areas can be anchored; a Call can be a burst (package burst), or a futex call on an
//	   anchored area; Grant has the priorities of threads
//	13  2026-12  a Call can ask for a vouch for a successful open, or for the ends of a pipe or socket;
//	   home makes an owed Call even for a stopped process; Layout has Running
//	14  2026-12  Grant has Family
//	15  2026-12  every call that the host has answered early is owed; attributes and content of a
//	   file hold only until the guest hears from home; older peers get no caches or early answers;
//	   an owed munmap lists files that the guest no longer maps
//	16  2026-12  Resume, Packed; Offer has Token; Beat counts the received frames; Layout has Bytes;
//	   a result says how long home has worked on the call; Ahead; the result of an mmap has
//	   checksums; a file that is opened for writing is described
//	17  2026-12  Copy, Cut, Copied, WantCopy, Unprotect, AskLasts, Lasts; Offer and Attached have
//	   Protected; a Call names a copy, and its result can ask for one
//	18  2026-12  an image can have seccomp filters, and the numbers of a PID namespace; Offer and Grant have Limit
//	19  2026-12  Offer has Call
//	20  2026-12  Same; Accept lists kept pages; Usage has Waited; WantCopy can press
//	21  2026-12  Offer has Processor
//	22  2026-12  the checksums of files are BLAKE3 (samefile.HashFor)
//	23  2027-01  AskTurn, Turn, Patch, AskDrop, MayDrop, Delivered; WantCopy can be urgent,
//	   or wait; a burst can be read-only; Offer has Reason
const (
	MinVersion = 6
	MaxVersion = 23
)

// SinceOwed is the first version in which hosts may use caches and answer writes early.
const SinceOwed = 15

// SinceLinks is the first version with compressed frames, moves that resume, and Ahead.
const SinceLinks = 16

// SinceCopies is the first version in which guests can be protected.
const SinceCopies = 17

// SinceContainers is the first version in which hosts keep filters, PID namespaces and limits.
const SinceContainers = 18

// SincePatches is the first version in which a small copy is one Patch.
const SincePatches = 23

// SinceLoads is the first version in which a burst that only reads needs no copy.
const SinceLoads = 23

// SinceTurns is the first version in which a home grants turns to copies.
const SinceTurns = 23

// SinceConsent is the first version in which a host answers AskDrop.
const SinceConsent = 23

// SinceDelivered is the first version with the frame Delivered.
const SinceDelivered = 23

// Payloads of WantCopy. A host of release 0.4 takes any payload for CopyPresses.
const (
	CopyPresses  = 1 // a copy that is under way is enough
	CopyIsUrgent = 2 // it is not
	CopyMayWait  = 3 // no process waits for the held calls; needs SinceTurns
)

// MaxFrame is the largest payload, in bytes.
const MaxFrame = 8 << 20

// Type is the type of a frame.
type Type uint8

// Frames of a move. The source sends them, unless the comment names the target.
const (
	Hello    Type = 1  // both, first frame: range of versions
	Offer    Type = 2  // description of the process
	Accept   Type = 3  // target: a place is reserved; may have the checksums of pages from the last stay
	Refuse   Type = 4  // target: refused, with reasons
	Ping     Type = 5  // asks for Pong
	Pong     Type = 6  // target: answers Ping with its clocks
	Prepare  Type = 7  // create the empty process
	Prepared Type = 8  // target: the empty process exists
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
	File     Type = 19 // size and part of the content of an object that the process maps
	Sums     Type = 21 // checksums of mapped files that the target may also have
	Has      Type = 22 // target: answers Sums with the pieces that it has copied from its own files
	Member   Type = 20 // selects the member for the next Prepare, Layout, Pages and File; default 0
	Resume   Type = 23 // both, after Hello on a new connection: continues a move whose connection broke
	Packed   Type = 24 // the type of another frame, and its payload as a block of package squeeze
	Same     Type = 25 // like Pages, for pages that equal those of Accept; it has only their ranges
)

// Frames between a guest's host and its home. The host opens the connection.
const (
	Attach   Type = 32 // host: names the guest
	Attached Type = 33 // home: answers Attach
	Call     Type = 34 // host: a forwarded system call
	Result   Type = 35 // home: the result of a Call
	Signal   Type = 36 // home: a signal that the shadow has received
	Cancel   Type = 37 // host: interrupt a thread's call; home answers with the call's Result
	Lease    Type = 38 // host: asks for a new lease
	Grant    Type = 39 // home: the new lease, counted from the time at which the host sent Lease
	Died     Type = 40 // host: the guest has ended; has its wait status
	Stop     Type = 41 // home: the shadow was stopped (1) or continued (0)
	Recall   Type = 42 // home: send the guest home
	Kill     Type = 43 // home: the process has ended, so end the guest
	Usage    Type = 44 // host: CPU time used so far
	Hold     Type = 45 // host: keep signals in the shadow's ring (1), or resume sending them (0)
	Held     Type = 46 // home: confirms Hold; it follows all signals that were sent before the hold
	Masks    Type = 56 // host: the signal masks of the guest's threads, and signals that return home
	Pends    Type = 57 // home: signals that the last Masks blocks are pending in the shadow
	Forget   Type = 58 // home: invalidates cached answers; sent only to a host that has a cache
	Free     Type = 59 // only between agents that have agreed on Again
	Fetch    Type = 60 // host: asks for a part of an open file whose version home has reported
	Fetched  Type = 61 // home: answers the oldest Fetch, as far as the bytes are in its page cache
	Ahead    Type = 62 // host: the request of the next Call frame that has none

	// A copy is the frames Copy, then Layout and Pages as in a move with one Cut among them, and Final.
	Copy      Type = 63 // host: a copy begins
	Cut       Type = 64 // host: the guest stands still, and all calls but those that last have their results
	Copied    Type = 65 // home: answers the Final of a copy
	WantCopy  Type = 66 // home: output waits for the next copy; with a payload, that should begin now
	Unprotect Type = 67 // home: the guest is no longer protected
	AskLasts  Type = 68 // host: may this call go on during copies?
	Lasts     Type = 69 // home: answers AskLasts
	AskTurn   Type = 70 // host: a large copy is due; with a payload, a call waits for it
	Turn      Type = 71 // home: it may begin
	Patch     Type = 72 // host: stands for Layout, Pages and Final of a small copy
	AskDrop   Type = 73 // home: may it give its copy up?
	MayDrop   Type = 74 // host: yes; until the next Attached it does not kill the guest for its owner
	Delivered Type = 75 // host: a guest without a copy has all signals up to this number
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

// Head returns the encoded header of the frame, for senders that write the payload separately.
func (f Frame) Head() [headBytes]byte {
	var h [headBytes]byte
	binary.LittleEndian.PutUint32(h[:], uint32(len(f.Payload)))
	h[4] = byte(f.Type)
	binary.LittleEndian.PutUint64(h[5:], uint64(f.Epoch))
	return h
}

// ReadInto reads one frame from r. It calls space(n) to get the buffer for a payload of n bytes.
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
