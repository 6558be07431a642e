package host

import (
	"os"

	"mosix/internal/procfs"
)

// CacheSize returns the size in bytes of a host's cache for its guests' files: 1/32 of its memory,
// between 8 and 256 MiB. memory is the configured memory of the node; 0 means the machine's memory.
func CacheSize(memory uint64) int {
	if memory == 0 {
		text, _ := os.ReadFile("/proc/meminfo") // after an error the cache gets its smallest size
		m, _ := procfs.ParseMemory(text)
		memory = m.Total
	}
	return int(min(max(memory/32, 8<<20), 256<<20))
}
