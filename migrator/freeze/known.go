package freeze

import (
	"fmt"

	"mosix/internal/procfs"
	"mosix/internal/tracer"
)

// Known is what the captures of one process remember. The zero value knows nothing.
type Known struct {
	Maps   procfs.KnownMaps
	layout procfs.Layout
	who    identity
}

// Look reads the areas of the stopped process, and reports whether they have changed.
func (k *Known) Look(p *tracer.Process) (changed bool, err error) {
	changed, err = k.Maps.Update(p.FS, p.PID)
	if changed {
		k.layout = procfs.LayoutOf(k.Maps.Areas, p.Region.Range())
	}
	if err != nil || len(k.layout.Areas) == 0 {
		return changed, fmt.Errorf("%w (its memory is gone: %v)", tracer.ErrGone, err)
	}
	return changed, nil
}
