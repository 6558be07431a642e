// Package libc knows the code of a process's C library and loader, and the places at which mosix changes it.
// Its one invariant: no change alters a result that C defines, so none is ever undone.
package libc

import (
	"encoding/binary"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/procfs"
)

var le = binary.LittleEndian

// Files returns a path of the file that a process has mapped in an area. nil stands for
// /proc/PID/map_files, which only root can use.
type Files func(image.Area) string

// codeOf returns the executable areas of the files whose names have one of the prefixes.
func codeOf(as []image.Area, prefixes ...string) []image.Area {
	return slices.DeleteFunc(slices.Clone(as), func(a image.Area) bool {
		return !a.File || a.Shared || a.Prot&abi.ProtExec == 0 || a.Writable() ||
			!slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(filepath.Base(a.Name), p) })
	})
}

// program returns the executable areas of the program of process pid.
func program(pid int, as []image.Area) []image.Area {
	exe, _ := procfs.Default.Link(pid, "exe") // empty if the process has ended
	return slices.DeleteFunc(codeOf(as, ""), func(a image.Area) bool { return a.Name != exe })
}

// fileKey identifies the content of a part of a file.
type fileKey struct {
	object       image.Object
	offset, size uint64
	changed      int64
}

// findings remembers what was found in files: most programs have the same libc.
type findings[T any] struct {
	mu sync.Mutex
	of map[fileKey][]T
}

// in returns the result of find for area a, whose file is at path. The caller must not change it.
func (f *findings[T]) in(path string, a image.Area, find func() ([]T, error)) ([]T, error) {
	st, err := kern.Cached(path)
	if err != nil {
		return nil, err
	}
	key := fileKey{a.Object, a.Offset, a.Len(), st.Mtime}
	f.mu.Lock()
	found, ok := f.of[key]
	f.mu.Unlock()
	if ok {
		return found, nil
	}
	if late := kern.InTime(kern.ServerTime, func() { found, err = find() }); late != nil {
		return nil, fmt.Errorf("%s: %w", a.Name, late)
	} else if err != nil {
		return nil, fmt.Errorf("%s: %w", a.Name, err)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.of) >= 256 || f.of == nil {
		f.of = map[fileKey][]T{}
	}
	f.of[key] = found
	return found, nil
}

// mostCode is the size in bytes of the largest mapping that is searched.
const mostCode = 64 << 20

// readCode returns what area a of process pid maps from the file at path. In the process it may have changed.
func readCode(pid int, path string, a image.Area) ([]byte, error) {
	f, err := procfs.Default.OpenFor(pid, path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.NewSectionReader(f, int64(a.Offset), int64(a.Len())))
}
