package restart

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"mosix/internal/mem"
	"mosix/migrator/checkpoint"
)

// This file takes back what a crashed job has done to closed files in its checkpoint.Workdir (decision 0062).

// planWorkdir finds the leftovers, and removes those of a checkpoint.Retry. It cuts the logs only if the tree is then
// as it was at the checkpoint. Otherwise the job might skip a step whose rows were cut.
func (f *files) planWorkdir() error {
	w := f.r.Workdir
	if w == nil || f.stopped() || f.running != 0 || len(f.lesser) > 0 || len(f.Maps) > 0 || f.r.Node != f.Node {
		return nil
	}
	all, err := w.List()
	if err != nil {
		return nil // judgeClosed warns of the changes
	}
	saved := time.UnixMilli(f.r.SavedUnixMS + 1).UnixNano()
	f.noteForeign(all, saved)
	if w.HasNeighbours(os.Getpid()) {
		return nil
	}
	var changed []checkpoint.Named
	exact, old := true, 0
	for _, n := range all {
		isNew := n.Born > saved
		_, hasSpare := f.spares[n.Path]
		if !isNew || hasSpare {
			old++
		}
		switch {
		case n.Ctime <= saved, !isNew && n.IsDir(), f.isOpen(n.Path):
		case !isNew:
			changed = append(changed, n)
		case !f.planLeftover(n):
			exact = false
		}
	}
	if old < w.Names { // a new file may be all that is left of an earlier one
		f.later = slices.Concat(f.later, f.leftovers, f.removals) // gzip keeps the mtime, so closedOutputs misses its output
		f.leftovers, f.removals = nil, nil
		f.rewinds = slices.DeleteFunc(f.rewinds, func(r rewind) bool { return r.removed })
		return nil
	}
	if len(f.removals) > 0 {
		f.warn("Moved away what the crashed run has made after its checkpoint: " + Few(f.removals) + ".")
	}
	scratchChanged := slices.ContainsFunc(f.later, func(path string) bool { return !f.isOpen(checkpoint.Text(path)) })
	if !exact || scratchChanged {
		return nil
	}
	return f.planLogs(changed)
}

// noteForeign records the names that others have changed since the time saved. After a further crash, their times
// would lie within the life of the job.
func (f *files) noteForeign(all []checkpoint.Named, saved int64) {
	if f.record.StartedUnixMS < f.r.SavedUnixMS {
		f.record.Foreign = nil
	}
	for _, n := range all {
		if n.Ctime > saved && !f.mayHaveChanged(n) && !slices.Contains(f.record.Foreign, n.Path) {
			f.record.Foreign = append(f.record.Foreign, n.Path)
		}
	}
}

// isOpen reports whether the job or this command has a file open, so that other rules apply to it.
func (f *files) isOpen(path checkpoint.Text) bool {
	st, _ := os.Lstat(string(path)) // nil is no stream
	return isStream(st) || f.r.HasCopy(path) || slices.ContainsFunc(f.r.Files, func(x checkpoint.File) bool { return x.Path == path })
}

// mayHaveChanged reports whether the job ran when n was last changed. If the time of the crash is unknown, the
// missing next checkpoint limits it.
func (f *files) mayHaveChanged(n checkpoint.Named) bool {
	end := f.ended
	if end.IsZero() {
		end = time.UnixMilli(max(f.r.SavedUnixMS, f.record.StartedUnixMS)).Add(2 * f.record.Period)
	}
	return int(n.UID) == os.Geteuid() && n.Ctime <= end.UnixNano() && !slices.Contains(f.record.Foreign, n.Path)
}

// planLeftover decides about a name that is younger than the checkpoint, and reports whether the restart removes it.
func (f *files) planLeftover(n checkpoint.Named) bool {
	path, retry := string(n.Path), f.record.Retry
	if os.Geteuid() == 0 && !onlyRootNames(path) { // a user could make it name another file
		return false
	}
	if retry == nil || retry.Version != f.r.Version {
		isMark := n.IsRegular() && n.Size == 0 && !slices.Contains(f.leftovers, filepath.Dir(path)) // as after "touch stop"
		if f.mayHaveChanged(n) && !isMark {
			f.leftovers = append(f.leftovers, path)
		}
		return false
	}
	if !slices.Contains(retry.Leftovers, n.Path) || n.Ctime/1e6 > retry.FailedUnixMS {
		return false
	}
	if n.IsRegular() {
		fd, err := f.own(f.openPath(path, syscall.O_RDONLY|syscall.O_NOFOLLOW, 0))
		if err != nil || mayHaveRival(fd) {
			return false
		}
		f.rewinds = append(f.rewinds, rewind{path: path, fd: fd, removed: true})
	}
	f.removals = append(f.removals, path)
	return true
}

// planLogs cuts the changed files back, if each is a log that the job knows and that has only grown.
func (f *files) planLogs(changed []checkpoint.Named) error {
	var cuts []rewind
	for _, n := range changed {
		cut, ok := f.cutOf(n)
		if !ok {
			return nil
		}
		known, err := f.hasInMemory([]byte(filepath.Base(cut.path)))
		if !known {
			return err
		}
		if int64(n.Size) > cut.size { // an earlier restart may have cut it
			cuts = append(cuts, cut)
		}
	}
	for _, cut := range cuts {
		f.plan(cut, "")
		f.warn("The later bytes of " + cut.path + " are taken for the job's, and are cut. If another program has added some, copy them back.")
	}
	return nil
}

// cutOf returns the change that gives a log its saved content.
func (f *files) cutOf(n checkpoint.Named) (cut rewind, ok bool) {
	logs := f.r.Workdir.Logs
	i := slices.IndexFunc(logs, func(x checkpoint.File) bool { return x.Path == n.Path })
	if i < 0 || logs[i].Sum == "" || !f.mayHaveChanged(n) {
		return cut, false
	}
	log := &logs[i]
	fd, err := f.own(f.openPath(string(n.Path), syscall.O_RDWR|syscall.O_NOFOLLOW, log.Inode))
	if err != nil || !isSame(fd, log.Inode, log.Born) || mayHaveRival(fd) {
		return cut, false
	}
	file, _, err := checkpoint.OpenExisting(pathOf(fd))
	if err != nil {
		return cut, false
	}
	defer file.Close()
	return rewind{path: string(n.Path), fd: fd, from: log.Size, size: log.Size}, log.Fingerprint(file) == log.Sum
}

// hasInMemory reports whether a process of the job has these bytes.
func (f *files) hasInMemory(name []byte) (bool, error) {
	found := errors.New("found") // ends the search
	search := func(_ mem.Addr, b []byte) error {
		if bytes.Contains(b, name) {
			return found
		}
		return nil
	}
	var targets []checkpoint.Target
	for _, p := range f.r.Processes {
		targets = append(targets, checkpoint.Target{Runs: p.Memory, Put: search})
	}
	err := f.r.Load(targets...)
	if err == found {
		return true, nil
	}
	return false, err
}
