package shadow

import (
	"bytes"
	"errors"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"mosix/homeproxy/homeend"
	"mosix/homeproxy/ledger"
	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// inputWatch asks for a copy when a file changes that the guest has read since its last one. It compares attributes
// by path: inotify would need a watch for each file and for each directory above it.
type inputWatch struct {
	runs    bool
	pause   time.Duration // before the next comparison, if that is more than inputsEvery
	changed time.Time     // when the last change was found
}

const (
	inputsEvery = 500 * time.Millisecond
	// restlessTime is how soon after a change the next one no longer hurries. A guest may follow a growing log.
	restlessTime = 30 * time.Second
)

// Locate implements ledger.Process. The name may lead through a symbolic link, which can change too.
func (ds *descriptors) Locate(fd int32, d ledger.Descriptor, name []byte) []byte {
	resolved, _ := os.Readlink(ds.path(fd)) // empty if fd is closed
	named := string(bytes.TrimRight(name, "\x00"))
	if !strings.HasPrefix(named, "/") {
		cwd, _ := os.Readlink(procfs.Default.Path(ds.s.PID, "cwd")) // empty if the process has ended
		named = cwd + "/" + named
	}
	if named != resolved && d.Type == ledger.Disk && ds.Find([]byte(named)).File == d.File {
		return []byte(named)
	}
	return []byte(resolved)
}

// watchInputsLocked plans the next comparison, if the guest has read a file.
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
	changed := slices.ContainsFunc(all, func(e ledger.Entry) bool { return e.At >= cut && s.hasChanged(e) })

	s.mu.Lock()
	defer s.unlock()
	w := &s.inputs
	w.runs = false
	w.pause = time.Duration(len(all)) * time.Millisecond // a comparison takes a few µs for each file
	_, lastCut := s.machine.Inputs()
	if !changed || lastCut != cut {
		return
	}
	urgency := homeend.Urgent
	if time.Since(w.changed) < restlessTime {
		urgency = homeend.Soon
	}
	w.changed = time.Now()
	s.machine.WantCopy(urgency)
}

// hasChanged compares the file of the Reads entry e. It may wait for a file server.
func (s *Shadow) hasChanged(e ledger.Entry) bool {
	path := s.kernel.path(e.FD)
	if len(e.Data) > 0 {
		path = procfs.Default.Path(s.PID, "root") + string(e.Data)
	}
	var f kern.FileFacts
	err := procfs.Default.OrAsOwner(s.PID, func() (err error) {
		f, err = kern.Cached(path)
		return err
	})
	if err != nil && !errors.Is(err, os.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR) {
		return false
	}
	return e.Differs(ledger.Descriptor{File: fileIn(f), Size: int64(f.Size), Changed: f.Ctime})
}

// ChangedInputs returns the paths of the files among the Reads entries that have changed or gone.
func (s *Shadow) ChangedInputs(inputs []ledger.Entry) []string {
	var paths []string
	err := kern.InTime(kern.ServerTime, func() {
		for _, e := range inputs {
			path := string(e.Data)
			if path == "" {
				path, _ = os.Readlink(s.kernel.path(e.FD)) // a takeover needs the descriptor, so it is open
			}
			if s.hasChanged(e) {
				paths = append(paths, path)
			}
		}
	})
	if err != nil {
		s.log.Warn("cannot tell whether the input files of a process have changed", "process", s.Process, "err", err)
		return nil
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}
