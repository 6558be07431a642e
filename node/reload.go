package node

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"sync/atomic"

	"mosix/balancer"
	"mosix/internal/config"
	"mosix/node/api"
	"mosix/node/control"
)

// Source is where the configuration of an agent comes from.
type Source struct {
	File  string                        // the main file
	Load  func() (config.Config, error) // reads the files, and applies the flags of mosixd
	Level *slog.LevelVar                // of the agent's log
}

// reloads holds what a reload needs, and its result.
type reloads struct {
	Source
	mu   sync.Mutex                    // held during a reload
	last atomic.Pointer[config.Config] // nil before the first reload
}

// current returns the configuration in force, which a reload replaces. The caller must not change
// it. Node.conf stays as it was at the start: use it only for keys that need a restart.
func (n *Node) current() *config.Config {
	if c := n.reloads.last.Load(); c != nil {
		return c
	}
	return &n.conf
}

var _ control.Reloader = (*Node)(nil)

// Reload implements control.Reloader.
func (n *Node) Reload() (api.Reload, error) {
	n.reloads.mu.Lock()
	defer n.reloads.mu.Unlock()
	applied, waiting, err := n.reloadLocked()
	status := "ready"
	switch {
	case err != nil:
		n.log.Error("cannot reload: the configuration stays as it was", "err", err)
		status += "; the last reload failed: " + strings.ReplaceAll(err.Error(), "\n", " ")
	case len(waiting) > 0:
		n.log.Warn("reloaded the configuration; some keys need a restart", "applied", applied, "restart", waiting)
		status += "; these changed keys need a restart: " + strings.Join(waiting, ", ")
	default:
		n.log.Info("reloaded the configuration", "applied", applied)
	}
	n.toSystemd("STATUS=" + status)
	return api.Reload{Applied: append([]string{}, applied...), Restart: append([]string{}, waiting...), Ignored: config.Ignored(n.reloads.File)}, err
}

func (n *Node) reloadLocked() (applied, waiting []string, err error) {
	next, err := n.reloads.Load()
	if err != nil {
		return nil, nil, err
	}
	for _, text := range next.Warnings() {
		n.log.Warn("the configuration has a doubtful value", "file", n.reloads.File, "why", text)
	}
	old := n.current()
	conf, applied, waiting := old.Reload(next)
	policy, err := balancer.ByName(conf.Policy)
	if err != nil {
		return nil, nil, err
	}
	if conf.Guests != old.Guests {
		if err := n.host.LimitGroup(conf.Guests.Limits); err != nil {
			return nil, nil, errors.Join(err, n.host.LimitGroup(old.Guests.Limits))
		}
	}
	n.reloads.Level.Set(conf.Level())
	n.reloads.last.Store(&conf)
	n.balance.reload(policy)
	poke(n.owner)
	poke(n.indices.reloaded)
	return applied, waiting, nil
}

// configState compares the files with the configuration in force. Every user may see the result.
func (n *Node) configState() *api.ConfigState {
	s := &api.ConfigState{File: n.reloads.File, Ignored: config.Ignored(n.reloads.File)}
	next, err := n.reloads.Load()
	if err == nil {
		_, s.Reload, s.Restart = n.current().Reload(next)
		return s
	}
	s.Error = err.Error()
	if bad, ok := errors.AsType[*config.FileError](err); ok { // the error may quote the file
		if fi, err := os.Stat(bad.File); err == nil && fi.Mode()&0o004 == 0 {
			s.Error = fmt.Sprintf("%s has an error, and not every user may read it", bad.File)
		}
	}
	return s
}
