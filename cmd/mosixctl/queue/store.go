package queue

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"mosix/migrator/checkpoint"
)

// store has the files of a queue: the job log, and the output that is not printed yet. That output is
// in the directory LOG.output, where a resumed queue finds it.
type store struct {
	log         *os.File
	dir         string
	checkpoints string // see Options
	temporary   bool   // see Options
}

// openStore returns the store, and the results of an earlier run.
func openStore(jobs *Jobs, o Options) (s store, earlier map[int]Result, err error) {
	s = store{dir: OutputDir(o.Log), checkpoints: o.Checkpoints, temporary: o.Temporary}
	s.log, err = os.OpenFile(o.Log, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o666)
	if err != nil {
		return s, nil, err
	}
	if earlier, err = loadLog(s.log, jobs, o.resumes()); err == nil {
		err = cmp.Or(s.sync(s.log), makeOwnDir(s.dir))
	}
	if err == nil && o.Archive != "" {
		err = repairArchive(o.Archive, o.Log)
	}
	if err != nil {
		s.log.Close()
		return s, nil, fmt.Errorf("job log %s: %w", o.Log, err)
	}
	return s, earlier, nil
}

// OutputDir returns the directory in which output waits, for the job log at the path log.
func OutputDir(log string) string { return log + ".output" }

func (s store) sync(f *os.File) error {
	if s.temporary {
		return nil
	}
	return f.Sync()
}

// makeOwnDir makes a directory. It refuses an existing directory of another user: that user could
// replace the output.
func makeOwnDir(dir string) error {
	if err := os.Mkdir(dir, 0o700); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return CheckOwnDir(dir)
}

// CheckOwnDir returns an error unless dir is a directory of this user, and no symbolic link.
func CheckOwnDir(dir string) error {
	st, err := os.Lstat(dir)
	if err == nil && (!st.IsDir() || int(st.Sys().(*syscall.Stat_t).Uid) != os.Geteuid()) {
		return fmt.Errorf("%s is not a directory of yours", dir)
	}
	return err
}

func (s store) close() {
	_ = os.Remove(s.dir)                                // fails if the directory has output for a resumed queue
	_ = syscall.Flock(int(s.log.Fd()), syscall.LOCK_UN) // unlock explicitly: a daemon started by a job may keep the log open
	s.log.Close()
}

// paths returns the files for standard output and standard error of a job.
func (s store) paths(seq int) [2]string {
	base := filepath.Join(s.dir, fmt.Sprint(seq))
	return [2]string{base + ".out", base + ".err"}
}

func (s store) tagPath(seq int) string { return filepath.Join(s.dir, fmt.Sprint(seq, ".tag")) }

func (s store) checkpointsOf(seq int) string { return filepath.Join(s.checkpoints, fmt.Sprint(seq)) }

// isSaved reports whether a job continues from a checkpoint, or has finished without entering the log.
func (s store) isSaved(seq int) bool {
	return s.checkpoints != "" && checkpoint.HasProgress(s.checkpointsOf(seq))
}

// create makes the output files of a job. A saved job keeps its files. inputs is as in Options.Saved.
func (s store) create(seq int, inputs string, resume bool) (files [2]*os.File, err error) {
	if s.checkpoints != "" {
		if err := checkpoint.CheckIdle(s.checkpointsOf(seq)); err != nil { // a job can outlive a killed queue
			return files, err
		}
	}
	flags := os.O_WRONLY | os.O_APPEND | os.O_CREATE
	switch {
	case !s.isSaved(seq):
		flags |= os.O_EXCL
		s.discard(seq)
	case !resume:
		return files, fmt.Errorf("%s has a checkpoint of an earlier run: add --resume, or remove it", s.checkpointsOf(seq))
	case checkpoint.HasOtherInputs(s.checkpointsOf(seq), inputs):
		return files, fmt.Errorf("%s has a checkpoint of a job with other inputs: give the earlier inputs in their order, or remove it", s.checkpointsOf(seq))
	}
	for i, path := range s.paths(seq) {
		if files[i], err = os.OpenFile(path, flags, 0o600); err != nil {
			files[0].Close()
			return files, err
		}
	}
	return files, nil
}

// abandon removes the output of an interrupted job, unless a resumed queue continues it.
func (s store) abandon(seq int) {
	if !s.isSaved(seq) {
		s.discard(seq)
	}
}

// reset removes the output and the checkpoints of a job that starts again from its beginning.
func (s store) reset(seq int) {
	if s.discard(seq); s.checkpoints != "" {
		checkpoint.Remove(s.checkpointsOf(seq))
	}
}

func (s store) discard(seq int) {
	for _, path := range s.paths(seq) {
		_ = os.Remove(path)
	}
	_ = os.Remove(s.tagPath(seq)) // it exists only with Options.Tag
}

// record adds a job to the job log, after its output has reached the disk.
func (s store) record(r Result) error {
	for _, path := range s.paths(r.Seq) {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		size, err := f.Seek(0, io.SeekEnd)
		if r.bytes += size; size > 0 {
			err = s.sync(f)
		}
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
	}
	_, err := s.log.WriteString(r.line())
	if err = errors.Join(err, s.sync(s.log)); err == nil && s.checkpoints != "" {
		checkpoint.Remove(s.checkpointsOf(r.Seq))
	}
	return err
}

// canContinue reports whether a job has failed before its end, and has a checkpoint. It does not enter the
// job log, so that a resumed queue continues it.
func (s store) canContinue(r Result) bool {
	return (r.Signal != 0 || !checkpoint.IsFinal(r.Exit)) && s.isSaved(r.Seq)
}
