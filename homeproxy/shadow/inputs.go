package shadow

import (
	"bytes"
	"errors"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"mosix/homeproxy"
	"mosix/homeproxy/homeend"
	"mosix/homeproxy/ledger"
	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// inputWatch asks for a copy when a file changes at which the guest has looked since its last one. It compares
// attributes by path: inotify would need a watch for each file and for each directory above it.
type inputWatch struct {
	runs  bool
	pause time.Duration // before the next comparison, if that is more than inputsEvery
}

const inputsEvery = 500 * time.Millisecond

// Locate implements ledger.Process. The path may lead through symbolic links, which can change too.
func (ds *descriptors) Locate(c ledger.Call) string {
	dir, name, _ := homeproxy.Named(c.Request)
	name, _, _ = bytes.Cut(name, []byte{0})
	path := string(name)
	if path == "" || path[0] == '/' {
		return path
	}
	start, err := os.Readlink(startOf(int(c.TID), dir, path))
	if err != nil || strings.HasSuffix(start, " (deleted)") {
		return ""
	}
	root, _ := os.Readlink(procfs.Default.Path(int(c.TID), "root")) // empty if the process has ended
	start, inside := strings.CutPrefix(start, strings.TrimSuffix(root, "/"))
	if !inside {
		return ""
	}
	return strings.TrimSuffix(start, "/") + "/" + path
}

// watchInputsLocked plans the next comparison, if the guest has looked at a file.
func (s *Shadow) watchInputsLocked() {
	all, _ := s.machine.Inputs()
	if len(all) > 0 && !s.inputs.runs {
		s.inputs.runs = true
		time.AfterFunc(max(s.inputs.pause, inputsEvery), s.compareInputs)
	}
}

func (s *Shadow) compareInputs() {
	s.mu.Lock()
	all, cut := s.machine.Inputs()
	s.mu.Unlock()
	sinceCut := slices.DeleteFunc(slices.Clone(all), func(e ledger.Entry) bool { return e.At < cut })
	changed := s.changedAmong(sinceCut)

	s.mu.Lock()
	defer s.unlock()
	s.inputs.runs = false
	s.inputs.pause = time.Duration(len(all)) * time.Millisecond // a comparison takes a few µs for each file
	_, lastCut := s.machine.Inputs()
	if len(changed) > 0 && lastCut == cut {
		s.machine.WantCopy(homeend.Urgent)
	}
}

// changedAmong returns the Looks entries whose files have changed. It may wait for a file server.
func (s *Shadow) changedAmong(inputs []ledger.Entry) (changed []ledger.Entry) {
	root, err := kern.Handle(procfs.Default.Path(s.PID, "root"))
	if err != nil { // the process has ended
		return nil
	}
	defer root.Close()
	for _, e := range inputs {
		var f kern.FileFacts
		err := procfs.Default.OrAsOwner(s.PID, func() (err error) {
			if len(e.Data) == 0 {
				f, err = kern.Cached(s.kernel.path(e.FD))
			} else {
				f, err = kern.CachedInRoot(root, string(e.Data), e.Follows)
			}
			return err
		})
		known := err == nil || errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
		if known && e.Differs(ledger.Descriptor{File: fileIn(f), Size: int64(f.Size), Changed: f.Ctime}) {
			changed = append(changed, e)
		}
	}
	return changed
}

// ChangedInputs returns the paths of the files among the Looks entries that have changed, come or gone.
func (s *Shadow) ChangedInputs(inputs []ledger.Entry) []string {
	var paths []string
	err := kern.InTime(kern.ServerTime, func() {
		for _, e := range s.changedAmong(inputs) {
			path := string(e.Data)
			if path == "" {
				path, _ = os.Readlink(s.kernel.path(e.FD)) // a takeover needs the descriptor, so it is open
			}
			paths = append(paths, path)
		}
	})
	if err != nil {
		s.log.Warn("cannot tell whether the input files of a process have changed", "process", s.Process, "err", err)
		return nil
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}
