package sampler

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"strconv"

	"mosix/internal/cgroup"
	"mosix/internal/procfs"
)

// limits are the control groups that limit guests: the configured groups and all their ancestors.
type limits struct{ dirs []string }

// findLimits lists the given cgroup directories and their ancestors, up to the root of each
// hierarchy.
func findLimits(given []string) limits {
	var l limits
	seen := map[string]bool{}
	for _, dir := range given {
		for dir = filepath.Clean(dir); !seen[dir]; dir = filepath.Dir(dir) {
			if _, err := os.Stat(filepath.Join(dir, "cgroup.procs")); err != nil {
				break
			}
			seen[dir] = true
			l.dirs = append(l.dirs, dir)
		}
	}
	return l
}

// cpus returns the number of processors available to guests. This is Config.CPUs if set, or else
// the minimum of the cgroup quotas and the machine's processor count.
func (s *Sampler) cpus() float64 {
	if s.opt.Config.CPUs > 0 {
		return s.opt.Config.CPUs
	}
	n := float64(runtime.NumCPU())
	for _, dir := range s.limits.dirs {
		if _, _, q := s.cgroup(dir, new(error)).CPUQuota(); q > 0 { // an unreadable quota counts as none
			n = math.Min(n, q)
		}
	}
	return n
}

// cgroup returns the files of a control group, which stay open between samples. failed gets the error of
// a file that exists and cannot be read.
func (s *Sampler) cgroup(dir string, failed *error) cgroup.Files {
	return func(name string) string {
		b, err := s.files.regular(filepath.Join(dir, name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			*failed = err
		}
		return string(bytes.TrimSpace(b))
	}
}

// Memory measures once the total and the available bytes of memory for a process in these control groups.
func Memory(groups []string) (total, free uint64, err error) {
	s := &Sampler{opt: Options{FS: procfs.Default}, limits: findLimits(groups), files: newFiles(procfs.Default)}
	defer s.Close()
	return s.memory(0)
}

// memory returns the total memory and the memory available without paging, in bytes. Each is the
// minimum over the machine, the control groups and the configured limit. followed is the RSS of the
// followed processes. It serves as the memory in use if no control group accounts for memory.
func (s *Sampler) memory(followed uint64) (total, free uint64, err error) {
	b, err := s.files.regular(filepath.Join(s.opt.FS.Root, "meminfo"))
	if err != nil {
		return 0, 0, err
	}
	m, err := procfs.ParseMemory(b)
	if err != nil {
		return 0, 0, err
	}
	total, free = m.Total, m.Available
	used, accounted := followed, false
	for _, dir := range s.limits.dirs {
		limit, usage, err := s.group(dir)
		if errors.Is(err, fs.ErrNotExist) {
			continue // this cgroup has no memory controller
		}
		if err != nil {
			return 0, 0, err
		}
		if !accounted { // the innermost group is listed first
			used, accounted = usage, true
		}
		total = min(total, limit)
		if limit != math.MaxUint64 {
			free = min(free, limit-min(limit, usage))
		}
	}
	if limit := uint64(s.opt.Config.Memory); limit > 0 {
		total = min(total, limit)
		free = min(free, limit-min(limit, used))
	}
	return total, min(free, total), nil
}

// group returns the memory limit and the memory usage of a control group, in bytes. The usage
// excludes inactive file pages, which the kernel can drop immediately.
func (s *Sampler) group(dir string) (limit, usage uint64, err error) {
	names := [2]string{"memory.current", "inactive_file "}
	file, limit := s.cgroup(dir, &err).MemoryMax()
	if file == "" {
		return 0, 0, cmp.Or(err, fs.ErrNotExist)
	} else if file != "memory.max" {
		names = [2]string{"memory.usage_in_bytes", "total_inactive_file "}
	}
	b, err := s.files.regular(filepath.Join(dir, names[0]))
	if err != nil {
		return 0, 0, err
	}
	if usage, err = strconv.ParseUint(string(bytes.TrimSpace(b)), 10, 64); err != nil {
		return 0, 0, fmt.Errorf("%s in %s: %w", names[0], dir, err)
	}
	if b, err = s.files.regular(filepath.Join(dir, "memory.stat")); err != nil {
		return 0, 0, err
	}
	cache := valueOf(b, names[1])
	return limit, usage - min(usage, cache), nil
}

// valueOf returns the number that follows key at the beginning of a line, or 0.
func valueOf(b []byte, key string) uint64 {
	for l := range bytes.Lines(b) {
		if rest, ok := bytes.CutPrefix(l, []byte(key)); ok {
			v, _ := strconv.ParseUint(string(bytes.TrimSpace(rest)), 10, 64)
			return v
		}
	}
	return 0
}
