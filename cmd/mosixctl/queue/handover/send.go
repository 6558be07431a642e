package handover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"mosix/cmd/mosixctl/queue"
	"mosix/cmd/mosixctl/queue/record"
	"mosix/internal/image"
	"mosix/migrator/checkpoint"
	"mosix/node/control"
)

const (
	// answerTime is how long the sender waits for one read or write.
	answerTime = 2 * time.Minute
	// An offer names the inputs of checkedJobs jobs, and at most maxNeeds paths.
	checkedJobs = 1000
	maxNeeds    = 5000
)

// Sender sends the queue of this process.
type Sender struct {
	Dial        func(context.Context) (io.ReadWriteCloser, error) // connects to Receive
	Record      *record.Held
	State       record.State
	Plan        *record.Plan
	Jobs        *queue.Jobs
	Checkpoints string // the value of --dir
}

// Check returns an error if the receiver would refuse the queue.
func (s Sender) Check(ctx context.Context) error {
	conn, err := s.dial(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = s.offer(checkpoint.NewStream(conn))
	return err
}

// Send moves the paused queue, and returns its state on the other node. commit gets its name there, and must
// record the move. If commit has succeeded, the queue must not continue here, also after an error.
func (s Sender) Send(ctx context.Context, commit func(name string) error) (there record.State, err error) {
	if err := s.Record.SetPlan(s.Plan); err != nil {
		return there, err
	}
	lasting, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	unhook := context.AfterFunc(ctx, cancel)
	conn, err := s.dial(lasting)
	if err != nil {
		return there, err
	}
	defer conn.Close()
	receiver := checkpoint.NewStream(conn)
	sh, err := s.offer(receiver)
	if err != nil {
		return there, err
	}
	files := treesOf(s.Record.Record, s.State, s.Plan.Abs(s.Checkpoints), sh)
	if err := cmp.Or(receiver.Done(true), files.pack(conn)); err != nil {
		return there, conn.reason(err)
	}
	if !unhook() { // from here on, the end of ctx does not stop the move
		return there, ctx.Err()
	}
	if err := receiver.Done(true); err != nil {
		return there, conn.reason(err)
	}
	var name string
	if err := receiver.AwaitDone(&name); err != nil {
		return there, err
	}
	if err := commit(name); err != nil {
		return there, err
	}
	err = cmp.Or(receiver.Done(true), receiver.AwaitDone(&there))
	return there, err
}

func (s Sender) dial(ctx context.Context) (*connection, error) {
	conn, err := s.Dial(ctx)
	answer, ok := errors.AsType[*control.AnswerError](err)
	if ok && answer.Code == http.StatusForbidden {
		return nil, &checkpoint.Failure{Text: "it was refused", Refusals: image.Refusals{{What: "not-permitted", Why: answer.Message}}}
	}
	return &connection{ReadWriteCloser: conn}, err
}

// offer makes the first step.
func (s Sender) offer(receiver *checkpoint.Stream) (sh shared, err error) {
	o := offer{Queue: s.State.Queue, Log: place{Path: s.Plan.Log}, Checkpoints: place{Path: s.Plan.Abs(s.Checkpoints)}}
	o.Needs, err = s.needs()
	if err != nil {
		return sh, err
	}
	for p, dir := range map[*place]string{&o.Log: parentOf(string(o.Log.Path)), &o.Checkpoints: string(o.Checkpoints.Path)} {
		if p.Path == "" {
			continue
		}
		probe, err := os.CreateTemp(dir, ".mosix-probe-")
		if err != nil {
			return sh, err
		}
		probe.Close()
		defer os.Remove(probe.Name()) // an empty file that stays does no harm
		p.Probe = checkpoint.Text(probe.Name())
		o.Needs = append(o.Needs, parentOf(string(p.Path)))
	}
	if err := receiver.Done(o); err != nil {
		return sh, fmt.Errorf("send the offer: %w", err)
	}
	err = receiver.AwaitDone(&sh)
	return sh, err
}

// needs returns the working directory, and the existing programs and files that the next jobs name.
func (s Sender) needs() ([]string, error) {
	words, err := s.Jobs.NextInputs(string(s.State.Log), checkedJobs)
	if err != nil {
		return nil, err
	}
	lines := words // without a command, each input is one
	if len(s.Plan.Command) > 0 {
		lines = s.Plan.Command[:1]
		words = slices.Concat([]string(s.Plan.Command[1:]), words)
	}
	var named []string
	for _, line := range lines {
		for i, word := range strings.Fields(line) {
			word = strings.Trim(word, `'";<()`)
			if i == 0 {
				word, _ = exec.LookPath(word) // empty for a keyword of the shell
			}
			named = append(named, word)
		}
	}
	paths := []string{string(s.Plan.Dir)}
	for _, word := range append(named, words...) {
		path := string(s.Plan.Abs(strings.TrimPrefix(word, "./")))
		if len(paths) < maxNeeds && exists(path) && !slices.Contains(paths, path) {
			paths = append(paths, path)
		}
	}
	return paths, nil
}

// connection closes itself if the receiver is silent for answerTime.
type connection struct {
	io.ReadWriteCloser
	broken bool // a write has failed
}

func (c *connection) Read(b []byte) (int, error) {
	defer time.AfterFunc(answerTime, func() { c.Close() }).Stop()
	return c.ReadWriteCloser.Read(b)
}

func (c *connection) Write(b []byte) (int, error) {
	defer time.AfterFunc(answerTime, func() { c.Close() }).Stop()
	n, err := c.ReadWriteCloser.Write(b)
	c.broken = c.broken || err != nil
	return n, err
}

// reason returns the receiver's last error if a write has failed, and otherwise err.
func (c *connection) reason(err error) error {
	if !c.broken {
		return err
	}
	return cmp.Or(checkpoint.NewStream(c).AwaitDone(new(bool)), err)
}
