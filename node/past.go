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
	"mosix/node/api"
	"mosix/node/control"
	"mosix/node/gains"
	"mosix/node/home"
)

// This file keeps the gains and the history of jobs in the state directory.

const (
	gainsFile     = "gains.json"
	saveEvery     = 30 * time.Second // a crash loses at most so much of the past
	mostPastBytes = 64 << 20         // more than the largest file that an agent writes
)

var _ control.Past = (*Node)(nil)

// openPast reads what earlier agents have saved.
func (n *Node) openPast() {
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
		err = writePrivate(filepath.Join(n.conf.StateDir, name), b)
	}
	if err != nil {
		n.log.Warn("cannot write a file of the state directory: trying again later", "file", name, "err", err)
		mu.Lock()
		*changed = true
		mu.Unlock()
	}
}

// writePrivate gives a file new content, which only root can read. A crash leaves the old or the new.
func writePrivate(path string, b []byte) error {
	f, err := os.OpenFile(path+".new", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// keepPast samples the loads once per period, and saves the past, until the agent ends.
func (n *Node) keepPast() {
	for saved := time.Now(); ; {
		n.sampleGains()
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

// watcher implements home.Watcher.
type watcher struct{ n *Node }

func (w watcher) Left(s home.Stay)                { w.n.earnings.left(s) }
func (w watcher) Worked(s home.Stay, x home.Work) { w.n.earnings.worked(s, x) }
func (w watcher) Returned(s home.Stay)            { w.n.earnings.returned(s.Process) }

func (w watcher) Moved(p id.Process, uid uint32, m api.Move) {
	w.n.earnings.paid(uid, m)
	if m.Cause == api.CauseTakeover {
		w.n.earnings.wasted(p, m.RepeatedSeconds)
	}
}
