package cgroup

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"mosix/internal/proctext"
)

// Limit is what a process may use by its control groups. 0 means no limit.
type Limit struct {
	CPUs    float64 // by a quota, or by a cpuset
	Memory  uint64  // bytes above which the kernel reclaims or throttles
	Ceiling uint64  // bytes of memory and swap above which it kills
}

// Bounds are the limits and freezers of a process.
type Bounds struct {
	Limit   Limit
	Shared  string // names a limit that other processes count against too, or is ""
	Freezer Freezer
}

// Scope tells the groups of a process from those that limit its whole node. A nil Scope finds no limits.
type Scope struct {
	roots Hierarchies
	node  []string // the groups of the agent and of its guests
}

// NewScope returns the Scope of this agent. guests are the directories for its guests.
func NewScope(guests []string) (*Scope, error) {
	roots, err := Find()
	if err != nil {
		return nil, err
	}
	s := &Scope{roots: roots}
	own, err := s.groups("self")
	for _, d := range own {
		s.node = append(s.node, d.Path)
	}
	for _, dir := range guests {
		s.node = append(s.node, filepath.Clean(dir))
	}
	return s, err
}

// Own returns the directories of the control groups of this process, as far as it can see them.
func Own() []string {
	s, err := NewScope(nil)
	if err != nil {
		return nil
	}
	return s.node
}

// groups returns the directories that /proc/PID/cgroup names.
func (s *Scope) groups(pid string) (dirs []Dir, err error) {
	text, err := os.ReadFile("/proc/" + pid + "/cgroup")
	if err != nil {
		return nil, err
	}
	all, err := proctext.ParseCgroups(text)
	for _, g := range all {
		for _, c := range []string{unified, "cpu", "cpuset", "memory", "freezer"} {
			if root, ok := s.roots[c]; ok && slices.Contains(strings.Split(g.Controllers, ","), c) && !strings.HasPrefix(g.Path, "/..") {
				dirs = append(dirs, root.Join(g.Path))
				break
			}
		}
	}
	return dirs, err
}

// Of returns the bounds of process pid. It returns none if the process has ended.
func (s *Scope) Of(pid int) (b Bounds) {
	if s == nil {
		return b
	}
	dirs, _ := s.groups(strconv.Itoa(pid)) // none if the process has ended
	for _, d := range dirs {
		for ; !s.isNodes(d); d = d.Join("..") {
			b.Freezer = b.Freezer.with(d)
			l, what := d.limit()
			switch {
			case what == "":
			case !d.holdsOnly(pid):
				b.Shared = what + " in " + d.Path
			default:
				b.Limit = Limit{least(b.Limit.CPUs, l.CPUs), least(b.Limit.Memory, l.Memory), least(b.Limit.Ceiling, l.Ceiling)}
			}
		}
	}
	return b
}

// AgentQuota returns how many processors the groups of the agent let it keep busy, or 0 for all.
func (s *Scope) AgentQuota() (cpus float64) {
	if s == nil {
		return 0
	}
	dirs, _ := s.groups("self") // NewScope has read them
	for _, d := range dirs {
		for ; d.Path != "/"; d = d.Join("..") {
			_, _, quota := Files(d.read).CPUQuota()
			cpus = least(cpus, quota)
		}
	}
	return cpus
}

// isNodes reports whether d contains the agent or its guests.
func (s *Scope) isNodes(d Dir) bool {
	return d.Path == "/" || slices.ContainsFunc(s.node, func(own string) bool { return strings.HasPrefix(own+"/", d.Path+"/") })
}

// least returns the stricter of two limits.
func least[T float64 | uint64](a, b T) T {
	if a == 0 || b == 0 {
		return a + b
	}
	return min(a, b)
}

func (d Dir) read(name string) string {
	b, _ := os.ReadFile(filepath.Join(d.Path, name)) // the group lacks the controller, or is gone
	return strings.TrimSpace(string(b))
}

// Files returns the content of a group's file without its line break, or "" if there is no such file.
type Files func(name string) string

// CPUQuota returns how many processors the group may keep busy, or 0 for all, after the name and the text
// of the file that says so.
func (read Files) CPUQuota() (name, text string, cpus float64) {
	name, text = "cpu.max", read("cpu.max") // "50000 100000", or "max 100000"
	if text == "" {
		if name, text = "cpu.cfs_quota_us", read("cpu.cfs_quota_us"); text != "" && text != "-1" {
			text += " " + read("cpu.cfs_period_us")
		}
	}
	var quota, period uint64
	if _, err := fmt.Sscan(text, &quota, &period); err != nil || period == 0 {
		return name, text, 0
	}
	return name, text, float64(quota) / float64(period)
}

// MemoryMax returns the file with the group's hard limit of memory, and the limit: math.MaxUint64 for
// none. name is "" if the group lacks the memory controller.
func (read Files) MemoryMax() (name string, bytes uint64) {
	for _, name := range []string{"memory.max", "memory.limit_in_bytes"} {
		if text := read(name); text != "" {
			return name, parseBytes(text)
		}
	}
	return "", math.MaxUint64
}

