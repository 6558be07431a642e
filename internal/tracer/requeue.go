package tracer

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"

	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/stub"
)

// Requeue queues signals again: own for the held thread, and shared for its process if the thread
// is the leader. They must precede newer real-time signals with the same numbers. So one batch
// dequeues the newer signals, and queues them again behind own and shared. If more arrive during
// the batch, Requeue repeats it. Thousands of signals need several batches, and the newer ones are lost
// if this agent dies between these. The process must have a region.
func (t *Thread) Requeue(own, shared []abi.Siginfo) error {
	var order uint64 // mask of the real-time signals in own and shared, whose order matters
	for _, si := range slices.Concat(own, shared) {
		if s := si.Signo(); s >= abi.FirstRealTime && s <= abi.NSig {
			order |= abi.SigBit(s)
		}
	}
	if order == 0 {
		return t.queueBoth(own, shared)
	}
	for try := 0; ; try++ {
		lateOwn, err := queued(t.TID, false, order)
		if err != nil {
			return gone(err)
		}
		var lateShared []abi.Siginfo
		if t.TID == t.Proc.PID {
			if lateShared, err = queued(t.Proc.PID, true, order); err != nil {
				return gone(err)
			}
		}
		take := slices.Concat(lateOwn, lateShared)
		if try > 0 {
			var now [2]bool
			now[0], lateOwn = inOrder(own, lateOwn)
			now[1], lateShared = inOrder(shared, lateShared)
			if now[0] && now[1] {
				return nil
			}
		}
		own, shared = slices.Concat(own, lateOwn), slices.Concat(shared, lateShared)
		isLarge := len(own)+len(shared)+len(take) > mostSignalCalls
		if try == 100 || isLarge && try >= 3 { // to read a long queue takes the kernel seconds
			return nil // the last batch has queued them, but not all in their order
		}
		if isLarge {
			if err := t.dequeue(take); err != nil {
				return err
			}
			take = nil
		}
		if err := t.queueBoth(own, shared, take...); err != nil {
			return err
		}
		other := func(si abi.Siginfo) bool {
			s := si.Signo()
			return s < 1 || s > abi.NSig || order&abi.SigBit(s) == 0
		}
		own, shared = slices.DeleteFunc(own, other), slices.DeleteFunc(shared, other)
	}
}

// mostSignalCalls is the maximum number of calls in a batch of Requeue.
const mostSignalCalls = 3000

// dequeue dequeues one signal for each entry of take, by signal number.
func (t *Thread) dequeue(take []abi.Siginfo) error {
	for part := range slices.Chunk(take, mostSignalCalls) {
		if err := t.queueBoth(nil, nil, part...); err != nil {
			return err
		}
	}
	return nil
}

// queued returns the signals in set that are pending for thread pid, or for its process if shared
// is true.
func queued(pid int, shared bool, set uint64) ([]abi.Siginfo, error) {
	infos, err := kern.PeekSiginfo(pid, shared)
	return slices.DeleteFunc(infos, func(si abi.Siginfo) bool {
		return si.Signo() < 1 || si.Signo() > abi.NSig || set&abi.SigBit(si.Signo()) == 0
	}), err
}

// inOrder compares the queue have with want. ok says that for each signal number the signals of
// want come first in have, and in their order. Some of want may be missing. others are the signals
// of have that are not in want.
func inOrder(want, have []abi.Siginfo) (ok bool, others []abi.Siginfo) {
	ok = true
	rest := slices.Clone(want)
	strange := map[int]bool{} // numbers of the signals in others
	for _, si := range have {
		s := si.Signo()
		i := slices.IndexFunc(rest, func(x abi.Siginfo) bool { return x.Signo() == s })
		switch {
		case i >= 0 && bytes.Equal(rest[i][:], si[:]):
			ok = ok && !strange[s]
			copy(rest[1:], rest[:i]) // i is mostly 0, and rest can be long
			rest = rest[1:]
		default:
			j := slices.IndexFunc(rest, func(x abi.Siginfo) bool { return bytes.Equal(x[:], si[:]) })
			if j >= 0 {
				ok = false
				rest = slices.Delete(rest, j, j+1)
				continue
			}
			strange[s] = true
			others = append(others, si)
		}
	}
	return ok, others
}

// queueBoth dequeues one signal for each entry of take, by signal number. Then it queues own and
// shared in the same batch.
func (t *Thread) queueBoth(own, shared []abi.Siginfo, take ...abi.Siginfo) error {
	if len(take) == 0 {
		if err := t.QueueSignals(own, false); err != nil {
			return err
		}
		return t.QueueSignals(shared, true)
	}
	t.Proc.willQueue(own...)
	t.Proc.willQueue(shared...)
	tgid, tid, err := t.ownIDs()
	if err != nil {
		return err
	}
	g := t.Proc.Region
	const size, setsOff = len(abi.Siginfo{}), stub.ScratchSize - 8*(abi.NSig+4)
	at := func(off int) uint64 { return uint64(g.Addr(stub.ScratchOff + off)) }
	clear(g.Scratch()[setsOff : setsOff+16]) // a timeout of 0
	var calls []stub.Call
	for _, si := range take {
		off := setsOff + 16 + 8*si.Signo()
		binary.LittleEndian.PutUint64(g.Scratch()[off:], abi.SigBit(si.Signo()))
		calls = append(calls, NewCall(abi.SysRtSigtimedwait, at(off), 0, at(setsOff), 8))
	}
	first := len(calls)
	for i, si := range slices.Concat(own, shared) {
		copy(g.Scratch()[i*size:], si[:])
		if i < len(own) {
			calls = append(calls, NewCall(abi.SysRtTgsigqueue, tgid, tid, uint64(si.Signo()), at(i*size)))
		} else {
			calls = append(calls, NewCall(abi.SysRtSigqueueinfo, tgid, uint64(si.Signo()), at(i*size)))
		}
	}
	out, err := t.Batch(calls)
	if err != nil {
		return err
	}
	for _, ret := range out[first:] {
		if abi.IsErr(ret) {
			return fmt.Errorf("queue signals again in process %d: %w", t.Proc.PID, kern.Errno(-ret))
		}
	}
	return nil
}
