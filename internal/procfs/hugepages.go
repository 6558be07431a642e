package procfs

import (
	"os"
	"path/filepath"
)

// LacksHugePages reports whether this machine has no pool of huge pages, and may not make one on demand.
func (fs FS) LacksHugePages() bool {
	for _, name := range []string{"nr_hugepages", "nr_overcommit_hugepages"} {
		if b, _ := os.ReadFile(filepath.Join(fs.Root, "sys/vm", name)); string(b) != "0\n" {
			return false
		}
	}
	return true
}
