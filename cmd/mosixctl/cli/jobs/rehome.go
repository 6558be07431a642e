package jobs

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/cmd/mosixctl/queue/handover"
	"mosix/cmd/mosixctl/queue/record"
	"mosix/internal/id"
	"mosix/migrator/checkpoint"
	"mosix/migrator/checkpoint/restart"
	"mosix/node/api"
)

// A job moves for good in four steps. The agent sends it, and keeps it frozen. The receiver stores it, builds
// its processes, and answers with the directory. The agent kills the original. Only then does the receiver
// get the Done that lets its processes run. So whatever fails, at most one instance runs.

func (a App) rehomeCommand() *cobra.Command {
	var now bool
	c := a.JSONFlag(&cobra.Command{
		Use:   "rehome PROCESS|QUEUE NODE",
		Short: "Move a job to another node for good, so that this one can be switched off",
		Long: `Save a job, end it here, and continue it on NODE in the background, as mosixctl restart --detach
would. NODE must have an account with your name, and the job's directories and input files under the
same paths. NODE and that account must trust this node; a refusal says what to do. Open files that the
job writes go with it, up to 1 GiB each. So do its temporary files, up to 1 GiB together.

If NODE cannot continue the job, it runs on here, and the command lists the reasons. The job's parent
sees it killed. A directory in ~/` + rehomedDir + ` on NODE gets what the job writes to its terminal,
and its exit status. The checkpoint stays there until the job has succeeded.

` + processHelp + "\n\n" + queueHelp + `

Exit status: 0 moved, 1 failed, 3 refused.`,
		Example: "  mosixctl rehome 4711 n2\n  mosixctl rehome q1 n2",
		Args:    cobra.ExactArgs(2),
		RunE: func(c *cobra.Command, args []string) error {
			ctx, cancel := console.Interruptible(c.Context())
			defer cancel()
			pid, err := a.one(ctx, args[0])
			q, missing := record.Find(args[0])
			if missing == nil {
				state, _ := q.State()           // rehomeQueue reports a damaged record
				if state.Runs() || err != nil { // an ended queue does not hide a program of its name
					return a.rehomeQueue(ctx, q, handover.Order{To: args[1], Now: now})
				}
			}
			if err != nil {
				return err
			}
			if q, ok := record.OfProcess(int(pid)); ok {
				return a.rehomeQueue(ctx, q, handover.Order{To: args[1], Now: now})
			}
			r, err := a.rehome(ctx, pid, args[1])
			a.warn(r.Warnings...)
			return console.Show(a.App, r, withStatus(err), func(r Restarted) error {
				r.tell("On "+args[1]+", the job", func(format string, args ...any) { say(a.Out, format, args...) })
				return nil
			})
		},
	})
	c.Flags().BoolVar(&now, "now", false, "do not wait for the running jobs of a queue; they begin again on NODE")
	return c
}

func (a App) rehome(ctx context.Context, pid id.HomePID, node string) (r Restarted, err error) {
	// Ctrl-C closes the connections only while the original lives.
	lasting, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	unhook := context.AfterFunc(ctx, cancel)
	far, err := a.Client().Rehome(lasting, api.RehomeRequest{To: node})
	if err != nil {
		return r, refusedIfForbidden(err)
	}
	finder := checkpoint.NewFinder(int(pid), knownScratch(pid, checkpoint.Record{}))
	near, err := a.Client().Checkpoint(lasting, api.CheckpointRequest{PID: pid, Stop: true, Saved: api.Saved{Node: node}})
	if err != nil {
		return r, err
	}
	agent, receiver := checkpoint.NewStream(near), checkpoint.NewStream(far)
	dir, err := offer(agent, receiver, finder, cancel)
	if f, told := errors.AsType[*checkpoint.Failure](err); told && len(f.Refusals) > 0 {
		f.Text = fmt.Sprintf("process %d cannot move to %s, and runs on here", pid, node)
		return r, f
	} else if err != nil || !unhook() {
		return r, fmt.Errorf("process %d has not moved to %s, and runs on here: %w", pid, node, cmp.Or(context.Cause(ctx), err))
	}
	defer time.AfterFunc(answerTime, cancel).Stop()
	if err := end(agent); err != nil {
		return r, fmt.Errorf("process %d has not moved (%w); if it has ended here, continue it on %s with: mosixctl restart %s", pid, err, node, dir)
	}
	if err = receiver.Done(true); err == nil {
		err = receiver.AwaitDone(&r)
	}
	if err != nil {
		return r, fmt.Errorf("process %d has ended here, and %s has not confirmed its start (%w); if it does not run there, continue it there with: mosixctl restart %s", pid, node, err, dir)
	}
	return r, nil
}

