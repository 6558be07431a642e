package thaw

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"mosix/internal/id"
)

// enterCgroups puts the keeper, and thus all its future children, into a new cgroup below each
// configured directory.
func (g *Guest) enterCgroups() error {
	for _, dir := range g.Plan.Cgroup {
		d := CgroupOf(dir, g.Plan.Process, g.proc.Pid)
		if err := os.MkdirAll(d, 0o755); err != nil {
			return fmt.Errorf("make the guest's cgroup: %w", err)
		}
		g.Cgroups = append(g.Cgroups, d)
		if err := os.WriteFile(filepath.Join(d, "cgroup.procs"), []byte(strconv.Itoa(g.proc.Pid)), 0); err != nil {
			return fmt.Errorf("put the guest into its cgroup: %w", err)
		}
	}
	return nil
}

// CgroupOf names the cgroup of a guest below dir.
func CgroupOf(dir string, p id.Process, keeper int) string {
	return filepath.Join(dir, fmt.Sprintf("%d-%s-%d", p.PID, p.Home, keeper))
}

// RemoveCgroups removes the cgroups of a guest that has ended. The kernel may need a moment to
// empty a cgroup. If it takes over 100 ms, a goroutine keeps trying for a minute.
func RemoveCgroups(dirs []string) {
	var later []string
	for _, d := range dirs {
		if !removed(d, 50, 2*time.Millisecond) {
			later = append(later, d)
		}
	}
	if len(later) > 0 {
		go func() {
			for _, d := range later {
				removed(d, 600, 100*time.Millisecond)
			}
		}()
	}
}

func removed(dir string, tries int, pause time.Duration) bool {
	for range tries {
		if err := os.Remove(dir); err == nil || os.IsNotExist(err) {
			return true
		}
		time.Sleep(pause)
	}
	return false
}
