package ledger

import (
	"mosix/homeproxy"
	"mosix/internal/abi"
)

// The only reader of a pipe gets bytes that stay in the pipe. The read that removes them is held like
// output. So a takeover finds the pipe as the copy has left it, and the writer sees only a slow reader.

// Peeked is the result of a look into a pipe.
type Peeked struct {
	Data  []byte
	Ended bool // no further byte will ever come
	// Presses says that held reads fill most of a large pipe. The guest can still run during a copy that begins now.
	Presses bool
}

// IsInput reports whether e is a held read. Its Data has the bytes that the guest has got.
func (e Entry) IsInput() bool { return e.Kind == Held && e.Nr == abi.SysRead }

// sortInput decides a read of a pipe.
func (l *Ledger) sortInput(c Call, d Descriptor, p Process) Verdict {
	if _, due := l.Due(); due || l.Full() || c.Args[2] == 0 || l.isInUse(c.fd()) { // a due read moves the pipe's start
		return Verdict{}
	}
	got := p.Peek(c.fd(), l.reading[c.fd()], int(min(c.Args[2], homeproxy.MaxData)))
	if got.Ended {
		return Verdict{Action: Answer}
	} else if len(got.Data) == 0 {
		return Verdict{}
	}
	v := l.hold(c, d, got.Data, 0)
	v.Ret, v.Data, v.Presses = int64(len(got.Data)), got.Data, got.Presses
	return v
}

// isInUse reports whether an effect is in progress that may read, replace or duplicate fd.
func (l *Ledger) isInUse(fd int32) bool {
	return l.isActing(func(r homeproxy.Request) bool { return mayReach(r, fd) })
}

// isActing reports whether an effect is in progress whose request satisfies is.
func (l *Ledger) isActing(is func(homeproxy.Request) bool) bool {
	for _, e := range l.open {
		if e.Kind == Acts {
			if r, err := homeproxy.ParseRequest(e.Data); err != nil || is(r) {
				return true
			}
		}
	}
	return false
}

// mayUse is like homeproxy.Uses. It also counts the calls that pass descriptors on.
func mayUse(r homeproxy.Request, fd int32) bool {
	_, all := homeproxy.Shares(r.Nr, r.Args)
	return all || homeproxy.Uses(r, fd)
}

// mayReach also counts the calls that can open a descriptor again.
func mayReach(r homeproxy.Request, fd int32) bool { return mayUse(r, fd) || homeproxy.MayReopen(r) }
