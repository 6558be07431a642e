package squeeze

import "time"

// Chooser chooses the codec for the next block of a move, by the measured speeds of the link and of
// the codecs. A block is compressed while the one before it is sent, so the slower step counts.
type Chooser struct {
	bytes, seconds float64 // what the link has carried; old blocks lose their weight
	of             [codecs]measure
}

// measure describes a codec, for each byte of its input.
type measure struct{ seconds, size float64 }

// hopes are good results of the codecs on a processor of 2020. An unused codec drifts toward them,
// so it is tried again when it could win.
var hopes = [codecs]measure{None: {0, 1}, S2: {1e-9, 0.25}, Zstd: {3e-9, 0.12}}

const (
	linkWindow = 8 << 20 // about so many of the last bytes measure the link
	drift      = 0.005
	// cpuPrice weighs processor time that does not delay the move. Its node is busy, or nothing would move.
	cpuPrice = 1
	// mostSlower limits what one block says about its codec. The agent may have waited for a processor, and
	// drift would need hundreds of blocks to correct that.
	mostSlower = 4
)

// NewChooser returns a Chooser for a link that is expected to carry so many bytes per second.
func NewChooser(bandwidth float64) *Chooser {
	const weight = 1 << 20
	return &Chooser{bytes: weight, seconds: weight / bandwidth, of: hopes}
}

// Choose returns the codec that gets a block across in the least time.
func (c *Chooser) Choose() Codec {
	cost := func(m measure) float64 { return max(m.seconds, m.size*c.seconds/c.bytes) + cpuPrice*m.seconds }
	best, least := None, 0.9*cost(c.of[None]) // a smaller gain is not worth the target's time
	for k := S2; k < codecs; k++ {
		if cost(c.of[k]) < least {
			best, least = k, cost(c.of[k])
		}
	}
	for k := range c.of {
		c.of[k].approach(hopes[k], drift)
	}
	return best
}

func (m *measure) approach(to measure, share float64) {
	m.seconds += share * (to.seconds - m.seconds)
	m.size += share * (to.size - m.size)
}

// Packed records that codec k has made so many packed bytes from size bytes.
func (c *Chooser) Packed(k Codec, size, packed int, took time.Duration) {
	share := min(0.5, float64(size)/Most)
	c.of[k].approach(measure{min(took.Seconds()/float64(size), mostSlower*c.of[k].seconds), float64(packed) / float64(size)}, share)
}

// Sent records how long the link has taken for so many bytes.
func (c *Chooser) Sent(bytes int, took time.Duration) {
	keep := max(0, 1-float64(bytes)/linkWindow)
	c.bytes, c.seconds = keep*c.bytes+float64(bytes), keep*c.seconds+took.Seconds()
}
