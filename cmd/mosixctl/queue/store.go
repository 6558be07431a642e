package queue

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"mosix/migrator/checkpoint"
)

// store has the files of a queue: the job log, and the output that is not printed yet. With a job
// log, that output is in the directory LOG.output, where a resumed queue finds it.
type store struct {
	log         *os.File // nil: the queue has no job log
	dir         string
	checkpoints string // see Options
}

// openStore returns the store, and the results of an earlier run.
func openStore(log string, jobs *Jobs, resume bool) (s store, earlier map[int]Result, err error) {
	if log == "" {
		s.dir, err = os.MkdirTemp("", "mosix-queue-")
		return s, nil, err
	}
	if s.log, err = os.OpenFile(log, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o666); err != nil {
		return s, nil, err
	}
	s.dir = outputDir(log)
	if earlier, err = loadLog(s.log, jobs, resume); err == nil {
		err = makeOwnDir(s.dir)
	}
	if err != nil {
		s.log.Close()
		return s, nil, fmt.Errorf("job log %s: %w", log, err)
	}
	return s, earlier, nil
}

func outputDir(log string) string { return log + ".output" }

// makeOwnDir makes a directory. It refuses an existing directory of another user: that user could
// replace the output.
func makeOwnDir(dir string) error {
	if err := os.Mkdir(dir, 0o700); !errors.Is(err, fs.ErrExist) {
		return err
	}
	st, err := os.Lstat(dir)
	if err == nil && (!st.IsDir() || int(st.Sys().(*syscall.Stat_t).Uid) != os.Geteuid()) {
		return fmt.Errorf("%s is not a directory of yours", dir)
	}
	return err
}

func (s store) close() {
	if s.log == nil {
		_ = os.RemoveAll(s.dir)
		return
	}
	_ = os.Remove(s.dir)                                // fails if the directory has output for a resumed queue
	_ = syscall.Flock(int(s.log.Fd()), syscall.LOCK_UN) // unlock explicitly: a daemon started by a job may keep the log open
	s.log.Close()
}

// paths returns the files for standard output and standard error of a job.
func (s store) paths(seq int) [2]string {
	base := filepath.Join(s.dir, fmt.Sprint(seq))
	return [2]string{base + ".out", base + ".err"}
}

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
}

// record adds a job to the job log, after its output has reached the disk.
func (s store) record(r Result) error {
	if s.log == nil {
		return nil
	}
	for _, path := range s.paths(r.Seq) {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		size, err := f.Seek(0, io.SeekEnd)
		if r.bytes += size; size > 0 {
			err = f.Sync()
		}
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
	}
	_, err := s.log.WriteString(r.line())
	if err = errors.Join(err, s.log.Sync()); err == nil && s.checkpoints != "" {
		checkpoint.Remove(s.checkpointsOf(r.Seq))
	}
	return err
}

// canContinue reports whether a job has failed before its end, and has a checkpoint. It does not enter the
// job log, so that a resumed queue continues it.
func (s store) canContinue(r Result) bool {
	return (r.Signal != 0 || !checkpoint.IsFinal(r.Exit)) && s.isSaved(r.Seq)
}

// print copies the output of a job to the writers, and removes its files. If an earlier run has
// printed the output, the files are gone and nothing is copied.
func (s store) print(seq int, to [2]io.Writer) error {
	if s.isSaved(seq) { // its output is not complete
		to[0] = io.Discard
	}
	for i, path := range s.paths(seq) {
		f, err := os.Open(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err == nil {
			_, err = io.Copy(to[i], f)
			f.Close()
		}
		if err != nil {
			return fmt.Errorf("print the output of job %d: %w", seq, err)
		}
	}
	s.abandon(seq)
	return nil
}
