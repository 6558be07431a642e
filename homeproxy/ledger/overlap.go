package ledger

import (
	"maps"
	"slices"

	"mosix/homeproxy"
	"mosix/internal/abi"
)

// An effect is final, and an undoable call of another thread is not. So the two must not use one descriptor.

// Disturbs reports whether the effect c may use a descriptor that has changed since the last cut. Another
// thread has made that change, and a takeover could not undo it afterwards.
func (l *Ledger) Disturbs(c Call) bool {
	if slices.Contains([]uint32{abi.SysFsync, abi.SysFdatasync}, c.Nr) {
		return false
	}
	changed := slices.AppendSeq(slices.Collect(maps.Keys(l.since.opened)), maps.Keys(l.since.moved))
	private := slices.Collect(maps.Keys(l.roles))
	return slices.ContainsFunc(changed, func(fd int32) bool { return homeproxy.Uses(c.Request, fd) }) ||
		slices.ContainsFunc(l.since.events, func(fd int32) bool { return changesEvents(c.Request, fd) }) ||
		slices.ContainsFunc(private, func(fd int32) bool { return mayReach(c.Request, fd) })
}

// isInUse reports whether an effect is in progress that may read, replace or duplicate fd.
func (l *Ledger) isInUse(fd int32) bool {
	return l.isActing(func(r homeproxy.Request) bool { return mayReach(r, fd) })
}

// isActing reports whether an effect is in progress whose request satisfies is.
func (l *Ledger) isActing(is func(homeproxy.Request) bool) bool {
	for _, e := range l.open {
		if e.Kind == Acts {
			if r, err := homeproxy.ParseRequest(e.Data); err != nil || is(r) {
				return true
			}
		}
	}
	return false
}

// mayUse is like homeproxy.Uses. It also counts the calls that pass descriptors on.
func mayUse(r homeproxy.Request, fd int32) bool {
	_, all := homeproxy.Shares(r.Nr, r.Args)
	return all || homeproxy.Uses(r, fd)
}

// mayReach also counts the calls that can open a descriptor again.
func mayReach(r homeproxy.Request, fd int32) bool { return mayUse(r, fd) || homeproxy.MayReopen(r) }
