package node

import (
	"cmp"
	"context"
	"time"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/node/api"
	"mosix/node/home"
)

// protectOf returns how a process of this home is protected: as its rule says, or else as the
// configuration does.
func (n *Node) protectOf(p id.Process) config.Protect {
	found, _ := n.rulesFor(func() command { return commandOf(int(p.PID)) })
	return cmp.Or(setting(found, func(r rule) bool { return r.Protect != "" }).Protect, n.conf.Protect)
}

// describeCopy converts c for the row of a process that is away.
func describeCopy(c home.Copy) *api.Copy {
	if c.At.IsZero() {
		return &api.Copy{Why: c.Why}
	}
	return &api.Copy{Exists: true, AgeSeconds: max(time.Since(c.At), 0).Round(time.Millisecond).Seconds(), Strict: c.Strict}
}

// moveByCommand moves a process, and adds a warning to the result if the process is now unprotected.
func (n *Node) moveByCommand(ctx context.Context, p id.Process, o home.Order) api.MigrateResult {
	res := n.home.Move(ctx, p, o)
	if s, _ := n.home.State(p); res.Result == api.ResultMoved && s.Where != "" && s.Copy.At.IsZero() && n.protectOf(p) != config.ProtectOff {
		res.Unprotected = s.Copy.Why
	}
	return res
}