// parseBytes parses a limit of memory. "max" in v2, and a huge number in v1, give math.MaxUint64.
func parseBytes(text string) uint64 {
	if n, err := strconv.ParseUint(text, 10, 64); err == nil && n < 1<<60 {
		return n
	}
	return math.MaxUint64
}

// limit returns the limits of d itself that are below the size of the machine. what names one of them.
func (d Dir) limit() (l Limit, what string) {
	var machine syscall.Sysinfo_t
	_ = syscall.Sysinfo(&machine) // cannot fail
	memory, swap := machine.Totalram*uint64(machine.Unit), machine.Totalswap*uint64(machine.Unit)
	cpus := func(name, text string, n float64) {
		if n > 0 && n < float64(runtime.NumCPU()) {
			l.CPUs, what = least(l.CPUs, n), name+" is "+text
		}
	}
	bytes := func(name string, n uint64) uint64 {
		if n >= memory {
			return 0
		}
		n = max(n, 1)
		l.Memory, what = least(l.Memory, n), fmt.Sprintf("%s is %d MiB", name, n>>20)
		return n
	}
	files, swapFile := Files(d.read), "memory.memsw.limit_in_bytes"
	if d.V2 {
		swapFile = "memory.swap.max"
		bytes("memory.high", parseBytes(d.read("memory.high")))
	}
	cpus(files.CPUQuota())
	set := d.read("cpuset.cpus")
	cpus("cpuset.cpus", set, float64(countCPUs(set)))
	if most := bytes(files.MemoryMax()); most > 0 {
		if n := parseBytes(d.read(swapFile)); d.V2 {
			swap = min(swap, n)
		} else {
			swap = min(swap, n-min(n, most)) // memory and swap together
		}
		l.Ceiling = most + swap
	}
	return l, what
}

// countCPUs returns the length of a list such as 0-3,8.
func countCPUs(list string) (n uint64) {
	for part := range strings.SplitSeq(list, ",") {
		from, to, _ := strings.Cut(part, "-")
		first, err := strconv.ParseUint(from, 10, 16)
		if last, _ := strconv.ParseUint(to, 10, 16); err == nil {
			n += max(first, last) - first + 1
		}
	}
	return n
}

// holdsOnly reports whether no process but pid is in d or below it.
func (d Dir) holdsOnly(pid int) bool {
	other := errors.New("another process")
	return filepath.WalkDir(d.Path, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.IsDir() && slices.ContainsFunc(strings.Fields(Dir{Path: path}.read("cgroup.procs")), func(p string) bool { return p != strconv.Itoa(pid) }) {
			return other
		}
		return nil
	}) == nil
}

// Controls reports whether one of the groups dirs can limit CPU time, and whether one can limit memory.
// In v2 the groups below them must have the controller.
func Controls(dirs []string) (cpu, memory bool) {
	for _, path := range dirs {
		d := Dir{Path: path}
		below := strings.Fields(d.read("cgroup.subtree_control"))
		cpu = cpu || slices.Contains(below, "cpu") && d.read("cpu.max") != "" || d.read("cpu.cfs_quota_us") != ""
		memory = memory || slices.Contains(below, "memory") || d.read("memory.limit_in_bytes") != ""
	}
	return cpu, memory
}

// Impose gives the groups dirs of a guest the limit of CPU time and the ceiling of l.
func (l Limit) Impose(dirs []string) error {
	const slack = 16 << 20 // for the keeper and the region
	cpu, memory := l.CPUs == 0, l.Ceiling == 0
	var errs []error
	for _, path := range dirs {
		d := Dir{Path: path}
		d.V2 = d.read("cgroup.type") != ""
		if d.read("cpu.max")+d.read("cpu.cfs_quota_us") != "" {
			cpu, errs = true, append(errs, d.LimitCPUs(l.CPUs))
		}
		name, most := "memory.limit_in_bytes", uint64(math.MaxInt64)
		if l.Ceiling > 0 {
			most = l.Ceiling + slack
		}
		if d.V2 {
			name = "memory.max"
		}
		if d.read(name) != "" {
			memory, errs = true, append(errs, d.Write(name, fmt.Sprint(most)))
		}
	}
	if !cpu || !memory {
		errs = append(errs, errors.New("its control group lacks a controller"))
	}
	return errors.Join(errs...)
}

// Freezer has the groups that can freeze a process.
type Freezer []Dir

func (f Freezer) with(d Dir) Freezer {
	if d.V2 || !f.IsSilent() && d.read("freezer.state") != "" { // in v1 the innermost group shows the state of all
		return append(f, d)
	}
	return f
}

// IsSilent reports whether a sleeping process can be frozen without running for a moment, as in v1.
func (f Freezer) IsSilent() bool { return slices.ContainsFunc(f, func(d Dir) bool { return !d.V2 }) }

// Frozen reports whether the process is frozen, or about to be.
func (f Freezer) Frozen() bool {
	return slices.ContainsFunc(f, func(d Dir) bool {
		if d.V2 {
			return d.read("cgroup.freeze") == "1"
		}
		return strings.HasPrefix(d.read("freezer.state"), "F")
	})
}
