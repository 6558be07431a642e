package ferry

import (
	"bytes"
	"errors"
	"fmt"
	"syscall"

	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/region"
	"mosix/internal/tracer"
)

// errTampered means that a guest has changed memory that injected system calls need.
var errTampered = errors.New("the guest has changed the region")

// trust checks the region of a guest, and then suspends the seccomp filter so that system calls can
// be injected. The code must be unchanged, and the whole region must still map this agent's memfd.
// Otherwise the guest could substitute its own table of calls, which would run without the filter.
// All threads are stopped, so nothing can change after the check.
func (t *backMember) trust() error {
	if err := checkRegion(t.p, t.known); err != nil {
		// A guest that is being killed loses its areas, and leaves its ptrace stop.
		if _, gone := kern.GetRegs(t.p.Held()[0].TID); errors.Is(err, errTampered) && gone == nil {
			t.g.Spoiled(err)
		}
		return fmt.Errorf("cannot read the state of the guest of %v: %w", t.id, err)
	}
	if t.copying { // if this agent dies among the injected calls, home continues from the last copy
		t.p.Options = kern.OptExitKill
	}
	for _, x := range t.p.Held() {
		if err := kern.SetOptions(x.TID, t.p.Options|kern.OptSuspendFilter); err != nil {
			return err
		}
	}
	return nil
}

// checkRegion returns an error if the region differs from the one that was mapped into the process.
// It updates k.
func checkRegion(p *tracer.Process, k *known) error {
	if err := k.update(p); err != nil {
		return err
	}
	if err := wholeRegion(k.Maps.Areas, p.Region); err != nil {
		return err
	}
	want := p.Code.Bytes[:p.Code.At.FaultEnd] // regions before layout 8 end there, and no injected call runs the rest
	have := make([]byte, len(want))
	r := mem.Range{Start: p.Region.Base, End: p.Region.Base + mem.Addr(len(have))}
	if n, err := kern.ReadVM(p.PID, have, r); err != nil || n != len(have) || !bytes.Equal(have, want) {
		return fmt.Errorf("%w: the code in it differs", errTampered)
	}
	return nil
}

// wholeRegion checks that the whole region is a shared mapping of this agent's memfd, at the
// expected address.
func wholeRegion(maps []procfs.Area, g *region.Region) error {
	fi, err := g.File.Stat()
	if err != nil {
		return err
	}
	st, ok := fi.Sys().(*syscall.Stat_t)
	if !ok {
		return fmt.Errorf("%w: %s has no inode", errTampered, g.File.Name())
	}
	at, end := g.Range().Start, g.Range().End
	for _, a := range maps {
		if a.End <= at || a.Start >= end {
			continue
		}
		ours := a.Start == at && a.Shared && a.Inode == st.Ino && a.Dev == device(st.Dev) && a.Offset == uint64(at-g.Base)
		if !ours {
			return fmt.Errorf("%w: other memory is mapped at %v", errTampered, a.Range)
		}
		at = a.End
	}
	if at != end {
		return fmt.Errorf("%w: its mapping ends at %v instead of %v", errTampered, at, end)
	}
	return nil
}

// device converts the st_dev of stat into the form of /proc/PID/maps.
func device(d uint64) procfs.Dev {
	return procfs.Dev{Major: uint32(d>>8&0xfff | d>>32&^0xfff), Minor: uint32(d&0xff | d>>12&0xffffff00)}
}
