package host

import "mosix/internal/kern"

// oomUnprotected is the oom_score_adj of a guest whose process is lost if it is killed. systemd gives
// the programs of a desktop 200. Such a program dies first only if it is larger by 60% of all memory.
const oomUnprotected = 800

// rankForOOM makes the OOM killer prefer the guest to the programs of this node. The process does not
// see the value, because it opens /proc/self/oom_score_adj at home.
func (t *Tenant) rankForOOM() {
	score := oomUnprotected
	if t.Protected() {
		score = kern.OOMFirst
	}
	if err := kern.SetOOMScore(t.Guest.PID, score); err != nil {
		t.h.Log.Warn("cannot set the oom_score_adj of a guest", "process", t.Guest.Process, "err", err)
	}
}
