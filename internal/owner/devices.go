package owner

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"
)

// Devices records when a keyboard, mouse or other input device was last used, on any display. The
// kernel does not record this time, so Devices reads the events of each device.
type Devices struct {
	Dir string // /dev/input
	Sys string // /sys/class/input
	// Notice, if not nil, is called at the first input after longPause without input.
	Notice func()

	mu    sync.Mutex
	input Input
	open  map[string]bool // known devices by name; false: a sensor, which is not watched
	// known is the modification time of Dir at the last complete scan. Zero forces a new scan.
	known time.Time
}

// longPause is the time without input after which the next input calls Notice.
const longPause = 10 * time.Second

// pause is the time between two reads of a device. A mouse sends up to 8,000 events per second, and
// a single event shows that it is in use.
const pause = 250 * time.Millisecond

// Input returns the last use of any device. It also begins to watch devices that were plugged in
// since the last call.
func (d *Devices) Input() Input {
	d.mu.Lock()
	defer d.mu.Unlock()
	st, err := os.Stat(d.Dir)
	if err != nil || !d.known.IsZero() && st.ModTime().Equal(d.known) {
		return d.input
	}
	// Do not trust a recent modification time: a device that is added during this scan may leave
	// that time unchanged.
	if d.known = st.ModTime(); time.Since(d.known) < time.Second {
		d.known = time.Time{}
	}
	paths, _ := filepath.Glob(filepath.Join(d.Dir, "event*")) // fails only for a malformed pattern
	if d.open == nil {
		d.open = map[string]bool{}
	}
	for _, p := range paths {
		name := filepath.Base(p)
		if _, known := d.open[name]; known {
			continue
		}
		if d.sensor(name) {
			d.open[name] = false
			continue
		}
		// Without O_NONBLOCK each device would occupy a thread.
		f, err := os.OpenFile(p, os.O_RDONLY|syscall.O_NONBLOCK, 0)
		if err != nil {
			d.known = time.Time{}
			continue // no permission, or unplugged a moment ago
		}
		d.open[name] = true
		if d.input.Since.IsZero() {
			d.input.Since = time.Now()
		}
		go d.watch(name, f)
	}
	return d.input
}

// sensor reports whether a device sends events without a person, as an accelerometer does. Such a
// device has absolute axes, but no keys or relative axes.
func (d *Devices) sensor(name string) bool {
	has := func(kind string) bool {
		b, err := os.ReadFile(filepath.Join(d.Sys, name, "device", "capabilities", kind))
		return err == nil && len(bytes.Trim(b, "0 \n")) > 0
	}
	return has("abs") && !has("key") && !has("rel")
}

// watch reads a device until it is unplugged. The events are thrown away.
func (d *Devices) watch(name string, f *os.File) {
	defer f.Close()
	b := make([]byte, 4096)
	for {
		n, err := f.Read(b)
		d.mu.Lock()
		used := byPerson(b[:n])
		back := used && time.Since(d.input.Last) > longPause
		if used {
			d.input.Last, d.input.Device = time.Now(), filepath.Join(d.Dir, name)
		}
		if err != nil || n == 0 {
			delete(d.open, name)
			d.known = time.Time{}
			d.mu.Unlock()
			return
		}
		d.mu.Unlock()
		if back && d.Notice != nil {
			d.Notice()
		}
		time.Sleep(pause)
	}
}

// byPerson reports whether the events b have more than switches, such as that of a jack, and lamps.
func byPerson(b []byte) bool {
	const size, kind, syn, sw, led = 24, 16, 0, 5, 0x11 // struct input_event
	for e := range slices.Chunk(b, size) {
		if len(e) < size || e[kind] != syn && e[kind] != sw && e[kind] != led {
			return true
		}
	}
	return false
}
