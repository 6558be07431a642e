package console

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"mosix/balancer/sim"
	"mosix/internal/config"
)

// HumanBytes formats a size with three digits: 512B, 1.5KiB, 12.3MiB, 456GiB.
func HumanBytes(n uint64) string {
	if n < 1024 {
		return strconv.FormatUint(n, 10) + "B"
	}
	v, unit := float64(n), 0
	for v >= 999.5 && unit < 6 {
		v, unit = v/1024, unit+1
	}
	format := "%.1f%ciB"
	if v >= 99.95 {
		format = "%.0f%ciB"
	}
	return fmt.Sprintf(format, v, "BKMGTPE"[unit])
}

// HumanRate formats a transfer rate: 12.3MiB/s.
func HumanRate(bytes uint64, seconds float64) string {
	if seconds <= 0 {
		return "-"
	}
	return HumanBytes(uint64(float64(bytes)/seconds)) + "/s"
}

// HumanMS formats milliseconds: 0.42 ms, 5.5 ms, 210 ms, 1.25 s.
func HumanMS(ms float64) string {
	switch {
	case ms < 1:
		return fmt.Sprintf("%.2f ms", ms)
	case ms < 100:
		return fmt.Sprintf("%.1f ms", ms)
	case ms < 1000:
		return fmt.Sprintf("%.0f ms", ms)
	}
	return fmt.Sprintf("%.2f s", ms/1000)
}

// HumanUS formats microseconds: 1.2 us, 12.3 us, 123 us. From 1000 us on, it uses humanMS.
func HumanUS(us float64) string {
	switch {
	case us < 99.95:
		return fmt.Sprintf("%.1f us", us)
	case us < 999.5:
		return fmt.Sprintf("%.0f us", us)
	}
	return HumanMS(us / 1000)
}

// HumanSeconds formats an age: 0.3s, 12s, 3m20s, 4h5m, 2d3h.
func HumanSeconds(s float64) string {
	d := time.Duration(s * float64(time.Second))
	switch {
	case s < 10:
		return fmt.Sprintf("%.1fs", s)
	case d < time.Minute:
		return fmt.Sprintf("%.0fs", s)
	case d < time.Hour:
		return fmt.Sprintf("%dm%ds", d/time.Minute, d%time.Minute/time.Second)
	case d < 24*time.Hour:
		return fmt.Sprintf("%dh%dm", d/time.Hour, d%time.Hour/time.Minute)
	}
	return fmt.Sprintf("%dd%dh", d/(24*time.Hour), d%(24*time.Hour)/time.Hour)
}

// HumanCPU formats CPU time like ps, but with tenths below a minute: 3.2s, 1:05, 2:03:20.
func HumanCPU(s float64) string {
	n := int(s)
	switch {
	case s < 60:
		return fmt.Sprintf("%.1fs", s)
	case n < 3600:
		return fmt.Sprintf("%d:%02d", n/60, n%60)
	}
	return fmt.Sprintf("%d:%02d:%02d", n/3600, n/60%60, n%60)
}

// Count formats a number with its noun: "1 reason", "2 reasons", "3 processes".
func Count(n int, noun string) string {
	switch {
	case n == 1:
	case strings.HasSuffix(noun, "s"):
		noun += "es"
	default:
		noun += "s"
	}
	return strconv.Itoa(n) + " " + noun
}

// Number formats a float with at most two decimals, without trailing zeros: 2, 0.5, 1.25.
func Number(f float64) string {
	return strconv.FormatFloat(float64(int64(f*100+0.5))/100, 'f', -1, 64)
}

// ParseAll parses each of the words.
func ParseAll[T any](words []string, parse func(string) (T, error)) (out []T, err error) {
	for _, w := range words {
		v, err := parse(w)
		if err != nil {
			return nil, err
		}
		out = append(out, v)
	}
	return out, nil
}

// Span is a duration flag that also accepts days: 365d.
type Span time.Duration

// String implements pflag.Value.
func (s *Span) String() string {
	if d := time.Duration(*s); d%(24*time.Hour) != 0 {
		return d.String()
	}
	return fmt.Sprintf("%dd", time.Duration(*s)/(24*time.Hour))
}

// Set implements pflag.Value.
func (s *Span) Set(text string) error {
	if n, ok := strings.CutSuffix(text, "d"); ok {
		if days, err := strconv.ParseUint(n, 10, 16); err == nil {
			*s = Span(time.Duration(days) * 24 * time.Hour)
			return nil
		}
	}
	d, err := time.ParseDuration(text)
	if err != nil {
		return fmt.Errorf("want a time with its unit, such as 365d or 12h")
	}
	*s = Span(d)
	return nil
}

// Type implements pflag.Value.
func (*Span) Type() string { return "duration" }

// Median returns the median of v, which must not be empty.
func Median(v []float64) float64 {
	v = slices.Sorted(slices.Values(v))
	n := len(v)
	return (v[(n-1)/2] + v[n/2]) / 2
}

// Distribution parses a distribution. With file:PATH, it reads the values from that file.
func Distribution(s string, value func(string) (float64, error)) (sim.Dist, error) {
	path, ok := strings.CutPrefix(s, "file:")
	if !ok {
		return sim.ParseDist(s, value)
	}
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return sim.ParseValues(path, config.Text(b), value)
}

// List parses numbers that are separated by commas.
func List(s string, value func(string) (float64, error)) ([]float64, error) {
	return ParseAll(strings.Split(s, ","), func(part string) (float64, error) { return value(strings.TrimSpace(part)) })
}
