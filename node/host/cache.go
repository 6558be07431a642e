package host

import (
	"os"

	"mosix/internal/procfs"
)

// CacheSize returns how many bytes of its guests' files a host keeps: 1/32 of its memory, and at most
// 256 MiB. memory is the configured size of the node, or 0 for that of the machine.
func CacheSize(memory uint64) int {
	if memory == 0 {
		text, _ := os.ReadFile("/proc/meminfo") // without it, the cache gets its smallest size
		m, _ := procfs.ParseMemory(text)
		memory = m.Total
	}
	return int(min(max(memory/32, 8<<20), 256<<20))
}
