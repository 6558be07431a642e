// Package proctext parses the files of /proc that packages below internal/procfs need too: mountinfo,
// cgroup and limits. Its one invariant: it reads no file.
package proctext

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Dev is the number of a device, or of a file system that has no device (major 0).
type Dev struct{ Major, Minor uint32 }

func (d Dev) String() string { return fmt.Sprintf("%d:%d", d.Major, d.Minor) }

// Mount is a line of /proc/PID/mountinfo.
type Mount struct {
	ID      uint64 // mount ID, as statx returns it; a later mount may reuse it
	Dev     Dev
	Point   string // path from the root of the process
	FSType  string // "ext4", "fuse.sshfs"
	Options string // of the file system, with commas between them
}

// escapes are all that the kernel writes in the path of a mount.
var escapes = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// ParseMounts parses /proc/PID/mountinfo.
func ParseMounts(b []byte) (out []Mount, err error) {
	for line := range strings.Lines(string(b)) {
		left, right, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " - ")
		l, r := strings.Split(left, " "), strings.SplitN(right, " ", 3) // the source of a mount may be empty
		if len(l) < 5 || len(r) < 3 {
			return out, fmt.Errorf("%q has too few fields", line)
		}
		hi, lo, _ := strings.Cut(l[2], ":")
		id, err1 := strconv.ParseUint(l[0], 10, 64)
		major, err2 := strconv.ParseUint(hi, 10, 32)
		minor, err3 := strconv.ParseUint(lo, 10, 32)
		if err := cmp.Or(err1, err2, err3); err != nil {
			return out, fmt.Errorf("%q: %w", line, err)
		}
		out = append(out, Mount{id, Dev{uint32(major), uint32(minor)}, escapes.Replace(l[4]), r[0], r[2]})
	}
	return out, nil
}

// Cgroup is a line of /proc/PID/cgroup: the process's group in one hierarchy.
type Cgroup struct {
	Controllers string // with commas between them; "" in cgroup v2
	Path        string
}

// ParseCgroups parses /proc/PID/cgroup.
func ParseCgroups(b []byte) (out []Cgroup, err error) {
	for line := range strings.Lines(string(b)) {
		f := strings.SplitN(strings.TrimSuffix(line, "\n"), ":", 3)
		if len(f) != 3 {
			return out, fmt.Errorf("%q is not ID:controllers:path", line)
		}
		out = append(out, Cgroup{f[1], f[2]})
	}
	return out, nil
}

// Unlimited is the value of a limit that is "unlimited".
const Unlimited = ^uint64(0)

// Limits are the resource limits of a process, indexed by RLIMIT_* (RLIMIT_CPU is 0).
type Limits [16]struct{ Soft, Hard uint64 }

// ParseLimits parses /proc/PID/limits. After a heading, its rows are in the order of RLIMIT_*.
func ParseLimits(b []byte) (l Limits, err error) {
	const nameWidth = 26
	rows := slices.Collect(strings.Lines(string(b)))
	if len(rows) <= len(l) {
		return l, fmt.Errorf("%d lines are too few for %d limits", len(rows), len(l))
	}
	for i, row := range rows[1 : 1+len(l)] {
		f := strings.Fields(row[min(len(row), nameWidth):])
		if len(f) < 2 {
			return l, fmt.Errorf("%q has too few fields", row)
		}
		for k, v := range []*uint64{&l[i].Soft, &l[i].Hard} {
			if f[k] == "unlimited" {
				*v = Unlimited
			} else if *v, err = strconv.ParseUint(f[k], 10, 64); err != nil {
				return l, fmt.Errorf("%q: %w", row, err)
			}
		}
	}
	return l, nil
}
