package workloads

import (
	"bytes"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"mosix/test/wait"
)

// patience is the time limit of a run, in addition to that of its steps. On a busy machine with two
// processors, a run with many moves is slow.
const patience = 3 * time.Minute

// Result is the result of a run.
type Result struct {
	Out        []byte // standard output, and that of w.After
	Status     int
	PID        int
	Complaints string // standard error
}

// Do runs w in p. If steps is nil, it runs natively for one round. Otherwise it runs until steps
// has returned, and must not end earlier. steps gets the PID of the process. The name run must be
// unique in p.
func Do(p Place, w Workload, run string, steps func(pid int) error) (r Result, err error) {
	stop, seconds := "-", 0.0
	if steps != nil {
		stop = "stop." + run
		defer func() { _, _ = p.Output("rm", "-f", stop) }() // the files of a lab disappear with the lab
	}
	var out, complaints sharedBuffer
	proc, err := p.Start(w.Command(run, seconds, stop), w.Talk, &out, &complaints)
	if err != nil {
		return r, err
	}
	ended := make(chan struct{})
	var werr error
	go func() {
		defer close(ended)
		r.Status, werr = proc.Wait()
	}()
	finish := func(cause error) (Result, error) {
		if cause != nil {
			_ = proc.Signal(syscall.SIGKILL) // it may have ended
			select {
			case <-ended:
			case <-time.After(5 * time.Second):
				return Result{PID: r.PID, Complaints: complaints.String()}, fmt.Errorf("%w; the process did not end after SIGKILL either; stderr:\n%s%s", cause, complaints.String(), standstill(p, r.PID))
			}
		}
		r.Out, r.Complaints = out.bytes(), complaints.String()
		return r, cause
	}

	var talk *talk
	if w.Talk {
		talk = startTalk(proc.Terminal(), &complaints)
	}
	if r.PID, err = awaitPID(&complaints, ended); err != nil {
		return finish(err)
	}
	if steps != nil {
		done := make(chan error, 1)
		go func() { done <- steps(r.PID) }()
		select {
		case err := <-done:
			if err != nil {
				return finish(err)
			}
		case <-ended:
			serr := <-done
			if werr == nil {
				werr = fmt.Errorf("the program ended with status %d before the moves were done (%v); stderr:\n%s", r.Status, serr, complaints.String())
			}
			return finish(werr)
		}
		if _, err := p.Output("touch", stop); err != nil {
			return finish(fmt.Errorf("tell the program to end: %w", err))
		}
	}
	if talk != nil {
		text, err := talk.end()
		if err != nil {
			return finish(err)
		}
		out.Write(text)
	}
	select {
	case <-ended:
	case <-time.After(patience):
		return finish(fmt.Errorf("the program did not end within %v after it was told to; stderr:\n%s%s", patience, complaints.String(), standstill(p, r.PID)))
	}
	if werr != nil {
		return finish(werr)
	}
	if after := w.EndCommand(run); after != nil {
		b, err := p.Output(after...)
		if err != nil {
			return finish(fmt.Errorf("run the command for its files: %w", err))
		}
		out.Write(bytes.ReplaceAll(b, []byte(run), []byte("RUN")))
	}
	return finish(nil)
}

// standstill describes a process that does not end. It shows the node, and the state and system
// call of all threads at home, also those of its descendants, twice within a second.
func standstill(p Place, pid int) string {
	look := fmt.Sprintf(`mosixctl ps 2>&1
kids() { for k in $(pgrep -P $1); do echo $k; kids $k; done; }
for i in 1 2; do
	for p in %d $(kids %d); do
		for t in /proc/$p/task/*; do
			cat $t/stat $t/syscall
			grep -E '^(State|Sig|Shd|Tracer)' $t/status
		done
	done
	sleep 1
done`, pid, pid)
	b, err := p.Output("sh", "-c", look)
	if err != nil {
		return err.Error()
	}
	return string(b)
}

// Check checks what must be true of every run: the status of the table, a constant PID, and no
// complaint.
func (w Workload) Check(r Result) error {
	if r.Status != w.Status {
		return fmt.Errorf("exit status %d, want %d; stderr:\n%s", r.Status, w.Status, r.Complaints)
	}
	if strings.Contains(r.Complaints, "bad:") || bytes.Contains(r.Out, []byte("bad:")) || bytes.Contains(r.Out, []byte("BAD")) {
		return fmt.Errorf("the program reports an error:\n%s%s", r.Complaints, r.Out)
	}
	m := endLine.FindStringSubmatch(r.Complaints)
	if m == nil {
		return fmt.Errorf("the program did not reach its end; stderr:\n%s", r.Complaints)
	}
	if end, _ := strconv.Atoi(m[1]); end != r.PID {
		return fmt.Errorf("the PID was %d at the start and %d at the end", r.PID, end)
	}
	return nil
}

var (
	pidLine = regexp.MustCompile(`(?m)^pid (\d+)\r?$`)
	endLine = regexp.MustCompile(`(?m)^end (\d+)`)
)

func awaitPID(complaints *sharedBuffer, ended <-chan struct{}) (int, error) {
	wait.Until(patience, func() bool {
		select {
		case <-ended:
			return true
		default:
			return pidLine.MatchString(complaints.String())
		}
	})
	m := pidLine.FindStringSubmatch(complaints.String())
	if m == nil {
		return 0, fmt.Errorf("the program did not print its PID; stderr:\n%s", complaints.String())
	}
	return strconv.Atoi(m[1])
}

// sharedBuffer is a buffer for concurrent use.
type sharedBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (b *sharedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *sharedBuffer) bytes() []byte {
	b.mu.Lock()
	defer b.mu.Unlock()
	return bytes.Clone(b.buf.Bytes())
}

func (b *sharedBuffer) String() string { return string(b.bytes()) }
