// Package record keeps a directory for each queue of a user, through which other commands find, follow
// and continue that queue. Its one invariant: only the process that holds a record's lock writes its state.
package record

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"mosix/cmd/mosixctl/queue"
)

// Place is the directory of all records, below the home directory.
const Place = ".local/state/mosix/queues"

// The files of a record.
const (
	Stdout   = "stdout"
	Stderr   = "stderr"
	Log      = "log"       // the job log of a detached queue without --joblog
	PlanFile = "plan.json" // a Plan; only for a detached queue
	Socket   = "socket"    // takes the orders of mosixctl rehome

	stateFile  = "state.json"
	lockFile   = "lock"
	cancelFile = "cancel" // says that SIGTERM comes from Cancel
)

// Record is the directory of one queue.
type Record struct{ Dir string }

// Name returns the name of the queue, such as q1.
func (r Record) Name() string { return filepath.Base(r.Dir) }

// Path returns the path of a file of the record.
func (r Record) Path(file string) string { return filepath.Join(r.Dir, file) }

// Root returns the directory of this user's records. Under sudo or su, $HOME can belong to another user.
// Root refuses that: a record names commands to run, and processes to end.
func Root() (string, error) {
	home := os.Getenv("HOME")
	if !filepath.IsAbs(home) {
		return "", errors.New("$HOME is not the path of a directory")
	}
	if err := queue.CheckOwnDir(home + "/"); err != nil { // the slash follows a symbolic link
		return "", fmt.Errorf("$HOME: %w", err)
	}
	return filepath.Join(home, Place), nil
}

func numbered(root string, n int) Record { return Record{filepath.Join(root, fmt.Sprint("q", n))} }

func parseName(name string) (n int, ok bool) {
	n, err := strconv.Atoi(strings.TrimPrefix(name, "q"))
	return n, err == nil && n > 0 && name == fmt.Sprint("q", n)
}

// numbers returns the numbers of the records in root, sorted.
func numbers(root string) (all []int, err error) {
	entries, err := os.ReadDir(root)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if n, ok := parseName(e.Name()); ok {
			all = append(all, n)
		}
	}
	slices.Sort(all)
	return all, err
}

// All returns the user's records, the oldest first.
func All() (all []Record, err error) {
	root, err := Root()
	if err != nil {
		return nil, err
	}
	used, err := numbers(root)
	for _, n := range used {
		all = append(all, numbered(root, n))
	}
	return all, err
}

// Find returns the user's record with this name.
func Find(name string) (Record, error) {
	root, err := Root()
	if err != nil {
		return Record{}, err
	}
	n, ok := parseName(name)
	r := numbered(root, n)
	if !ok || queue.CheckOwnDir(r.Dir) != nil {
		return Record{}, fmt.Errorf("you have no queue %q on this node; mosixctl jobs lists your queues", name)
	}
	return r, nil
}

// OfProcess returns the record of the queue that process pid runs.
func OfProcess(pid int) (Record, bool) {
	all, _ := All() // without records, the process is no queue
	for _, r := range all {
		s, err := r.State()
		if err == nil && s.Process.PID == pid && s.Process.Runs() {
			return r, true
		}
	}
	return Record{}, false
}

// Create makes an empty record for this user.
func Create() (*Held, error) {
	root, err := Root()
	if err != nil {
		return nil, err
	}
	return CreateIn(root)
}

// CreateIn makes an empty record in the directory root.
func CreateIn(root string) (*Held, error) {
	if err := os.MkdirAll(root, 0o700); err != nil {
		return nil, err
	}
	used, err := numbers(root)
	if err != nil {
		return nil, err
	}
	for n := slices.Max(append(used, 0)) + 1; ; n++ {
		r := numbered(root, n)
		err := os.Mkdir(r.Dir, 0o700)
		if err == nil {
			return r.Hold()
		}
		if !errors.Is(err, fs.ErrExist) { // otherwise another queue was faster
			return nil, err
		}
	}
}

// Append opens Stdout or Stderr for writing.
func (r Record) Append(file string) (*os.File, error) {
	return os.OpenFile(r.Path(file), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
}

// keptEnded is the number of disposable records that Prune leaves.
const keptEnded = 10

// Prune removes the older records whose State.Disposable is set.
func Prune() {
	all, _ := All() // a record that stays only takes room
	all = slices.DeleteFunc(all, func(r Record) bool {
		s, err := r.State()
		return err != nil || !s.Disposable
	})
	for _, r := range all[:max(len(all)-keptEnded, 0)] {
		if h, err := r.Hold(); err == nil {
			_ = h.Remove() // as above
		}
	}
}
