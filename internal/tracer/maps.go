package tracer

import (
	"fmt"

	"mosix/internal/procfs"
)

// Maps returns the lines of /proc/PID/maps.
func (p *Process) Maps() ([]procfs.Area, error) {
	maps, err := procfs.Default.Maps(p.PID)
	if err != nil {
		return nil, fmt.Errorf("%w (%v)", ErrGone, err)
	}
	return maps, nil
}
