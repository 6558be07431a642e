package host

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"mosix/internal/kern"
)

const cgroupLooks = 5 * time.Second

// SweepCgroups removes the cgroups that earlier agents have made for dens, each when it is empty. No
// den remembers the cgroup of a keeper that has ended while no agent ran. Call it before the first
// guest arrives: a new cgroup is empty for a moment.
func (h *Host) SweepCgroups() {
	var left []string
	for _, dir := range h.Cgroup {
		found, _ := filepath.Glob(filepath.Join(dir, "[0-9]*-*-[0-9]*")) // see thaw.CgroupOf
		left = append(left, found...)
	}
	h.Spawn(func() {
		for again := true; again; again = len(left) > 0 && h.Tick.Sleep(h.Context, cgroupLooks) {
			left = slices.DeleteFunc(left, func(dir string) bool { return !errors.Is(os.Remove(dir), kern.EBUSY) })
		}
	})
}