// answerTime is how long either side waits for a step of the other, while the job stands still.
const answerTime = 2 * time.Minute

// offer passes the job from the agent to the receiver, and returns the receiver's directory. It calls giveUp if
// the receiver is silent.
func offer(agent, receiver *checkpoint.Stream, finder *checkpoint.Finder, giveUp func()) (dir string, err error) {
	var unsent error
	send := func(do func() error) error {
		defer time.AfterFunc(answerTime, giveUp).Stop()
		unsent = do()
		return unsent
	}
	take := func(f checkpoint.Frame) error { return send(func() error { return receiver.Take(f) }) }
	job, err := agent.Receive(finder.Before(take))
	if err == nil {
		err = job.AddCopies(true, take)
	}
	if err == nil {
		err = finder.AddTo(job, take)
	}
	if err == nil {
		err = job.Seal()
	}
	if err == nil {
		job.Watched, err = watchedDirectories()
	}
	if err == nil {
		err = send(func() error { return receiver.Job(job) })
	}
	if err != nil && unsent == nil {
		return "", err
	}
	return dir, send(func() error { return receiver.AwaitDone(&dir) }) // after a failed write, this finds the reason
}

// rehomedDir is where jobs arrive, below the home directory.
const rehomedDir = ".local/state/mosix"

func (a App) receiverCommand() *cobra.Command {
	return &cobra.Command{
		Use: "rehome-receiver", Hidden: true, Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			in := bufio.NewReader(os.Stdin)
			conn := struct {
				io.Reader
				io.Writer
			}{in, os.Stdin}
			if checkpoint.BeginsWithDone(in) {
				return handover.Receive(conn, a.Home(c.Context()), a.Socket)
			}
			sender := checkpoint.NewStream(conn)
			r, err := a.receive(c.Context(), sender)
			if err != nil {
				return errors.Join(err, sender.Fail(err))
			}
			return sender.Done(r)
		},
	}
}

// receive stores and restarts a job. If the original may have ended, the checkpoint stays until the job has succeeded.
func (a App) receive(ctx context.Context, sender *checkpoint.Stream) (r Restarted, err error) {
	parent := filepath.Join(os.Getenv("HOME"), rehomedDir)
	if err := os.MkdirAll(parent, 0o700); err != nil {
		return r, err
	}
	path, err := os.MkdirTemp(parent, "rehomed-")
	if err != nil {
		return r, err
	}
	promised := false
	defer func() {
		if !promised {
			_ = os.RemoveAll(path)
		}
	}()
	dir, err := checkpoint.Create(path)
	if err != nil {
		return r, err
	}
	defer dir.Close()
	w, err := dir.NewVersion()
	if err != nil {
		return r, err
	}
	defer w.Abort()
	job, err := sender.Receive(w.Take)
	if err != nil {
		return r, err
	}
	m, err := w.Commit(job, 1)
	if err != nil {
		return r, err
	}
	r, err = a.restartDetached(ctx, dir, 0, restart.Options{Detach: true, Rehomed: true, Remedy: "copy it to that node first", Ready: func() error {
		promised = true
		_ = os.Stdin.SetReadDeadline(time.Now().Add(2 * answerTime))
		return cmp.Or(sender.Done(path), sender.AwaitDone(new(bool)))
	}, Starting: func(job *restart.Job) {
		_, _ = briefly(ctx, a.Client().Arrival, api.Arrival{PID: id.HomePID(job.PID), Dir: path}) // the original has ended, so the job must run
	}})
	if err != nil {
		return r, err
	}
	a.inherit(ctx, m.Watched, m.Processes[0].Origin, dir)
	r.Directory = path
	return r, nil
}
