package sharers

import (
	"slices"
	"strings"

	"mosix/internal/procfs"
)

// WorkingIn returns the processes whose working directory is dir or lies below it. dir has no symbolic link.
// An ordinary user cannot see the processes of other users.
func WorkingIn(dir string) ([]int, error) {
	pids, err := procfs.Default.PIDs()
	prefix := strings.TrimSuffix(dir, "/") + "/"
	return slices.DeleteFunc(pids, func(pid int) bool {
		cwd, err := procfs.Default.Link(pid, "cwd")
		return err != nil || !strings.HasPrefix(cwd+"/", prefix)
	}), err
}
