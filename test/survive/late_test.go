package survive

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"mosix/test/cluster"
	"mosix/test/wait"
)

// dearWriter writes to the descriptor out, with 60 MB for the next copy. It then uses too little CPU time to pay for that.
const dearWriter = `
memory = mmap.mmap(-1, 60 << 20, mmap.MAP_PRIVATE); print(); gate("go")
for at in range(0, len(memory), 4096): memory[at] = 1
os.write(out, b"line")
while True: time.sleep(0.02)`

// awaitLate waits until ps shows that output is later than a reader would allow.
func (s trial) awaitLate() {
	s.t.Helper()
	must(s.t, wait.Err("late output", func() bool {
		time.Sleep(500 * time.Millisecond)
		text, err := s.Shell("n1", cluster.Root, "mosixctl ps --state away -o late=")
		must(s.t, err)
		seconds, _ := strconv.ParseFloat(strings.Trim(text, " s\n"), 64) // 0 if none is held
		return seconds >= 6
	}))
	text, err := s.Shell("n1", cluster.Root, fmt.Sprint("mosixctl explain ", s.cmd.PID()))
	if !strings.Contains(text, "No process waits for it") {
		s.t.Errorf("explain says %q, %v", text, err)
	}
}

func (s trial) awaitLog() {
	s.t.Helper()
	must(s.t, wait.Err("the line in the log", func() bool { return s.size("log") > 0 }))
}

func TestLateOutput(t *testing.T) {
	const opensLog = "\nout = os.open('log', os.O_WRONLY | os.O_CREAT)\n"
	t.Run("an open asks for a copy", func(t *testing.T) {
		s := startTrial(t, opensLog+"if os.fork() == 0: signal.pause()"+dearWriter)
		s.awaitLate()
		f, err := os.Open(s.file("log"))
		must(t, err)
		f.Close()
		s.awaitLog()
	})
	t.Run("an earlier reader", func(t *testing.T) {
		startTrial(t, opensLog+"f = open('log')\nif os.fork() == 0: signal.pause()"+dearWriter).awaitLog()
	})
	t.Run("a collected pipe", func(t *testing.T) {
		startTrial(t, "\nr, out = os.pipe(); os.fchmod(r, 0o1600)\nif os.fork() == 0: signal.pause()\nos.close(r)"+dearWriter).awaitLate()
	})
}
