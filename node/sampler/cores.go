package sampler

import (
	"fmt"
	"io/fs"
	"math"
	"os"
	"strconv"
	"strings"
	"sync"

	"mosix/balancer/load"
)

const (
	// atomPace is the assumed speed of Intel's efficient cores, relative to its fast ones at the same clock.
	atomPace = 0.75
	// slowBelow is the relative speed below which a core counts as slow. The clocks of equal cores differ a little.
	slowBelow = 0.85
)

// coresOf reads from /sys/devices how the processors differ, and how many are online.
func coresOf(devices fs.FS) (c load.Cores, online int) {
	text := func(format string, args ...any) string {
		b, _ := fs.ReadFile(devices, fmt.Sprintf(format, args...)) // most machines lack some of these files
		return strings.TrimSpace(string(b))
	}
	all, atoms, best := cpuList(text("system/cpu/online")), cpuList(text("cpu_atom/cpus")), 0.0
	speeds := map[string]float64{} // by the list of the core's threads
	for cpu := range all {
		core := text("system/cpu/cpu%d/topology/thread_siblings_list", cpu)
		if core == "" {
			return c, len(all)
		}
		clock, _ := strconv.Atoi(text("system/cpu/cpu%d/cpufreq/cpuinfo_max_freq", cpu)) // 0 in a virtual machine
		if speeds[core] = float64(max(clock, 1)); atoms[cpu] {
			speeds[core] *= atomPace
		}
		best = max(best, speeds[core])
	}
	for _, speed := range speeds {
		if speed < slowBelow*best {
			c.Slow, c.Pace = c.Slow+1, c.Pace+speed/best
		}
	}
	c.Siblings, c.Pace = float64(len(all)-len(speeds)), math.Round(100*c.Pace/max(c.Slow, 1))/100
	return c, len(all)
}

// cpuList parses a list such as "0-3,8".
func cpuList(text string) map[int]bool {
	const most = 8192 // NR_CPUS
	cpus := map[int]bool{}
	for part := range strings.SplitSeq(text, ",") {
		var first, last uint16
		n, _ := fmt.Sscanf(part, "%d-%d", &first, &last) // a single number ends early
		for i := first; n > 0 && i <= max(first, last) && i < most; i++ {
			cpus[int(i)] = true
		}
	}
	return cpus
}

var machineCores = sync.OnceValues(func() (load.Cores, int) { return coresOf(os.DirFS("/sys/devices")) })
