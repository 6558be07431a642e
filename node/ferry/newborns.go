package ferry

import (
	"fmt"
	"strings"

	"mosix/internal/image"
	"mosix/internal/sharers"
	"mosix/migrator/eligible"
	"mosix/migrator/freeze"
)

// checkNewborns returns ErrNewborn if a process that was not checked may share memory with the family. All
// members are stopped.
func (m *outward) checkNewborns() error {
	shared, members := map[image.Object]bool{}, map[int]bool{}
	for _, t := range m.all {
		as, _, err := freeze.Areas(t.P)
		if err != nil {
			return err
		}
		members[t.P.PID] = true
		for _, a := range as {
			if a.File && a.Shared && (a.Writable() || m.checked[a.Object] || strings.HasPrefix(a.Name, "/dev/zero")) { // mprotect can follow
				shared[a.Object] = true
			}
		}
	}
	if len(shared) == 0 || len(m.findings.Anchored) > 0 {
		return nil
	}
	if pid, err := eligible.Receiver(m.findings.Facts); err != nil {
		return err
	} else if pid != 0 {
		return fmt.Errorf("process %d has got a descriptor during the move: %w", pid, ErrNewborn)
	}
	pid, answer := sharers.Newborn(m.findings.Since, members, shared)
	switch answer {
	case sharers.Shared:
		return fmt.Errorf("process %d was created during the move: %w", pid, ErrNewborn)
	case sharers.Unknown:
		return fmt.Errorf("new processes end too fast to be checked, or cannot be read: %w", ErrNewborn)
	}
	return nil
}
