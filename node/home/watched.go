package home

import (
	"mosix/internal/id"
	"mosix/node/api"
)

// NoticeWatchdogs brings each process home whose CPU time or memory a relative polls in /proc. It
// runs until the agent ends.
func (h *Home) NoticeWatchdogs() {
	err := h.watchdogs.Run(h.Context, func(p id.Process) {
		if a := h.find(p); a != nil {
			a.recallIfWatched()
		}
	})
	if err != nil {
		h.Log.Warn("cannot notice watchdogs that poll /proc: start their jobs with mosixctl run --stay", "err", err)
	}
}

// FollowReaders notices the readers of the busy processes, and of those that are away or moving.
// So a process that is watched already does not leave.
func (h *Home) FollowReaders(busy []id.Process) {
	for _, s := range h.All() {
		if s.Where != "" || s.Moving || s.Target != "" {
			busy = append(busy, s.Process)
		}
	}
	h.watchdogs.FollowOnly(busy)
}

// IsWatched reports whether a watchdog keeps a process at home. It does not block.
func (h *Home) IsWatched(p id.Process) bool { return h.watchdogs.Watched(p) }

func (a *away) recallIfWatched() {
	if !a.h.IsWatched(a.r.id) || !a.called.CompareAndSwap(false, true) {
		return
	}
	a.h.Spawn(func() {
		defer a.called.Store(false)
		if err := a.recallSoon(api.CauseWatched); err != nil {
			a.h.Log.Warn("cannot call a watched process home", "process", a.r.id, "err", err)
			a.h.sleep(askEvery, a.ended)
		}
	})
}
