// Package fault names the points at which tests inject a crash, a delay, an error or a block into
// mosix. Its one invariant: a program that was not armed at its start only reads one atomic flag at
// each point. A faults file that appears later has no effect on such a program.
//
// A point is a package variable, so that All lists every point of a program without running it:
//
//	var afterFreeze = fault.Register("after-freeze")
//	…
//	if err := afterFreeze.Hit(); err != nil { return err }
//
// A program is armed with a faults file (configuration key faults_file, or the environment variable
// MOSIX_FAULTS). The file has a line for each point, and is read again at every hit. It may be
// written, replaced or removed at any time:
//
//	# comment
//	after-freeze crash           the program kills itself, as kill -9 does
//	after-freeze delay 5s        the program sleeps, then continues
//	after-freeze error           Hit returns an error that wraps ErrInjected
//	after-freeze block           Hit blocks until the line is removed
//	after-freeze crash once      any action with "once" runs only once, even across restarts
//	after-freeze crash at 7      any action with "at" runs only at that hit since the line appeared
//
// Before each action the program appends a line such as "after-freeze crash PID" to a second file.
// Its name is that of the faults file plus ".hits". A test waits for that line instead of guessing
// how long a step takes.
package fault

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// Env is the environment variable that names the faults file if the configuration does not.
const Env = "MOSIX_FAULTS"

// ErrInjected is wrapped by every error that a fault point injects.
var ErrInjected = errors.New("injected by a fault point")

// blockPoll is how often a blocked point checks whether its line is gone.
const blockPoll = 20 * time.Millisecond

var (
	armed atomic.Bool // the only variable that an unarmed program reads

	mu     sync.Mutex // guards points and file
	points = map[string]*Point{}
	file   string
)

// Point is one named place in the code.
type Point struct {
	name string
	hits atomic.Int64 // since the faults file has had a line for the point
}

// Register creates the point called name: lower-case words with dashes. Call it for package
// variables only. It panics if a name is used twice, because a test could not tell which point it
// hit.
func Register(name string) *Point {
	mu.Lock()
	defer mu.Unlock()
	if name == "" || strings.ToLower(name) != name || strings.ContainsAny(name, " \t\n#") {
		panic(fmt.Sprintf("fault point %q: want lower-case words with dashes", name))
	}
	if points[name] != nil {
		panic(fmt.Sprintf("fault point %q is registered twice", name))
	}
	p := &Point{name: name}
	points[name] = p
	return p
}

// All lists the points of this program by name.
func All() []*Point {
	mu.Lock()
	defer mu.Unlock()
	all := make([]*Point, 0, len(points))
	for _, p := range points {
		all = append(all, p)
	}
	slices.SortFunc(all, func(a, b *Point) int { return strings.Compare(a.name, b.name) })
	return all
}

// Arm makes the points of this program follow the faults file at path, or the one that MOSIX_FAULTS
// names if path is empty. The file need not exist yet. It is an error if the file cannot be parsed,
// or names a point that this program does not have.
func Arm(path string) error {
	if path == "" {
		path = os.Getenv(Env)
	}
	if path == "" {
		return nil
	}
	lines, err := read(path)
	if err != nil {
		return err
	}
	mu.Lock()
	defer mu.Unlock()
	for _, l := range lines {
		if points[l.point] == nil {
			return fmt.Errorf("%s:%d: this program has no fault point %q", path, l.number, l.point)
		}
	}
	file = path
	armed.Store(true)
	return nil
}

// Disarm makes all points do nothing again. A blocked point continues.
func Disarm() {
	armed.Store(false)
	mu.Lock()
	defer mu.Unlock()
	file = ""
}

// Name is the name that p was registered with.
func (p *Point) Name() string { return p.name }

func (p *Point) String() string { return p.name }

