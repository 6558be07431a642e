package node

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"

	"mosix/balancer"
	"mosix/balancer/leave"
	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/node/api"
	"mosix/node/host"
)

// Source is where the configuration of an agent comes from.
type Source struct {
	File  string                        // the main file
	Load  func() (config.Config, error) // reads the files, and applies the flags of mosixd
	Level *slog.LevelVar                // of the agent's log
}

// reloader applies a changed configuration.
type reloader struct {
	*base
	host      *host.Host
	indices   *indices
	presence  *presence
	balance   *balance
	permits   *permits
	evacuator *evacuator

	source Source
	mu     sync.Mutex // held during a reload
}

// Reload implements control.Reloader.
func (rl *reloader) Reload() (api.Reload, error) {
	rl.mu.Lock()
	defer rl.mu.Unlock()
	applied, waiting, err := rl.reloadLocked()
	status := "ready"
	switch {
	case err != nil:
		rl.log.Error("cannot reload: the configuration stays as it was", "err", err)
		status += "; the last reload failed: " + strings.ReplaceAll(err.Error(), "\n", " ")
	case len(waiting) > 0:
		rl.log.Warn("reloaded the configuration; some keys need a restart", "applied", applied, "restart", waiting)
		status += "; these changed keys need a restart: " + strings.Join(waiting, ", ")
	default:
		rl.log.Info("reloaded the configuration", "applied", applied)
	}
	rl.toSystemd("STATUS=" + status)
	return api.Reload{Applied: append([]string{}, applied...), Restart: append([]string{}, waiting...), Ignored: config.Ignored(rl.source.File)}, err
}

func (rl *reloader) reloadLocked() (applied, waiting []string, err error) {
	next, err := rl.source.Load()
	if err != nil {
		return nil, nil, err
	}
	for _, text := range next.Warnings() {
		rl.log.Warn("the configuration has a doubtful value", "file", rl.source.File, "why", text)
	}
	old := rl.current()
	conf, applied, waiting := old.Reload(next)
	policy, err := balancer.ByName(conf.Policy)
	if err != nil {
		return nil, nil, err
	}
	if conf.Guests != old.Guests {
		if err := rl.host.LimitGroup(conf.Guests.Limits); err != nil {
			return nil, nil, errors.Join(err, rl.host.LimitGroup(old.Guests.Limits))
		}
	}
	rl.source.Level.Set(conf.Level())
	rl.reloaded.Store(&conf)
	rl.balance.reload(policy)
	poke(rl.presence.changed)
	poke(rl.indices.changed)
	rl.spawn(func() { rl.recallAfter(*old, conf) })
	return applied, waiting, nil
}

// recallAfter brings the processes home that a stricter value of move or protect would not have let go as they are.
func (rl *reloader) recallAfter(old, conf config.Config) {
	needsOffer := old.Move != config.MoveOffered && conf.Move == config.MoveOffered
	needsCopy := old.Protect == config.ProtectOff && conf.Protect != config.ProtectOff
	if !needsOffer && !needsCopy {
		return
	}
	_, left := rl.evacuator.bringSelected(rl.ctx, api.CauseCommand, func(p id.Process) bool {
		s, _ := rl.permits.home.State(p)
		lacksCopy := s.Copy.At.IsZero() && rl.permits.protectOf(p) != config.ProtectOff
		return needsCopy && lacksCopy || needsOffer && rl.permits.recheck(p, leave.Out).ByLockOrRule()
	})
	for _, x := range left {
		rl.log.Warn("cannot bring a process home for the new configuration", "pid", x.PID, "why", x.Why)
	}
}

// configState compares the files with the configuration in force. Every user may see the result.
func (rl *reloader) configState() *api.ConfigState {
	s := &api.ConfigState{File: rl.source.File, Ignored: config.Ignored(rl.source.File)}
	next, err := rl.source.Load()
	if err == nil {
		_, s.Reload, s.Restart = rl.current().Reload(next)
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
