package home

import (
	"errors"
	"time"

	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/migrator/stay"
)

// keepCPULimit enforces RLIMIT_CPU for a process that has come home. Home's kernel compares the
// limit only with the CPU time used at home. keepCPULimit compares it with the total CPU time once
// a second, and sends the same signals as the kernel. It returns when the process ends, leaves or
// has no limit.
func (h *Home) keepCPULimit(r *record) {
	h.mu.Lock()
	epoch := r.Epoch
	h.mu.Unlock()
	for h.checkCPULimit(r, epoch) && h.sleep(time.Second, nil) {
	}
}

// checkCPULimit checks the limit once. It returns false when the process no longer needs the check.
// epoch is the epoch of the homecoming.
func (h *Home) checkCPULimit(r *record, epoch id.Epoch) bool {
	release, err := h.reserve(h.Context, r.id, stay.Reserve{For: stay.ToInspect})
	if err != nil {
		return errors.Is(err, stay.ErrMoving)
	}
	defer release()
	h.mu.Lock()
	here, away := r.Epoch == epoch, r.used.Run
	h.mu.Unlock()
	pid := int(r.id.PID)
	st, err := procfs.Default.Stat(pid)
	if !here || err != nil || st.Start != r.id.Start {
		return false
	}
	limits, err := procfs.Default.Limits(pid)
	l := limits[kern.LimitCPU]
	if err != nil || l.Soft == procfs.Unlimited {
		return false
	}
	sig, soft := overCPULimit(uint64(st.CPU())+away, l.Soft, l.Hard)
	if sig == 0 {
		return true
	}
	if err := kern.Kill(pid, sig); err == nil && sig == abi.SIGXCPU {
		err = kern.SetLimit(pid, kern.LimitCPU, soft, l.Hard)
		if err != nil && !kern.IsGone(err) {
			h.Log.Warn("cannot raise the soft CPU limit of a process after SIGXCPU", "process", r.id, "err", err)
			return false
		}
	}
	return sig != abi.SIGKILL
}

// nearCPULimit reports whether the guest may have reached its hard limit of CPU time.
func (a *away) nearCPULimit() bool {
	const unreported = 3 * time.Second // CPU time that it may have used since its host's last report
	a.mu.Lock()
	used := a.cpu + unreported
	a.mu.Unlock()
	limits, err := procfs.Default.Limits(int(a.r.id.PID))
	return err == nil && uint64(used/time.Second) >= limits[kern.LimitCPU].Hard
}

// overCPULimit returns the signal for a process that has exceeded a limit, or 0. used is its CPU
// time in ns; soft and hard are in seconds. With SIGXCPU, next is the new soft limit. As in the
// kernel, the next SIGXCPU follows after another second.
func overCPULimit(used uint64, soft, hard uint64) (sig int, next uint64) {
	switch seconds := used / 1e9; {
	case seconds >= hard:
		return abi.SIGKILL, 0
	case seconds >= soft:
		return abi.SIGXCPU, seconds + 1
	}
	return 0, 0
}
