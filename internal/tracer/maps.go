package tracer

import (
	"fmt"

	"mosix/internal/procfs"
)

// Maps returns the lines of /proc/PID/maps.
func (p *Process) Maps() ([]procfs.Area, error) {
	if p.maps != nil {
		return p.maps, nil
	}
	maps, err := procfs.Default.Maps(p.PID)
	if err != nil {
		return nil, fmt.Errorf("%w (%v)", ErrGone, err)
	}
	return maps, nil
}

// FixMaps is like Maps, for a process whose areas will not change while p is open. Later calls of Maps give the
// same result, which saves a tenth of a small copy.
func (p *Process) FixMaps() (maps []procfs.Area, err error) {
	p.maps, err = p.Maps()
	return p.maps, err
}
