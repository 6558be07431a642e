package queue

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"mosix/internal/id"
)

// logHeader names the columns of a job log. GNU parallel uses the same columns.
const logHeader = "Seq\tHost\tStarttime\tJobRuntime\tSend\tReceive\tExitval\tSignal\tCommand\n"

var logStart = regexp.MustCompile("^\ufeff?Seq\tHost\t[^\r\n]*\r?\n")

const maxLogBytes = 1 << 30

// exitTimedOut is the Exitval of a job that --timeout has ended.
const exitTimedOut = -1

// Result is a job that has ended.
type Result struct {
	Seq          int // job number, counted from 1
	Command      string
	Exit, Signal int
	Host         id.Node // where it has ended
	Lost         bool    // mosix has killed a process of it, because Host was lost
	TimedOut     bool

	start  time.Time
	took   time.Duration
	bytes  int64 // size of the job's output
	logEnd int64 // where its line ends in the job log, without the line feed
}

func (r Result) failed() bool { return r.Exit != 0 || r.Signal != 0 }

// status returns the exit status as a shell reports it; 255 after a timeout.
func (r Result) status() int {
	if r.Exit == 0 && r.Signal != 0 {
		return 128 + r.Signal
	}
	return r.Exit & 0xff
}

// Outcome says how a job has failed, such as "failed with status 1". It names a host other than home.
func (r Result) Outcome(home id.Node) string {
	on := ""
	if r.Host != home && r.Host != "" {
		on = " on " + string(r.Host)
	}
	switch {
	case r.Lost:
		return "was lost with its host " + string(r.Host)
	case r.TimedOut:
		return "timed out" + on
	case r.Signal != 0:
		return fmt.Sprintf("failed with signal %d (%v)%s", r.Signal, syscall.Signal(r.Signal), on)
	}
	return fmt.Sprintf("failed with status %d%s", r.Exit, on)
}

var (
	lineBreaks = strings.NewReplacer("\n", `\n`, "\r", `\r`)
	control    = regexp.MustCompile(`\p{Cc}`)
)

// logged returns a text in the form that the job log uses: control characters become escapes. The
// result of logged stays as it is.
func logged(text string) string {
	return control.ReplaceAllStringFunc(strings.TrimSpace(lineBreaks.Replace(text)), func(c string) string {
		return strings.Trim(strconv.Quote(c), `"`)
	})
}

func (r Result) line() string {
	return fmt.Sprintf("%d\t%s\t%.3f\t%10.3f\t0\t%d\t%d\t%d\t%s\n", r.Seq, logged(string(r.Host)), float64(r.start.UnixMilli())/1000, r.took.Seconds(), r.bytes, r.Exit, r.Signal, logged(r.Command))
}

// readLog returns the complete lines of a job log. A power failure can leave half a line. An editor
// can leave a whole line without its line feed.
func readLog(f *os.File, jobs *Jobs) ([]byte, error) {
	if st, err := f.Stat(); err != nil || !st.Mode().IsRegular() || st.Size() > maxLogBytes {
		return nil, errors.New("want a regular file of at most 1 GiB")
	}
	b, err := io.ReadAll(f)
	if len(b) > 0 && !logStart.Match(b) {
		return nil, errors.New("the file exists, and is not a job log in UTF-8")
	}
	end := bytes.LastIndexByte(b, '\n') + 1
	if last, _ := parseLog(logHeader+string(b[end:]), jobs); len(last) == 1 {
		return b, err
	}
	return b[:end], err
}

