package cluster

import (
	"fmt"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Parallel is t.Parallel for a test with a lab. It returns when the processors have room for the test,
// or when no other such test of this package runs. So waiting tests overlap, and computing ones do not.
// A test whose subtests call Parallel must call t.Parallel instead.
func Parallel(t *testing.T) {
	t.Helper()
	Need(t)
	t.Parallel()
	if err := parallel.enter(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(parallel.leave)
}

// parallel allows three runnable threads for each processor. Overload makes moves fail.
var parallel = gate{runnable: runnable, most: 3 * runtime.NumCPU(), pause: 25 * time.Millisecond}

// samples is the number of readings in the mean load. They span half a second, in which the lab of the
// previous test starts and shows its load.
const samples = 20

// gate admits tests by the load of the machine.
type gate struct {
	runnable func() (int, error)
	most     int           // a test enters if the mean of runnable is below it
	pause    time.Duration // between two readings

	next    sync.Mutex // held by the test that enters next
	running atomic.Int64
}

func (g *gate) enter() error {
	g.next.Lock()
	defer g.next.Unlock()
	var last [samples]int
	for i, sum := 0, 0; g.running.Load() > 0 && (i < samples || sum >= samples*g.most); i++ {
		time.Sleep(g.pause)
		n, err := g.runnable()
		if err != nil {
			return err
		}
		sum += n - last[i%samples]
		last[i%samples] = n
	}
	g.running.Add(1)
	return nil
}

func (g *gate) leave() { g.running.Add(-1) }

// runnable returns how many threads of the machine run or wait for a processor, without the caller.
func runnable() (n int, err error) {
	b, err := os.ReadFile("/proc/loadavg")
	if err != nil {
		return 0, err
	}
	var mean float64
	if _, err := fmt.Sscanf(string(b), "%f %f %f %d/", &mean, &mean, &mean, &n); err != nil {
		return 0, fmt.Errorf("read /proc/loadavg: %w", err)
	}
	return n - 1, nil
}
