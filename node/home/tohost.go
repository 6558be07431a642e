package home

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/namecache"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/region"
	"mosix/internal/stub"
	"mosix/internal/wire"
	"mosix/migrator/thaw"
	"mosix/node/ferry"
)

// toHost is a connection with the host of a process. The shadow reports results and signals with
// Shadow.mu held, so toHost only queues them. Flush sends them without that lock, so a host that
// does not read delays only its own guest.
type toHost struct {
	a     *away
	s     *ferry.Stream
	again bool // after Kill, the connection can serve another guest

	ahead []byte // the request of the last Ahead frame; away.handling guards it

	fetches atomic.Int32 // Fetched frames that Flush has not begun to send

	sending sync.Mutex // held while frames are sent, so that they stay in their order

	mu      sync.Mutex
	waiting []message
}

// message is a frame that was not sent yet.
type message struct {
	t       wire.Type
	payload []byte
}

// queue adds a frame to those that the next Flush sends.
func (o *toHost) queue(t wire.Type, payload []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.waiting = append(o.waiting, message{t, payload})
}

// Flush implements shadow.Output. When it returns, all frames queued before the call have been
// sent, or the connection is closed.
func (o *toHost) Flush() {
	o.sending.Lock()
	defer o.sending.Unlock()
	o.mu.Lock()
	all := o.waiting
	o.waiting = nil
	o.mu.Unlock()
	for _, m := range all {
		send := o.s.Send
		if m.t == wire.Kill && o.again {
			send = o.s.SendLast
		}
		if m.t == wire.Fetched {
			o.fetches.Add(-1)
		}
		if err := send(m.t, o.a.epoch, m.payload); err != nil {
			o.s.Close()
			return // the host repeats its calls when it connects again
		}
		ferry.Reuse(m.payload)
	}
}

// flushLater calls Flush in a new goroutine if frames are queued. The goroutine that reads from the
// host must not wait for Flush: the host may not read until home has read the host's frames.
func (o *toHost) flushLater() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.waiting) > 0 {
		o.a.h.Spawn(o.Flush)
	}
}

// close closes the connection; o may be nil. The caller must not hold a.mu, because Close may wait
// for the host.
func (o *toHost) close() {
	if o != nil {
		o.s.Close()
	}
}

// fetch queues the answer to a Fetch frame.
func (o *toHost) fetch(b wire.FetchBody) error {
	if n := o.fetches.Add(1); n > namecache.MostFetches || b.Length > namecache.FetchSize {
		return fmt.Errorf("the host has %d open fetches, the last of %d bytes; the limits are %d and %d", n, b.Length, namecache.MostFetches, namecache.FetchSize)
	}
	data := ferry.Buffer(int(b.Length))
	o.queue(wire.Fetched, data[:o.a.shadow().Fetch(b.FD, b.Version, b.Offset, data)])
	return nil
}

// Result implements shadow.Output.
func (o *toHost) Result(tid id.HomePID, seq id.Seq, res homeproxy.Result) {
	o.queue(wire.Result, homeproxy.AppendResult(wire.CancelBody{TID: o.a.numbers.Inner(tid), Seq: seq}.Append(nil), res))
}

// Signal implements shadow.Output.
func (o *toHost) Signal(tid id.HomePID, si abi.Siginfo) uint64 {
	u := o.a.signals.add(region.Signal{TID: int(tid), Info: si})
	if o.signal(u); isUrgent(&si) {
		sent := time.Now()
		o.a.h.Spawn(func() { o.a.awaitAnswer(sent) }) // in a goroutine, because Shadow.mu is held here
	}
	return u.number
}

// Withhold implements shadow.Output.
func (o *toHost) Withhold(tid id.HomePID, si abi.Siginfo) uint64 {
	return o.a.signals.withhold(region.Signal{TID: int(tid), Info: si})
}

// WantsCopy implements shadow.Output.
func (o *toHost) WantsCopy() { o.queue(wire.WantCopy, nil) }

func (o *toHost) signal(u numbered) {
	// A signal that a thread of the shadow received may be directed at that thread alone.
	directed := thaw.Directed(int(o.a.r.id.PID), u.TID, o.a.region, &u.Info)
	o.queue(wire.Signal, wire.Encode(wire.SignalBody{TID: o.a.numbers.Inner(id.HomePID(u.TID)), Info: u.Info, Number: u.number, Directed: directed, Urgent: isUrgent(&u.Info)}))
}

// Stopped implements shadow.Output.
func (o *toHost) Stopped(yes bool) {
	o.queue(wire.Stop, wire.Encode(wire.StopBody{Stopped: yes}))
	if !yes && atomic.LoadUint32(&o.a.region.Header().State) == stub.StateAway {
		o.a.h.Spawn(o.a.continued) // in a goroutine, because Shadow.mu is held here
	}
}

// Ahead implements shadow.Output.
func (o *toHost) Ahead(heard, set uint64) bool { return o.a.signals.ahead(heard, set) }

// Pends implements shadow.Output.
func (o *toHost) Pends() { o.queue(wire.Pends, nil) }

// Ended implements shadow.Output.
func (o *toHost) Ended() {
	o.queue(wire.Kill, nil)
	o.a.h.Spawn(func() {
		o.Flush() // flush first: markEnded closes the connection
		o.a.h.markEnded(o.a)
	})
}
