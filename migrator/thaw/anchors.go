package thaw

import (
	"errors"

	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/tracer"
)

// watchAnchors makes a userfaultfd report each access to an anchored area. The stand-ins (memfds)
// of these areas stay empty. The keeper holds the descriptor, because the guest would read zeros if
// the descriptor were closed when this agent dies.
func (g *Guest) watchAnchors(l *tracer.Thread) error {
	anchors := image.Anchors(g.areas)
	if len(anchors) == 0 {
		return nil
	}
	for _, a := range anchors {
		// Truncating discards data that was copied from an identical file on the host. The stand-in
		// then covers the whole area, because only home knows where the file ends.
		size := max(g.objects[a.Object].size, a.Offset+a.Len())
		if err := errors.Join(g.File(a.Object, 0, 0, nil), g.File(a.Object, size, 0, nil)); err != nil {
			return err
		}
	}
	fd, err := l.MustCall("userfaultfd", abi.SysUserfaultfd, kern.MissingFlags)
	if err != nil {
		return err
	}
	f, err := kern.PidfdGetfd(g.P.Pidfd, int(fd), "userfaultfd")
	if err != nil {
		return err
	}
	defer f.Close()
	if err := kern.ReportMissing(f, image.Ranges(anchors)); err != nil {
		return err
	}
	kept, err := takeFD(g.Keeper.Leader(), InDen(g.Plan.leader()), int(fd))
	g.touches = uint32(kept + 1)
	return err
}
