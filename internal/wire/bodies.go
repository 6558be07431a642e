package wire

import (
	"encoding/binary"

	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/mem"
	"mosix/internal/pack"
)

// The body XBody is the payload of the frame X, for Encode and Decode. New fields come at the end
// and are optional, unless MinVersion rises.
//
// Final has an image (package image), Pages has memory (package pages), and Abort has the reason as
// text. Fetched has bytes of a file. Frames that are not mentioned have no payload.

// Bodies of frames of a move.
type (
	OfferBody struct {
		Process    id.Process // the first member of the family
		Epoch      id.Epoch   // of all members, once the move is committed
		Homeward   bool       // the process returns to its shadow
		UID        uint32
		Command    string
		Threads    uint32
		Bytes      uint64 // of memory; an estimate
		ReadyMilli uint64 // ready tasks, in thousandths
		CPUTime    uint64 // used so far, ns
		VDSO       string // build id of home's vDSO
		Lacks      []string
		Auto       bool // a balancer's decision, not a user's
		Cause      string
		Load       float64 // of the source, with the process
		CPUs       float64 // of the source
		Speed      float64 // of the source
		Relief     bool    // memory is short at the source
		Others     []Relative
	}
	// Relative is another member of the family, from the same home.
	Relative struct {
		PID   id.HomePID
		Start uint64
	}
	RefuseBody  struct{ Refusals []image.Refusal }
	PongBody    struct{ Monotonic, Boottime int64 } // clocks in ns
	PrepareBody struct {
		TIDs     []id.HomePID // the leader first
		VDSOData mem.Addr
		Base     mem.Addr // address of the region at home
		Clocks   [3]int64 // offsets of the clocks, in ns: monotonic, boottime, realtime
		Limits   [16][2]uint64
		VDSOAt   mem.Addr
		VDSOCode []byte
	}
	PreparedBody struct{ Foreign bool } // the guest uses the vDSO of its home
	LayoutBody   struct {
		Areas []image.Area
		Zap   []mem.Range // ranges to clear
	}
	CommitBody struct {
		Frozen uint64 `wire:"optional"` // how long the process has been frozen, in ns; only on the way home
		// How far the coarse clocks were behind image.Process.Clocks when the family was frozen, in ns.
		// The boot clock has no coarse one.
		Late [3]int64 `wire:"optional"`
	}
	FileBody struct {
		Object image.Object
		Size   uint64
		Offset uint64 // of Data
		Data   Rest
	}
	MemberBody struct{ Index uint32 }
	SumsBody   struct{ Files []FileSums }
	// FileSums has the sums of some pieces of a file.
	FileSums struct {
		Object image.Object
		Size   uint64
		Path   string // at home
		Pieces []uint64
		Sums   [][16]byte
	}
	HasBody struct{ Files []FilePieces }
	// FilePieces has numbers of pieces.
	FilePieces struct {
		Object image.Object
		Pieces []uint64
	}
)

// Bodies of frames of the service for a guest.
type (
	AttachBody struct {
		PID   id.HomePID
		Start uint64
		At    uint64    // when the host asked, on its boottime clock in ns; the lease begins then
		Heard uint64    // number of the last signal that the guest has received
		Keeps KeepsBody `wire:"optional"`
		// After Kill, the host can attach another guest on the same connection.
		Again bool `wire:"optional"`
	}
	// KeepsBody says that the host keeps home's answers, and which news it has.
	KeepsBody struct {
		Yes     bool
		Session uint64 // as in ForgetBody
		At      uint64
	}
	ForgetBody struct {
		Session uint64   // of home's agent: it changes when the agent is started again
		At      uint64   // position in its log, after Numbers
		All     bool     // no answer is true any more
		Numbers []uint64 // answers that depend on one of these are not
	}
	FetchBody struct {
		FD      int32
		Version uint64 // that the file behind FD must have
		Offset  int64
		Length  uint32
	}
	AttachedBody struct {
		Lease     uint64 // ns
		SignalFDs uint64 // signals that the process can read from a signalfd
		Short     bool   // the host must ask for the long lease
		// Home sends nothing after Kill, and then waits for Free. Only if Attach has Again.
		Again bool `wire:"optional"`
	}
	CancelBody struct {
		TID id.HomePID
		Seq id.Seq
	}
	SignalBody struct {
		TID      id.HomePID
		Info     abi.Siginfo
		Number   uint64
		Directed bool // it is for this thread alone
	}
	LeaseBody struct{ At, Until uint64 } // now, and the end of the present lease, on the host's boottime clock in ns
	GrantBody struct {
		At       uint64 // of the Lease frame
		Lease    uint64 // ns
		Realtime int64  // home's clock in ns
		// of the threads that have less than the ordinary one
		Priorities map[id.HomePID]Priority `wire:"optional"`
	}
	// Priority has the fields of kern.Priority.
	Priority struct {
		Nice       int32
		Policy, IO uint32
	}
	DiedBody struct {
		Status uint32      // as waitpid returns it
		Used   image.Usage `wire:"optional"` // on other nodes than home
	}
	StopBody   struct{ Stopped bool }
	RecallBody struct{ Cause string }
	UsageBody  struct {
		CPU     uint64 // ns, in all
		Heard   uint64 // as in AttachBody
		Used    image.Usage
		Traffic TrafficBody `wire:"optional"`
	}
	// TrafficBody is the traffic between a guest and its home.
	TrafficBody struct {
		Calls, Bytes, Births uint64
		Talk                 float64 // seconds that it waits for home per second of CPU time
		Price                int64   // time of one call, in ns
		Resident             uint64  `wire:"optional"` // bytes of its memory; 0: not known
	}
	HoldBody  struct{ Hold bool }
	MasksBody struct {
		Masks map[id.HomePID]uint64
		Back  []Returned
	}
	// Returned is a blocked signal that the guest gives back: it is pending at home from then on.
	Returned struct {
		TID     id.HomePID
		Process bool        // for the whole process
		Info    abi.Siginfo `wire:"sized"`
	}
)

// Call and Result come for each forwarded system call, so they have faster code of their own. The
// request and the result follow (package homeproxy).

// CallBody is the beginning of a Call frame.
type CallBody struct {
	TID     id.HomePID
	Seq     id.Seq
	Restart bool
}

// Append appends the encoded body to b.
func (c CallBody) Append(b []byte) []byte {
	b = binary.LittleEndian.AppendUint32(b, uint32(c.TID))
	b = binary.LittleEndian.AppendUint64(b, uint64(c.Seq))
	if c.Restart {
		return append(b, 1)
	}
	return append(b, 0)
}

// ParseCall returns the beginning of a Call frame, and the request.
func ParseCall(payload []byte) (c CallBody, request []byte, err error) {
	r := pack.NewReader(payload)
	c = CallBody{TID: id.HomePID(r.U32()), Seq: id.Seq(r.U64()), Restart: r.Bool()}
	return c, r.Rest(), r.Err()
}

// Append appends the encoded body to b. A Result frame begins like a Cancel frame.
func (c CancelBody) Append(b []byte) []byte {
	b = binary.LittleEndian.AppendUint32(b, uint32(c.TID))
	return binary.LittleEndian.AppendUint64(b, uint64(c.Seq))
}

// ParseResult returns the call to which a Result frame belongs, and the result.
func ParseResult(payload []byte) (c CancelBody, result []byte, err error) {
	r := pack.NewReader(payload)
	c = CancelBody{TID: id.HomePID(r.U32()), Seq: id.Seq(r.U64())}
	return c, r.Rest(), r.Err()
}
