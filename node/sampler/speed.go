package sampler

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"math/bits"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"mosix/internal/replace"
)

// StandardRounds is the number of rounds of mill.spin per second that defines speed 1.0. One core
// of a 2021 server at 2.6 GHz (AMD EPYC 7003) has about this speed.
const StandardRounds = 170e6

// speedVersion must change whenever mill.spin or its timing changes. Speeds of different versions
// cannot be compared.
const speedVersion = "3"

const (
	speedFile = "speed"
	speedSet  = "set" // replaces the version in the file if the administrator set the speed
	// The fastest of many short runs counts, because another process or a quota can only slow a run
	// down. A run of 30 µs is also short enough to fit between bursts of a program on the sibling
	// hyperthread.
	roundsOnce  = 5000
	speedRuns   = 2000
	speedLeast  = 30 // minimum number of runs before Recalibrate accepts a speed as enough
	speedBudget = 90 * time.Millisecond
	// speedMemory is the number of recent measurements to keep; the fastest of them counts. A
	// program on the same core can disturb a whole measurement. With the maximum, equal machines
	// converge to one speed, and a real slowdown shows after some days.
	speedMemory = 16
)

// keeping serializes the updates of the speed file by Speedometer.Again and SetSpeed.
var keeping sync.Mutex

// Speed returns the speed of a processor of this machine: as set by the administrator, or as
// measured earlier. If neither is known, it measures the speed and saves it in dir. The value is
// valid even with an error, which only says why it was not saved.
func Speed(dir string) (float64, error) {
	path := filepath.Join(dir, speedFile)
	b, err := os.ReadFile(path)
	if err == nil {
		if v, ok := parseSpeed(string(b)); ok {
			return v, nil
		}
	} else if !errors.Is(err, fs.ErrNotExist) {
		return Calibrate(), fmt.Errorf("read speed: %w", err)
	}
	v := Calibrate()
	return v, saveSpeed(dir, speedVersion, v)
}

// Speedometer corrects the speed that was measured at the first start.
type Speedometer struct {
	Dir     string
	Measure func(enough float64) float64 // measures the speed; normally Recalibrate

	recent []float64 // the last speedMemory measurements, oldest first
}

// Again measures once more, and returns the speed to use from now on. A speed that the
// administrator has set stays.
func (m *Speedometer) Again() (float64, error) {
	keeping.Lock()
	defer keeping.Unlock()
	b, err := os.ReadFile(filepath.Join(m.Dir, speedFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return m.Measure(math.Inf(1)), fmt.Errorf("read speed: %w", err)
	}
	old, ok := parseSpeed(string(b))
	if ok && strings.HasPrefix(string(b), speedSet) {
		return old, nil
	}
	enough := math.Inf(1)
	if ok {
		enough = old
	}
	now := m.Measure(enough)
	if ok && len(m.recent) == 0 {
		m.recent = append(m.recent, old)
	}
	m.recent = append(m.recent, now)
	m.recent = m.recent[max(0, len(m.recent)-speedMemory):]
	v := slices.Max(m.recent)
	if ok && v == old {
		return v, nil
	}
	return v, saveSpeed(m.Dir, speedVersion, v)
}

// SetSpeed saves a speed that the administrator has set. If v is 0, it deletes the saved speed, and
// the next start measures it again.
func SetSpeed(dir string, v float64) error {
	keeping.Lock()
	defer keeping.Unlock()
	if v == 0 {
		if err := replace.Remove(filepath.Join(dir, speedFile)); err != nil {
			return fmt.Errorf("remove the saved speed: %w", err)
		}
		return nil
	}
	if !plausible(v) {
		return fmt.Errorf("speed %g: want a number from 0.01 to 100, 1 being the standard, or 0 to measure it", v)
	}
	return saveSpeed(dir, speedSet, v)
}

func saveSpeed(dir, version string, v float64) error {
	if dir == "" {
		return nil
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("save speed: %w", err)
	}
	if err := replace.File(filepath.Join(dir, speedFile), fmt.Appendf(nil, "%s %.2f\n", version, v), 0o644); err != nil {
		return fmt.Errorf("save speed: %w", err)
	}
	return nil
}

func parseSpeed(s string) (float64, bool) {
	f := strings.Fields(s)
	if len(f) != 2 || f[0] != speedVersion && f[0] != speedSet {
		return 0, false
	}
	v, err := strconv.ParseFloat(f[1], 64)
	return v, err == nil && plausible(v)
}

func plausible(v float64) bool { return v >= 0.01 && v <= 100 }

// Calibrate measures the speed of the processor that it runs on, in about 100 ms. It uses
// wall-clock time: a run that is interrupted looks slow, and only the fastest counts. The CPU time
// of the thread would make some runs look too fast, since the kernel updates it only at ticks and
// context switches.
func Calibrate() float64 { return Recalibrate(math.Inf(1)) }

// Recalibrate measures like Calibrate, but returns early once the measured speed reaches the
// argument enough.
func Recalibrate(enough float64) float64 {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	best := time.Duration(math.MaxInt64)
	m := mill{x: 88172645463325252}
	begin := time.Now()
	for i := range speedRuns {
		t := time.Now()
		runtime.KeepAlive(m.spin(roundsOnce))
		best = min(best, time.Since(t))
		if i > 2 && time.Since(begin)+best > speedBudget || i > speedLeast && speedOf(best) >= enough {
			break
		}
	}
	return speedOf(best)
}

// speedOf returns the speed of a processor that needs the time d for roundsOnce rounds.
func speedOf(d time.Duration) float64 {
	v := roundsOnce / d.Seconds() / StandardRounds
	return math.Max(0.01, math.Min(100, math.Round(v*100)/100))
}

// mill is the state of the benchmark. It is kept from run to run, because the processor would learn
// to predict the branches of identical runs.
type mill struct {
	x     uint64
	table [1024]uint64
}

// spin is the benchmark. Each round does dependent integer operations, a floating-point multiply
// and add, and a load and a store in the L1 cache. This mix resembles a compiler or an interpreter.
//
//go:noinline
func (m *mill) spin(rounds int) float64 {
	x, y := m.x, 1.0
	for i := range rounds {
		x ^= x << 13
		x ^= x >> 7
		x ^= x << 17
		slot := &m.table[x%uint64(len(m.table))]
		*slot += bits.RotateLeft64(x, i&63)
		if *slot&1 == 0 {
			y = y*0.999 + 0.5
		} else {
			y = y*0.998 + 0.25
		}
	}
	m.x = x
	return y + float64(x&1)
}