// Hit is called when the program reaches p. If the program is not armed, it returns nil at once.
func (p *Point) Hit() error {
	if !armed.Load() {
		return nil
	}
	l, path, err := p.line()
	if err != nil || l == nil {
		p.hits.Store(0)
		return err
	}
	if l.at != 0 && p.hits.Add(1) != l.at {
		return nil
	}
	if err := recordHit(path, l); err != nil {
		return err
	}
	switch l.action {
	case "crash":
		_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
		select {} // nothing may run after the point, even if the signal takes a moment
	case "delay":
		time.Sleep(l.delay)
	case "block":
		for {
			time.Sleep(blockPoll)
			if now, _, err := p.line(); err != nil || now == nil || now.action != "block" {
				return err
			}
		}
	case "error":
		return fmt.Errorf("%w: %s", ErrInjected, p.name)
	}
	return nil
}

// line returns the line of the faults file that applies to p now, or nil.
func (p *Point) line() (*line, string, error) {
	mu.Lock()
	path := file
	mu.Unlock()
	if path == "" || syscall.Access(path, syscall.F_OK) == syscall.ENOENT { // the usual case, and cheaper than open
		return nil, "", nil
	}
	lines, err := read(path)
	if err != nil {
		return nil, path, err
	}
	for i := range lines {
		l := &lines[i]
		if l.point != p.name {
			continue
		}
		if l.once {
			done, err := wasDone(path, l)
			if err != nil || done {
				return nil, path, err
			}
		}
		return l, path, nil
	}
	return nil, path, nil
}

// line is one line of a faults file.
type line struct {
	number int
	point  string
	action string // "crash", "delay", "error" or "block"
	delay  time.Duration
	once   bool
	at     int64 // the only hit that acts; 0: all
}

func read(path string) ([]line, error) {
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read faults file: %w", err)
	}
	lines, err := parse(string(b))
	if err != nil {
		return nil, fmt.Errorf("%s:%w", path, err)
	}
	return lines, nil
}

func parse(text string) ([]line, error) {
	var lines []line
	for i, s := range strings.Split(text, "\n") {
		s, _, _ = strings.Cut(s, "#")
		f := strings.Fields(s)
		if len(f) == 0 {
			continue
		}
		l := line{number: i + 1, point: f[0]}
		if n := len(f) - 1; n > 1 && f[n] == "once" {
			l.once, f = true, f[:n]
		} else if n > 2 && f[n-1] == "at" {
			if l.at, _ = strconv.ParseInt(f[n], 10, 64); l.at > 0 {
				f = f[:n-1]
			}
		}
		switch {
		case len(f) == 2 && (f[1] == "crash" || f[1] == "error" || f[1] == "block"):
			l.action = f[1]
		case len(f) == 3 && f[1] == "delay":
			d, err := time.ParseDuration(f[2])
			if err != nil || d < 0 {
				return nil, fmt.Errorf("%d: %q is not a duration: want one such as 5s", l.number, f[2])
			}
			l.action, l.delay = f[1], d
		default:
			return nil, fmt.Errorf("%d: %q: want POINT crash | error | block | delay TIME, optionally followed by once or at NUMBER", l.number, strings.TrimSpace(s))
		}
		lines = append(lines, l)
	}
	return lines, nil
}

// HitsFile returns the name of the file in which the hits of the faults file at path are recorded.
func HitsFile(path string) string { return path + ".hits" }

// recordHit appends a line for l to HitsFile in one write, before the action runs.
func recordHit(path string, l *line) error {
	f, err := os.OpenFile(HitsFile(path), os.O_WRONLY|os.O_APPEND|os.O_CREATE|syscall.O_CLOEXEC, 0o600)
	if err != nil {
		return fmt.Errorf("record a hit of fault point %s: %w", l.point, err)
	}
	defer f.Close()
	if _, err := fmt.Fprintf(f, "%s %s %d\n", l.point, l.action, os.Getpid()); err != nil {
		return fmt.Errorf("record a hit of fault point %s: %w", l.point, err)
	}
	return nil
}

func wasDone(path string, l *line) (bool, error) {
	b, err := os.ReadFile(HitsFile(path))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, fmt.Errorf("read hits of fault points: %w", err)
	}
	for s := range strings.Lines(string(b)) {
		if strings.HasPrefix(s, l.point+" "+l.action+" ") {
			return true, nil
		}
	}
	return false, nil
}
