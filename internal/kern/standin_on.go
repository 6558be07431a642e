//go:build standin

package kern

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"os"
	"strings"
	"sync"
	"time"

	"mosix/internal/mem"
)

// The workers of test/office nap where a program would compute, and count that work in a page of their memory.
// With the build tag standin, the agent takes it for CPU time. Any process can forge such a page, so this
// agent is only for benchmarks. test/office/testdata/worker.c defines the page and the nap.
const (
	standinPage  = 0x600000000000
	standinMagic = 0x6e69646e617473
	longestNap   = 300 * time.Millisecond // a worker counts no more work for one nap
	standinPause = 50 * time.Millisecond  // between two readings of one process
)

// standin is what the agent knows about a process that may be a worker.
type standin struct {
	mu           sync.Mutex
	clock        time.Duration // its real CPU time at the last reading
	read, asked  time.Time
	worker, naps bool

	tick        time.Time // these three are from the page
	share, done float64

	progress            time.Duration // its work on all nodes, at the time asked
	cpu, wait, realWait time.Duration
}

var standins struct {
	sync.Mutex
	byPID map[int]*standin
	swept time.Time
}

// EmulatedCPU returns the CPU time that process pid has emulated on this node, and whether it does so now.
func EmulatedCPU(pid int) (used time.Duration, computes bool) {
	clock, err := realUsedTime(pid)
	if err != nil {
		return 0, false
	}
	s := standinOf(pid)
	s.mu.Lock()
	defer s.mu.Unlock()
	now, napped := time.Now(), s.naps
	if clock != s.clock && now.Sub(s.read) >= standinPause { // a process that has not run has not changed
		s.clock, s.read = clock, now
		s.readLocked(pid)
	}
	if napped || s.naps {
		s.advanceLocked(now)
	}
	s.asked = now
	return s.cpu, s.naps
}

// EmulatedWait returns how long a worker has waited for an emulated core, up to the last EmulatedCPU. For
// other threads it returns measured, their wait for a real processor.
func EmulatedWait(tid int, measured time.Duration) time.Duration {
	s := standinOf(tid)
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.worker {
		s.realWait = measured
	}
	return s.realWait + s.wait
}

func standinOf(pid int) *standin {
	standins.Lock()
	defer standins.Unlock()
	if standins.byPID == nil {
		standins.byPID = map[int]*standin{}
	}
	if time.Since(standins.swept) > 10*time.Second { // long before a lab uses a PID again
		standins.swept = time.Now()
		maps.DeleteFunc(standins.byPID, func(pid int, _ *standin) bool {
			_, err := realUsedTime(pid)
			return err != nil
		})
	}
	if standins.byPID[pid] == nil {
		standins.byPID[pid] = &standin{asked: time.Now()}
	}
	return standins.byPID[pid]
}

// readLocked reads the page of a process that naps, or has done so at the last reading. A shadow and an
// unfinished guest also have the page, but wait in other calls.
func (s *standin) readLocked(pid int) {
	call := currentCall(pid)
	// These are the arguments FUTEX_WAIT_PRIVATE, 0 and a timeout. After a stop, the number is that of restart_syscall.
	naps := len(call) > 4 && call[2] == "0x80" && call[3] == "0x0" && call[4] != "0x0"
	if len(call) == 1 { // "running" says nothing, so read again
		naps, s.clock = s.naps, 0
	}
	if !naps && !s.naps {
		return
	}
	var page [48]byte
	word := func(i int) uint64 { return binary.LittleEndian.Uint64(page[8*i:]) }
	_, err := ReadVM(pid, page[:], mem.Range{Start: standinPage, End: standinPage + 48})
	if err != nil || word(0) != standinMagic {
		s.naps = false
		return
	}
	s.worker, s.naps = true, naps && word(2) != 0
	s.tick = time.Unix(0, int64(math.Float64frombits(word(3))*1e9))
	s.share, s.done = math.Abs(math.Float64frombits(word(4))), math.Float64frombits(word(5))
}

// currentCall returns the fields of /proc/PID/syscall, or none if the process has ended.
func currentCall(pid int) []string {
	f, err := OpenPlain(fmt.Sprintf("/proc/%d/syscall", pid), os.O_RDONLY)
	if err != nil {
		return nil
	}
	defer f.Close()
	var text [192]byte
	n, _ := f.Read(text[:]) // 0 after an error
	return strings.Fields(string(text[:n]))
}

// advanceLocked counts the work since the last question, including that of the present nap.
func (s *standin) advanceLocked(now time.Time) {
	elapsed, progress := now.Sub(s.asked), time.Duration(s.done*1e9)
	if s.naps {
		progress += time.Duration(s.share * float64(min(now.Sub(s.tick), longestNap)))
		s.wait += time.Duration((1 - s.share) * float64(elapsed))
	}
	gain := progress - s.progress
	switch {
	case s.progress == 0 || gain.Abs() > elapsed+time.Second: // it has arrived by a move or a takeover
		gain = min(max(gain, 0), elapsed)
	case gain < 0: // the last nap was overestimated
		return
	}
	s.cpu += gain
	s.progress = progress
}
