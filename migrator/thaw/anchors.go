package thaw

import (
	"errors"

	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/tracer"
)

// watchAnchors makes a userfaultfd report each touch of an anchored area. The stand-ins of these areas stay
// empty. The keeper holds the descriptor: if it ended with this agent, the guest would read zeros.
func (g *Guest) watchAnchors(l *tracer.Thread) error {
	anchors := image.Anchors(g.areas)
	if len(anchors) == 0 {
		return nil
	}
	for _, a := range anchors {
		// This discards data that was copied from an equal file. Only home knows where the file ends.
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
	kept, err := takeFD(g.Keeper.Leader(), g.Plan.Process.PID, int(fd))
	g.touches = uint32(kept + 1)
	return err
}
