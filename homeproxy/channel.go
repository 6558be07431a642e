package homeproxy

import "strings"

// A channel is one direction of a pipe, a FIFO, a Unix stream socket or a TCP connection. If one
// guest writes to an empty channel while another guest of the same host waits in a read, the host
// can hand the data over. Home's kernel would have done the same.

// MaxHandover is the size limit of a write that a host hands over, in bytes.
const MaxHandover = 256 << 10

// Channel is the state of a channel, as one of its two ends shows it.
type Channel struct {
	// Name is equal at both ends, and begins with "pipe ", "unix " or "tcp ". It is empty if the
	// descriptor is no such end.
	Name string
	// Ready says that a read would wait because the channel is empty, or that a write would succeed.
	Ready bool
	// Bytes counts the bytes that have passed this end of a TCP connection. If the counts of the two
	// ends differ, data is on its way.
	Bytes uint64
}

// Allows reports whether the call nr can use the channel: send and recv fail on a pipe.
func (c Channel) Allows(nr uint32) bool {
	return nr == nrRead || nr == nrWrite || !strings.HasPrefix(c.Name, "pipe ")
}

// Ends is home's description of a descriptor: the channel from which it reads, and the one to which
// it writes.
type Ends struct{ In, Out Channel }

const (
	nrSendto   = 44
	nrRecvfrom = 45
)

// UsesChannel reports whether a call is a plain read or write of args[2] bytes at args[1]. writes
// says which of the two.
func UsesChannel(nr uint32, args [6]uint64) (writes, ok bool) {
	const noSignal = 0x4000 // MSG_NOSIGNAL
	switch nr {
	case nrRead, nrWrite:
		ok = true
	case nrSendto:
		ok = args[3]&^noSignal == 0 && args[4] == 0
	case nrRecvfrom:
		ok = args[3] == 0 && args[4] == 0
	}
	// Home's kernel must judge an empty or impossible buffer.
	return nr == nrWrite || nr == nrSendto, ok && args[2] > 0 && args[2] < userTop && args[1] < userTop-args[2]
}

// AskEnds returns the request whose result has the Ends of descriptor fd. The call itself changes
// nothing. But its result follows all signals that the process has received.
func AskEnds(fd int32) Request {
	return Request{Nr: nrFcntl, Args: [6]uint64{uint64(fd), getFlags}, Ends: true}
}
