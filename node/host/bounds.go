package host

import (
	"fmt"

	"mosix/internal/cgroup"
	"mosix/internal/procfs"
	"mosix/internal/wire"
	"mosix/migrator/eligible"
)

// followLimit gives the guest the limit that its control groups have at home. If that is not possible, or
// the guest nears its limit of memory, it goes home. Only one goroutine at a time calls it.
func (t *Tenant) followLimit(told wire.Limit) {
	l, g := cgroup.Limit(told), t.Guest
	if l == t.limit && l.Memory == 0 {
		return
	}
	if l != (cgroup.Limit{}) && !g.Sandbox.IsAlone() {
		g.GoHome("a limit of its control group, which it would share with other guests")
		return
	}
	if l != t.limit {
		if err := l.Impose(g.Den.Cgroups); err != nil {
			g.GoHome(fmt.Sprintf("a limit of its control group, which this node cannot keep: %v", err))
			return
		}
		t.limit = l
	}
	if st, err := procfs.Default.Status(g.PID); err == nil && l.Memory > 0 && st.OwnBytes() > l.Memory/eligible.AwayShare {
		g.GoHome("memory near the limit of its control group")
	}
}
