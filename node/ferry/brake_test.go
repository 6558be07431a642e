package ferry

import (
	"os/exec"
	"testing"
	"time"

	"mosix/test/wait"
)

// A moment ends when the process has computed, or when it does not want to.
func TestMomentIsCPUTime(t *testing.T) {
	const moment = 30 * time.Millisecond
	for script, computes := range map[string]bool{"while :; do :; done": true, "exec sleep 1000": false} {
		child := exec.Command("sh", "-c", script)
		if err := child.Start(); err != nil {
			t.Fatal(err)
		}
		r := runners{pid: child.Process.Pid, last: []int{child.Process.Pid}}
		wait.Until(time.Minute, func() bool { return !computes || r.computed() > moment }) // its start may wait for the disk
		goal, late := r.computed()+moment, time.Now().Add(time.Minute)
		r.await(goal, late)
		if got := r.computed(); (got >= goal) != computes || time.Now().After(late) {
			t.Errorf("%q has computed for %v of %v", script, got, goal)
		}
		_ = child.Process.Kill() // it cannot have ended
		_ = child.Wait()         // it reports the kill
	}
}