// loadLog locks the job log f, and prepares it for appending. With resume it returns the latest
// result of each job. Otherwise it empties the log.
func loadLog(f *os.File, jobs *Jobs, resume bool) (results map[int]Result, err error) {
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); errors.Is(err, syscall.EWOULDBLOCK) {
		return nil, errors.New("another queue uses it, or a job of a killed one still runs")
	}
	b, err := readLog(f, jobs)
	if err != nil {
		return nil, err
	}
	if !resume {
		waiting, _ := os.ReadDir(OutputDir(f.Name())) // usually it does not exist
		if len(waiting) > 0 {
			return nil, fmt.Errorf("an interrupted queue has left output: add --resume, or remove %s", OutputDir(f.Name()))
		}
		b = nil
	}
	if results, err = parseLog(string(b), jobs); err != nil {
		return nil, err
	}
	if err = f.Truncate(int64(len(b))); err == nil && len(b) == 0 {
		_, err = f.WriteString(logHeader)
	} else if err == nil && b[len(b)-1] != '\n' {
		_, err = f.WriteString("\n")
	}
	return results, err
}

// List prints the commands that Run would execute.
func List(w io.Writer, jobs *Jobs, o Options) error {
	var earlier map[int]Result
	if f, err := os.Open(o.Log); err == nil {
		b, err := readLog(f, jobs)
		if f.Close(); err == nil && o.resumes() {
			earlier, err = parseLog(string(b), jobs)
		}
		if err != nil {
			return fmt.Errorf("job log %s: %w", o.Log, err)
		}
	}
	for i := range jobs.Len() {
		if r, ok := earlier[i+1]; !ok || o.repeats(r) {
			fmt.Fprintln(o.tagged(w, jobs, i+1), jobs.At(i).Text)
		}
	}
	return nil
}

// parseLog reads the lines after the header. It fails if a logged command differs from the job with
// the same number in jobs.
func parseLog(text string, jobs *Jobs) (map[int]Result, error) {
	results, n := map[int]Result{}, 0
	offset := 0
	for line := range strings.Lines(text) {
		end := offset + len(strings.TrimSuffix(line, "\n"))
		offset += len(line)
		if n++; n == 1 || strings.TrimSpace(line) == "" {
			continue
		}
		f := strings.SplitN(line, "\t", 9)
		if len(f) < 9 {
			return nil, fmt.Errorf("line %d has %d columns, want 9", n, len(f))
		}
		r := Result{Command: logged(strings.TrimSpace(f[8])), logEnd: int64(end)}
		if f[1] != ":" { // GNU parallel writes this for the local machine
			r.Host = id.Node(f[1])
		}
		for column, to := range map[int]*int{0: &r.Seq, 6: &r.Exit, 7: &r.Signal} {
			var err error
			if *to, err = strconv.Atoi(f[column]); err != nil {
				return nil, fmt.Errorf("line %d: %q is not a number", n, f[column])
			}
		}
		now := ""
		if r.Seq >= 1 && r.Seq <= jobs.Len() {
			now = logged(jobs.At(r.Seq - 1).Text)
		}
		if r.Command == `"`+strings.ReplaceAll(now, `"`, `""`)+`"` { // as a spreadsheet saves it
			r.Command = now
		}
		if now == "" || now != r.Command {
			return nil, fmt.Errorf("line %d: job %d was %q, and is now %q; resume with the same command and inputs", n, r.Seq, r.Command, now)
		}
		r.TimedOut = r.Exit == exitTimedOut
		results[r.Seq] = r
	}
	return results, nil
}

// loggedJobs returns the numbers of the jobs that have a whole line in a job log.
func loggedJobs(text []byte) map[int]bool {
	seqs := map[int]bool{}
	for line := range bytes.Lines(text) {
		first, _, _ := bytes.Cut(line, []byte("\t"))
		seq, err := strconv.Atoi(string(first))
		if err == nil && seq > 0 && line[len(line)-1] == '\n' {
			seqs[seq] = true
		}
	}
	return seqs
}

// NextInputs returns the inputs of the first n jobs that are not in the job log at the path log.
func (j *Jobs) NextInputs(log string, n int) (inputs []string, err error) {
	text, err := os.ReadFile(log)
	done := loggedJobs(text)
	for i := 0; i < j.Len() && n > 0; i++ {
		if !done[i+1] {
			inputs = append(inputs, j.inputs(i)...)
			n--
		}
	}
	return inputs, err
}
