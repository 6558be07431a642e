package kern

import (
	"errors"
	"fmt"
	"os"
	"syscall"
)

// OOMFirst is the highest oom_score_adj. It counts like all memory of the machine.
const OOMFirst = 1000

// SetOOMScore sets the oom_score_adj of process pid. It does nothing if the process has ended.
func SetOOMScore(pid, score int) error {
	err := os.WriteFile(fmt.Sprintf("/proc/%d/oom_score_adj", pid), fmt.Append(nil, score), 0)
	if errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ESRCH) {
		return nil
	}
	return err
}
