package procfs

import (
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"mosix/internal/mem"
)

// UserPipeBytes returns the total capacity of one user's pipes above which the kernel shrinks or refuses new ones.
func (fs FS) UserPipeBytes() int {
	const usual = 64 << 20
	pages := math.MaxInt32
	for _, name := range []string{"pipe-user-pages-soft", "pipe-user-pages-hard"} {
		b, _ := os.ReadFile(filepath.Join(fs.Root, "sys/fs", name)) // Atoi fails then
		limit, err := strconv.Atoi(strings.TrimSpace(string(b)))
		if err != nil {
			return usual
		}
		if limit > 0 {
			pages = min(pages, limit)
		}
	}
	return pages * mem.PageSize
}
