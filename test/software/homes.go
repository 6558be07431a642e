package software

import (
	"fmt"
	"maps"
	"slices"
)

// Reasons lists the system calls for which the programs of this package, and clients of an X
// server, may come home, with the reason. Any other call that brings them home is a fault, because
// common programs must be able to stay away. docs/limits.md names each of them.
var Reasons = map[string]string{
	"clone":   "it creates a process, or has no room for another thread",
	"clone3":  "as clone",
	"fork":    "as clone",
	"vfork":   "as clone",
	"execve":  "it executes another program",
	"ioctl":   "it makes a request that mosix does not forward",
	"munmap":  "it unmaps a part of an area of shared memory that has stayed at home, or several areas at once, or one of several mappings of a data file",
	"mmap":    "it maps shared memory for writing, a file that the descriptor or another process can write, a data file that it has mapped already, or more than 64 MiB of files in all",
	"fcntl":   "its descriptor belongs to memory that the guest shares",
	"openat":  "it opens a file of /proc that shows the guest's own memory, such as /proc/self/maps",
	"futex":   "it waits until a time of CLOCK_REALTIME, and the clocks of home and host differ by more than 1 ms",
	"kill":    "it has several threads, and sends its own process a signal that could arrive late on the host",
	"mlock":   "it locks memory, as libgcrypt does while it is loaded",
	"madvise": "its advice would take time of the host's kernel",
	"shmget":  "it uses System V shared memory, which Open MPI tries out at its start",
	"shmat":   "as shmget",
	"shmctl":  "as shmget",
	"shmdt":   "as shmget",

	"pkey_alloc": "it asks for a protection key, as Node.js does at its start",
}

// Unlisted returns the calls in homes that are not in Reasons.
func Unlisted(homes map[string]int) (out []string) {
	for _, call := range slices.Sorted(maps.Keys(homes)) {
		if Reasons[call] == "" {
			out = append(out, fmt.Sprintf("%d times for %s, which is not listed", homes[call], call))
		}
	}
	return out
}
