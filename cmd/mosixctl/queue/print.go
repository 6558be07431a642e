package queue

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
)

// readerPatience is how long an interrupted queue waits for the reader of a pipe or terminal.
const readerPatience = time.Second

// startPrinting prints the output of a job in the background. q.printing gets the result.
func (q *queue) startPrinting(seq int) {
	done := make(chan error, 1)
	q.printing = done
	go func() { done <- q.print(seq) }()
}

// awaitPrinting lets an interrupted queue print the rest of a job. A part would be printed again later.
func (q *queue) awaitPrinting() {
	for q.printing != nil {
		select {
		case <-q.printing: // after an error, the output still waits
			return
		case <-time.After(readerPatience):
			if !q.writesFile.Load() {
				return
			}
		}
	}
}

// print copies the output of a job to Stdout and Stderr, and removes its files. If an earlier run has
// printed the output, the files are gone and nothing is copied.
func (q *queue) print(seq int) error {
	saved := q.store.isSaved(seq) // its output is not complete
	writers := [2]io.Writer{q.Stdout, q.Stderr}
	for stream, path := range q.store.paths(seq) {
		if saved && stream == 0 {
			continue
		}
		q.writesFile.Store(q.ToFile[stream])
		to := q.tagged(writers[stream], q.jobs, seq)
		var err error
		if stream == 0 && q.Archive != "" {
			err = appendToArchive(q.Archive, to, seq, path)
		} else {
			err = copyFile(to, path)
		}
		if err != nil {
			return fmt.Errorf("print the output of job %d: %w", seq, err)
		}
		if !saved {
			_ = os.Remove(path) // an earlier run may have removed it
		}
	}
	q.store.abandon(seq)
	return nil
}

// copyFile copies the file at path, if it exists.
func copyFile(to io.Writer, path string) error {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.Copy(to, f)
	return err
}

// Waiting is the output of the finished jobs that a queue has not printed before its end.
type Waiting struct {
	Jobs  []int // sorted
	store store
}

// FindWaiting returns the waiting output for the job log at the path log.
func FindWaiting(log string) (Waiting, error) {
	w := Waiting{store: store{dir: OutputDir(log)}}
	err := CheckOwnDir(w.store.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return w, nil
	}
	if err != nil {
		return w, err
	}
	files, err := os.ReadDir(w.store.dir)
	if err != nil {
		return w, err
	}
	text, err := os.ReadFile(log)
	finished := loggedJobs(text)
	for _, f := range files {
		number, _, _ := strings.Cut(f.Name(), ".")
		seq, _ := strconv.Atoi(number) // no job has the number 0
		if finished[seq] {
			w.Jobs = append(w.Jobs, seq)
			delete(finished, seq)
		}
	}
	slices.Sort(w.Jobs)
	return w, err
}

// Print copies the standard output and error of the jobs to the writers, and keeps their files.
func (w Waiting) Print(writers [2]io.Writer) error {
	for _, seq := range w.Jobs {
		tag, _ := os.ReadFile(w.store.tagPath(seq)) // it exists only with Options.Tag
		for stream, path := range w.store.paths(seq) {
			if err := copyFile(&tagger{to: writers[stream], tag: string(tag)}, path); err != nil {
				return fmt.Errorf("print the output of job %d: %w", seq, err)
			}
		}
	}
	return nil
}
