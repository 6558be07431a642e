package demo

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
)

// demoFeedTime is the default time for which the programs get new work in the first run. The second
// run repeats the same work.
const demoFeedTime = 20 * time.Second

// demoEvent is one line that demo-node writes. An "output" event is followed by the raw output,
// whose length is in Bytes.
type demoEvent struct {
	Event   string    `json:"event"` // chosen, started, progress, done, output or end
	Jobs    []demoJob `json:"jobs,omitempty"`
	Name    string    `json:"name,omitempty"`
	PID     int       `json:"pid,omitempty"`
	Exit    int       `json:"exit,omitempty"` // exit status, like $? in a shell
	CPU     float64   `json:"cpu_seconds,omitempty"`
	Seconds float64   `json:"seconds,omitempty"`
	Rounds  int       `json:"rounds,omitempty"` // units of work
	Bytes   int64     `json:"bytes,omitempty"`
	Share   float64   `json:"share,omitempty"` // part of the work that is done, 0 to 1
}

func (a *app) demoNodeCommand() *cobra.Command {
	var plan string
	feed := demoFeedTime
	c := &cobra.Command{
		Use:    "demo-node",
		Short:  "Run the programs of the demonstration on one node (used by demo)",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			var jobs []demoJob
			if plan != "" {
				if err := json.Unmarshal([]byte(plan), &jobs); err != nil {
					return console.Usagef("--plan %s: %w", plan, err)
				}
			}
			home, err := os.UserHomeDir()
			if err != nil {
				return err
			}
			dir, err := os.MkdirTemp(home, "demo")
			if err != nil {
				return fmt.Errorf("make a directory for the demonstration: %w", err)
			}
			defer os.RemoveAll(dir)
			if err := writeCorpus(dir, demoCorpusBytes); err != nil {
				return fmt.Errorf("write the input of the programs: %w", err)
			}
			if plan == "" {
				return demoChoose(a.Out, dir)
			}
			return demoNode(a.Out, dir, jobs, feed)
		},
	}
	c.Flags().DurationVar(&feed, "feed", feed, "how long to give new work to programs without rounds in the plan")
	c.Flags().StringVar(&plan, "plan", "", "programs and their rounds; without it, list the installed programs")
	return c
}

// demoChoose writes an event with the programs that are installed.
func demoChoose(out io.Writer, dir string) error {
	jobs, err := chooseJobs(func(j demoJob) error {
		c, f, err := j.command(dir)
		if err != nil {
			return err
		}
		if err := c.Start(); err != nil {
			f.close()
			return err
		}
		_, err = f.feed(j.Rounds, nil)
		return errors.Join(err, c.Wait())
	})
	if err != nil {
		return err
	}
	return json.NewEncoder(out).Encode(demoEvent{Event: "chosen", Jobs: jobs})
}

// demoNode runs all programs at the same time in dir, and writes events to out.
func demoNode(out io.Writer, dir string, jobs []demoJob, feed time.Duration) error {
	w := bufio.NewWriter(out)
	enc := json.NewEncoder(w)
	var mu sync.Mutex
	say := func(e demoEvent) error {
		mu.Lock()
		defer mu.Unlock()
		return errors.Join(enc.Encode(e), w.Flush())
	}
	begin := time.Now()
	enough := func() bool { return time.Since(begin) > feed }
	var wg sync.WaitGroup
	errs := make([]error, len(jobs))
	feeders := make([]*demoFeeder, len(jobs))
	for i, j := range jobs {
		c, feeder, err := j.command(dir)
		if err != nil {
			return err
		}
		feeders[i] = feeder
		f, err := os.Create(filepath.Join(dir, j.Name+".out"))
		if err != nil {
			return err
		}
		c.Stdout = f
		var complaint bytes.Buffer
		c.Stderr = &complaint
		if err := c.Start(); err != nil {
			return fmt.Errorf("start %s: %w", j.Name, err)
		}
		if err := say(demoEvent{Event: "started", Name: j.Name, PID: c.Process.Pid}); err != nil {
			return err
		}
		wg.Go(func() {
			defer f.Close()
			rounds, feedErr := feeder.feed(j.Rounds, enough)
			err := c.Wait()
			var exit *exec.ExitError
			if err != nil && !errors.As(err, &exit) {
				errs[i] = fmt.Errorf("wait for %s: %w", j.Name, err)
				return
			}
			if complaint.Len() > 0 {
				fmt.Fprintf(os.Stderr, "%s: %s\n", j.Name, bytes.TrimSpace(complaint.Bytes()))
			}
			if feedErr != nil {
				fmt.Fprintf(os.Stderr, "%s: %v\n", j.Name, feedErr) // not fatal: the exit status and the output are compared anyway
			}
			errs[i] = say(demoEvent{
				Event: "done", Name: j.Name, Exit: shellStatus(c.ProcessState), CPU: cpuSeconds(c.ProcessState), Rounds: rounds, Seconds: time.Since(begin).Seconds(),
			})
		})
	}
	ended := make(chan struct{})
	go func() { wg.Wait(); close(ended) }()
	for tick := time.NewTicker(time.Second); ; {
		select {
		case <-tick.C:
			if err := say(demoEvent{Event: "progress", Share: demoShare(jobs, feeders, time.Since(begin).Seconds()/feed.Seconds())}); err != nil {
				return err
			}
			continue
		case <-ended:
			tick.Stop()
		}
		break
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	total := time.Since(begin).Seconds()
	for _, j := range jobs {
		if err := sayOutput(enc, w, filepath.Join(dir, j.Name+".out"), j.Name); err != nil {
			return err
		}
	}
	return say(demoEvent{Event: "end", Seconds: total})
}

// demoShare returns the fraction of the work that is done. The first run is limited by time, so for
// that run it returns ofTime, the fraction of the time that has passed.
func demoShare(jobs []demoJob, feeders []*demoFeeder, ofTime float64) float64 {
	var sum float64
	for i, j := range jobs {
		if j.Rounds == 0 {
			return min(1, ofTime)
		}
		sum += float64(feeders[i].fed.Load()) / float64(j.Rounds)
	}
	return sum / float64(len(jobs))
}

func sayOutput(enc *json.Encoder, w *bufio.Writer, path, name string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	fi, err := f.Stat()
	if err != nil {
		return err
	}
	if err := enc.Encode(demoEvent{Event: "output", Name: name, Bytes: fi.Size()}); err != nil {
		return err
	}
	if _, err := io.CopyN(w, f, fi.Size()); err != nil {
		return fmt.Errorf("read the output of %s: %w", name, err)
	}
	return nil
}

func cpuSeconds(s *os.ProcessState) float64 { return (s.UserTime() + s.SystemTime()).Seconds() }

// shellStatus returns the exit status like $? in a shell.
func shellStatus(s *os.ProcessState) int {
	if ws, ok := s.Sys().(syscall.WaitStatus); ok && ws.Signaled() {
		return 128 + int(ws.Signal())
	}
	return s.ExitCode()
}
