package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// copies holds the metrics of protection: copies on a host, and takeovers at home.
type copies struct {
	stop      *prometheus.HistogramVec
	bytes     *prometheus.CounterVec
	takeovers prometheus.Counter
	repeated  prometheus.Counter
}

// Values of the label kind.
const (
	periodicCopy = "periodic"
	forcedCopy   = "forced"
)

func newCopies() copies {
	c := copies{
		stop: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "mosix_copy_stop_seconds", Help: "Time for which a guest of this host stood still for a copy, by kind (periodic, or forced by a system call).",
			Buckets: []float64{.001, .002, .005, .01, .02, .05, .1, .2, .5, 1, 2, 5},
		}, []string{"kind"}),
		bytes: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "mosix_copy_bytes_total", Help: "Bytes that this host has sent in copies of its guests, by kind (periodic, forced).",
		}, []string{"kind"}),
		takeovers: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "mosix_takeovers_total", Help: "Processes of this home that lost their host, and continued from their copy.",
		}),
		repeated: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "mosix_takeover_repeated_seconds_total", Help: "Work that processes of this home did again after takeovers.",
		}),
	}
	for _, kind := range []string{periodicCopy, forcedCopy} {
		c.stop.WithLabelValues(kind)
		c.bytes.WithLabelValues(kind)
	}
	return c
}

// Copy records a copy of a guest of this host. stop is how long the guest stood still, and forced
// says that a system call needed the copy.
func (m *Metrics) Copy(bytes uint64, stop time.Duration, forced bool) {
	kind := periodicCopy
	if forced {
		kind = forcedCopy
	}
	m.copies.stop.WithLabelValues(kind).Observe(stop.Seconds())
	m.copies.bytes.WithLabelValues(kind).Add(float64(bytes))
}

// Takeover counts a process of this home that continues from its copy, and the work that it repeats.
func (m *Metrics) Takeover(repeated time.Duration) {
	m.copies.takeovers.Inc()
	m.copies.repeated.Add(max(repeated, 0).Seconds())
}
