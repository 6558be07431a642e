// Package records keeps what has happened on a node: its events, its recent load, its gains, and the
// history of its jobs. Its one invariant: it only listens. It never calls the agent and decides
// nothing, so its locks come after all others.
package records

import (
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"time"

	"mosix/internal/id"
	"mosix/internal/replace"
	"mosix/node/gains"
	"mosix/node/history"
)

// Past keeps the gains and the history of jobs in the state directory.
type Past struct {
	earnings
	histories
	dir string
	log *slog.Logger
}

const (
	gainsFile     = "gains.json"
	historyFile   = "history.json"
	mostPastBytes = 64 << 20 // more than the largest file that an agent writes
)

// Open reads what earlier agents have saved in dir.
func Open(dir string, log *slog.Logger) *Past {
	r := &Past{dir: dir, log: log}
	r.histories.resume(Load[history.Log](filepath.Join(dir, historyFile), log))
	e := &r.earnings
	e.home, e.away = gains.Home{CPUs: float64(runtime.NumCPU())}, map[id.Process]*borrower{}
	if e.book = Load[gains.Book](filepath.Join(dir, gainsFile), log); e.book.SinceUnixMS == 0 {
		e.book.SinceUnixMS, e.changed = time.Now().UnixMilli(), true
	}
	return r
}

// Load returns the content of a JSON file. It sets a damaged file aside, and returns the zero value.
func Load[T any](path string, log *slog.Logger) (v T) {
	f, err := os.Open(path)
	if err == nil {
		defer f.Close()
		err = json.NewDecoder(io.LimitReader(f, mostPastBytes)).Decode(&v)
	}
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return v
	}
	log.Warn("cannot read a file of the state directory: it is renamed to *.damaged, and begins empty", "file", path, "err", errors.Join(err, os.Rename(path, path+".damaged")))
	return *new(T)
}

// Save writes the files whose content has changed.
func (r *Past) Save() {
	r.saveChanged(gainsFile, &r.earnings.mu, &r.earnings.changed, &r.earnings.book)
	r.saveChanged(historyFile, &r.histories.mu, &r.histories.changed, &r.histories.log)
}

// saveChanged writes v to a file if *changed is set. mu guards both.
func (r *Past) saveChanged(name string, mu *sync.Mutex, changed *bool, v any) {
	mu.Lock()
	if !*changed {
		mu.Unlock()
		return
	}
	b, err := json.Marshal(v)
	*changed = false
	mu.Unlock()
	if err == nil {
		err = replace.File(filepath.Join(r.dir, name), b, 0o600)
	}
	if err != nil {
		r.log.Warn("cannot write a file of the state directory: trying again later", "file", name, "err", err)
		mu.Lock()
		*changed = true
		mu.Unlock()
	}
}
