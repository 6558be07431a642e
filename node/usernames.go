package node

import (
	"time"

	"mosix/internal/id"
	"mosix/internal/procfs"
	"mosix/internal/userdb"
)

// This file gives the user IDs of guests and keepers names, which the host's ps and top show.

// denNames keeps the names of these user IDs.
type denNames struct {
	*base

	userNames userdb.Names
}

// A name ends at most two sweeps after its den.
const sweepNamesEvery = 15 * time.Second

// nameDen names the user IDs of a new den from home. A den works without names.
func (d *denNames) nameDen(home id.Node, keeper, guests uint32) {
	for uid, label := range map[uint32]string{keeper: "keeper", guests: string(home)} {
		if err := d.userNames.Add(uid, label); err != nil {
			d.log.Debug("cannot name the user ID of a guest or keeper: ps shows its number", "uid", uid, "err", err)
		}
	}
}

// sweepUserNames removes the names of dens that have ended, until the agent ends.
func (d *denNames) sweepUserNames() {
	inDen := func(pid int) bool { return procfs.Default.Role(pid) != procfs.Native }
	for last := false; !last; {
		select {
		case <-d.ctx.Done():
			last = true
		case <-d.tick.After(sweepNamesEvery):
		}
		if err := d.userNames.Sweep(last, inDen); err != nil {
			d.log.Debug("cannot remove the user names of former guests", "err", err)
		}
	}
}
