package guest

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"mosix/internal/id"
)

// channels knows which guests of this host use the two ends of a channel (homeproxy.Channel).
type channels struct {
	mu  sync.Mutex
	all map[channelKey]*channel
}

// channelKey identifies a channel. Inode numbers can repeat, so users never share a channel.
type channelKey struct {
	home id.Node
	uid  uint32
	name string
}

// channel is one direction of a pipe or socket. channels.mu guards it, except for readsAtHome.
type channel struct {
	key         channelKey
	ends        []*end
	pause       time.Duration // length of the last pause; shrinks with each handover
	pausedUntil time.Time     // until then, calls go home without waiting for a partner
	readsAtHome atomic.Bool   // a read waits at home, so a write must go there too
}

// A pause doubles with each failed attempt. So a channel that does not suit handovers loses little
// time.
const (
	firstPause = 2 * holdTime
	lastPause  = 2 * time.Second
)

// join adds e to the channel with the given key, and returns that channel.
func (cs *channels) join(key channelKey, e *end) *channel {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	ch := cs.all[key]
	if ch == nil {
		if cs.all == nil {
			cs.all = map[channelKey]*channel{}
		}
		ch = &channel{key: key}
		cs.all[key] = ch
	}
	ch.ends = append(ch.ends, e)
	return ch
}

// leave removes e from ch.
func (cs *channels) leave(ch *channel, e *end) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if ch.ends = slices.DeleteFunc(ch.ends, func(x *end) bool { return x == e }); len(ch.ends) == 0 {
		delete(cs.all, ch.key)
	}
}

// partner returns the other end of ch in another guest than that of e, or nil. It prefers an end at
// which a call is held. paused says that calls must not wait for it.
func (cs *channels) partner(ch *channel, e *end, now time.Time) (other *end, paused bool) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for _, x := range ch.ends {
		if x.writes != e.writes && x.g != e.g && (other == nil || x.holds.Load()) {
			other = x
		}
	}
	return other, now.Before(ch.pausedUntil)
}

// failed begins a pause of ch, unless it has one.
func (cs *channels) failed(ch *channel, now time.Time) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if !now.Before(ch.pausedUntil) {
		ch.pause = min(max(2*ch.pause, firstPause), lastPause)
		ch.pausedUntil = now.Add(ch.pause)
	}
}

// succeeded records a handover on ch.
func (cs *channels) succeeded(ch *channel) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	ch.pause -= ch.pause / 8
}
