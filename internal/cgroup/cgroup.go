// Package cgroup finds the mounted cgroup hierarchies, creates the group in which all guests of
// a node run, and reads the limits of a process. Its one invariant: it changes no group that it did not create, except that it enables
// controllers for the children of a v2 root. In a container, Vacate empties that root for a lab.
package cgroup

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"mosix/internal/proctext"
)

// Dir is a directory of one hierarchy.
type Dir struct {
	Path string `json:"path"`
	V2   bool   `json:"v2,omitempty"`
}

// Join returns a directory below d.
func (d Dir) Join(elem ...string) Dir {
	return Dir{Path: filepath.Join(append([]string{d.Path}, elem...)...), V2: d.V2}
}

// Write writes a file of the group.
func (d Dir) Write(name, value string) error {
	f, err := os.OpenFile(filepath.Join(d.Path, name), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.WriteString(value); err != nil {
		return fmt.Errorf("write %q: %w", value, err)
	}
	return nil
}

// Enable enables controller for the children of a v2 group. For v1 it does nothing.
func (d Dir) Enable(controller string) error {
	if !d.V2 {
		return nil
	}
	err := d.Write("cgroup.subtree_control", "+"+controller)
	if errors.Is(err, syscall.EBUSY) {
		return fmt.Errorf("%w: cgroup %s contains processes, so it cannot enable a controller for its children", err, d.Path)
	}
	return err
}

// LimitCPUs sets how many processors the group may keep busy; 0 means no limit.
func (d Dir) LimitCPUs(cpus float64) error {
	quota, period := Quota(cpus)
	max, v1 := fmt.Sprint(quota.Microseconds()), fmt.Sprint(quota.Microseconds())
	if cpus == 0 {
		max, v1 = "max", "-1"
	}
	if d.V2 {
		return d.Write("cpu.max", fmt.Sprintf("%s %d", max, period.Microseconds()))
	}
	return errors.Join(d.Write("cpu.cfs_period_us", fmt.Sprint(period.Microseconds())), d.Write("cpu.cfs_quota_us", v1))
}

// Quota returns the CPU time per period, and the period, for a limit of cpus processors. The period
// is short, 20 ms, so that a program is not throttled for long after using up its quota. A small
// limit gets a longer period, because the kernel's minimum quota is 1 ms.
func Quota(cpus float64) (quota, period time.Duration) {
	period = 20 * time.Millisecond
	if cpus < 0.01 {
		period = time.Second
	} else if cpus < 0.1 {
		period = 100 * time.Millisecond
	}
	return time.Duration(cpus * float64(period)).Round(time.Microsecond), period
}

// Hierarchies maps each controller to the root of its hierarchy. If cgroup v2 has the controller,
// it is preferred to v1.
type Hierarchies map[string]Dir

// unified is the key for the root of cgroup v2, which can freeze processes without any controller.
const unified = ""

// Find reads /proc/self/mountinfo and the list of controllers of v2.
func Find() (Hierarchies, error) {
	b, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return nil, err
	}
	return hierarchies(b, func(dir string) string {
		c, _ := os.ReadFile(filepath.Join(dir, "cgroup.controllers")) // an unreadable hierarchy counts as one without controllers
		return string(c)
	})
}

func hierarchies(mountinfo []byte, v2Controllers func(dir string) string) (Hierarchies, error) {
	h := Hierarchies{}
	mounts, err := proctext.ParseMounts(mountinfo)
	for _, m := range mounts {
		switch dir := m.Point; m.FSType {
		case "cgroup2":
			for _, c := range append(strings.Fields(v2Controllers(dir)), unified) {
				if !h[c].V2 {
					h[c] = Dir{Path: dir, V2: true}
				}
			}
		case "cgroup":
			for _, c := range strings.Split(m.Options, ",") {
				if _, have := h[c]; !have {
					h[c] = Dir{Path: dir}
				}
			}
		}
	}
	return h, err
}

// Guests is the group of all guests of a node, in the hierarchies of the cpu and memory
// controllers. It lies directly below the root. If it were below the agent's own service, systemd
// before 254 could not restart the agent while guests exist (status 219/CGROUP).
type Guests struct {
	cpu, memory Dir
}

// MakeGuests creates the group of node's guests, or reuses the one that an earlier agent created.
// Each guest gets a group of its own below it.
func (h Hierarchies) MakeGuests(node string) (*Guests, error) {
	g := &Guests{}
	for _, c := range []struct {
		name string
		dir  *Dir
	}{{"cpu", &g.cpu}, {"memory", &g.memory}} {
		root, ok := h[c.name]
		if !ok {
			return nil, fmt.Errorf("no mounted cgroup hierarchy has the %s controller", c.name)
		}
		*c.dir = root.Join("mosix-" + node)
		err := root.Enable(c.name)
		if err == nil {
			err = os.Mkdir(c.dir.Path, 0o755)
		}
		if err == nil || errors.Is(err, fs.ErrExist) {
			err = c.dir.Enable(c.name)
		}
		if err != nil {
			return nil, fmt.Errorf("create the cgroup of guests: %w", err)
		}
	}
	return g, nil
}

// Dirs returns the directories of the group.
func (g *Guests) Dirs() []string {
	if g.cpu == g.memory {
		return []string{g.cpu.Path}
	}
	return []string{g.cpu.Path, g.memory.Path}
}

// Limit sets how many processors and how many bytes of memory all guests together may use; 0 means
// no limit. Above the memory limit (memory.high) the kernel throttles them and reclaims memory, but
// kills none. cgroup v1 lacks memory.high, so it does not limit memory.
func (g *Guests) Limit(cpus float64, memory uint64) error {
	err := g.cpu.LimitCPUs(cpus)
	if g.memory.V2 {
		high := "max"
		if memory > 0 {
			high = fmt.Sprint(memory)
		}
		err = errors.Join(err, g.memory.Write("memory.high", high))
	}
	if err != nil {
		return fmt.Errorf("limit the cgroup of guests: %w", err)
	}
	return nil
}

// Idle(true) gives the guests only CPU time that no other process needs. Idle(false) restores their
// ordinary share. SCHED_IDLE alone is not enough: it takes effect only among processes of the same
// group.
func (g *Guests) Idle(yes bool) error {
	for _, file := range []struct{ name, idle, ordinary string }{{"cpu.idle", "1", "0"}, {"cpu.weight", "1", "100"}, {"cpu.shares", "2", "1024"}} {
		value := file.ordinary
		if yes {
			value = file.idle
		}
		if err := g.cpu.Write(file.name, value); !errors.Is(err, fs.ErrNotExist) { // cpu.idle is new in Linux 5.15
			return err
		}
	}
	return nil
}

// Weigh gives the group the CPU weight of a process with a nice value from 0 to 19. It does nothing
// in a hierarchy without the cpu controller.
func (d Dir) Weigh(nice int) error {
	nice = min(max(nice, 0), 19)
	err := d.Write("cpu.weight.nice", fmt.Sprint(nice))
	if errors.Is(err, fs.ErrNotExist) {
		err = d.Write("cpu.shares", fmt.Sprint(math.Round(1024/math.Pow(1.25, float64(nice)))))
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
