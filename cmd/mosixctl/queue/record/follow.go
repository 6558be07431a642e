package record

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"time"

	"mosix/cmd/mosixctl/queue"
	"mosix/node/api"
)

// lookEvery is the pause between two looks at a record. inotify would miss the writes of other nodes.
const lookEvery = 100 * time.Millisecond

// Wait returns the state of the queue after its end.
func (r Record) Wait() (State, error) {
	return r.watch(func(Record, State) error { return nil })
}

// watch calls look while the queue runs, and once after its end. It follows a move to a node that
// shares the home directory.
func (r Record) watch(look func(Record, State) error) (State, error) {
	for ; ; time.Sleep(lookEvery) {
		s, err := r.State()
		if err != nil {
			return s, err
		}
		if s.State == api.QueueMoved {
			heir, ok := heirOf(s)
			if !ok {
				return s, s.CheckHere()
			}
			r = heir
			continue
		}
		err = look(r, s)
		if err != nil || !s.Runs() {
			return s, err
		}
	}
}

// heirOf returns the record to which a queue has moved, if that is in this home directory.
func heirOf(moved State) (Record, bool) {
	r, err := Find(moved.MovedAs)
	if err != nil {
		return r, false
	}
	s, err := r.State()
	return r, err == nil && s.Node == moved.MovedTo && s.BeganUnixMS == moved.BeganUnixMS
}

// Follow copies the queue's output until it ends, and then the finished output that it has not printed.
// It returns the last state.
func (r Record) Follow(stdout, stderr io.Writer) (State, error) {
	var out, errs tail
	var followed Record
	s, err := r.watch(func(r Record, s State) error {
		if s.Output == "" && s.Runs() {
			return fmt.Errorf("queue %s prints to its own terminal or pipe; to follow a queue, start it with --detach", s.Name)
		}
		if r == followed && out.path != string(s.Output) { // a queue in a terminal has ended, and kept the rest in its record
			if err := out.copyTo(stdout); err != nil {
				return err
			}
			out = tail{}
		}
		followed = r
		out.path, errs.path = string(s.Output), r.Path(Stderr)
		return cmp.Or(out.copyTo(stdout), errs.copyTo(stderr))
	})
	rescued := s.Temporary && out.path == followed.Path(Stdout) // the queue may not yet have removed the waiting output
	if err != nil || s.State == api.QueueFinished || rescued {
		return s, err
	}
	waiting, err := queue.FindWaiting(string(s.Log))
	if err != nil {
		return s, err
	}
	size, torn := queue.TornAt(out.path, string(s.Log))
	if torn && s.Detached {
		stdout = &skipper{to: stdout, skip: max(out.offset-size, 0)}
	}
	return s, waiting.Print([2]io.Writer{stdout, stderr})
}

// tail reads a file that grows.
type tail struct {
	path   string
	offset int64
}

// copyTo copies the new bytes. It opens the file each time, because NFS looks for changes then.
func (t *tail) copyTo(w io.Writer) error {
	f, err := os.Open(t.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return err
	}
	file, _ := w.(*os.File)
	target, _ := file.Stat() // nil is not the same file
	if os.SameFile(st, target) {
		return fmt.Errorf("the queue itself writes to %s; print to another file", t.path)
	}
	n, err := io.Copy(w, io.NewSectionReader(f, t.offset, max(st.Size()-t.offset, 0)))
	t.offset += n
	return err
}

// skipper drops the first bytes that it gets.
type skipper struct {
	to   io.Writer
	skip int64
}

func (s *skipper) Write(b []byte) (int, error) {
	dropped := min(s.skip, int64(len(b)))
	s.skip -= dropped
	n, err := s.to.Write(b[dropped:])
	return int(dropped) + n, err
}
