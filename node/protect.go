package node

import (
	"cmp"

	"mosix/internal/config"
	"mosix/internal/id"
)

// protectOf returns how a process of this home is protected: as its rule says, or else as the
// configuration does.
func (n *Node) protectOf(p id.Process) config.Protect {
	found, _ := n.rulesFor(func() command { return commandOf(int(p.PID)) })
	return cmp.Or(setting(found, func(r rule) bool { return r.Protect != "" }).Protect, n.conf.Protect)
}
