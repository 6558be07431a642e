package node

import (
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"time"

	"mosix/internal/id"
	"mosix/internal/replace"
	"mosix/node/control"
	"mosix/node/gains"
	"mosix/node/history"
)

// This file keeps the gains and the history of jobs in the state directory.

const (
	gainsFile     = "gains.json"
	historyFile   = "history.json"
	saveEvery     = 30 * time.Second // a crash loses at most so much of the past
	mostPastBytes = 64 << 20         // more than the largest file that an agent writes
)

var _ control.Past = (*Node)(nil)

// openPast reads what earlier agents have saved.
func (n *Node) openPast() {
	n.histories.resume(loadPast[history.Log](n, historyFile))
	e := &n.earnings
	e.home, e.away = gains.Home{CPUs: float64(runtime.NumCPU())}, map[id.Process]*borrower{}
	if e.book = loadPast[gains.Book](n, gainsFile); e.book.SinceUnixMS == 0 {
		e.book.SinceUnixMS, e.changed = time.Now().UnixMilli(), true
	}
}

// loadPast returns the content of a file. It sets a damaged file aside, and returns the zero value.
func loadPast[T any](n *Node, name string) (v T) {
	path := filepath.Join(n.conf.StateDir, name)
	f, err := os.Open(path)
	if err == nil {
		defer f.Close()
		err = json.NewDecoder(io.LimitReader(f, mostPastBytes)).Decode(&v)
	}
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return v
	}
	n.log.Warn("cannot read a file of the state directory: it is renamed to *.damaged, and begins empty", "file", path, "err", errors.Join(err, os.Rename(path, path+".damaged")))
	return *new(T)
}

// savePast writes the files whose content has changed.
func (n *Node) savePast() {
	n.saveChanged(gainsFile, &n.earnings.mu, &n.earnings.changed, &n.earnings.book)
	n.saveChanged(historyFile, &n.histories.mu, &n.histories.changed, &n.histories.log)
}

// saveChanged writes v to a file if *changed is set. mu guards both.
func (n *Node) saveChanged(name string, mu *sync.Mutex, changed *bool, v any) {
	mu.Lock()
	if !*changed {
		mu.Unlock()
		return
	}
	b, err := json.Marshal(v)
	*changed = false
	mu.Unlock()
	if err == nil {
		err = replace.File(filepath.Join(n.conf.StateDir, name), b, 0o600)
	}
	if err != nil {
		n.log.Warn("cannot write a file of the state directory: trying again later", "file", name, "err", err)
		mu.Lock()
		*changed = true
		mu.Unlock()
	}
}

// keepPast notices ends once per period, and saves the past, until the agent ends.
func (n *Node) keepPast() {
	for saved := time.Now(); ; {
		n.noticeEnds()
		if time.Since(saved) > saveEvery {
			n.savePast()
			saved = time.Now()
		}
		select {
		case <-n.ctx.Done():
			return
		case <-n.tick.After(time.Duration(n.conf.Period)):
		}
	}
}
