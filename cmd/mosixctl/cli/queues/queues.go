// Package queues has the command mosixctl jobs, and runs a queue so that this command finds it. Its one
// invariant: only mosixctl jobs remove deletes the finished output of a detached or interrupted queue.
package queues

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/cmd/mosixctl/queue/record"
	"mosix/node/api"
)

type app struct{ *console.App }

const statusHelp = `Without QUEUE, this takes your latest queue. Ctrl-C ends only this command.

Exit status: that of the queue (see mosixctl run --help); 137 if it was killed; 125 if this command
failed, or if the queue has moved to a node with another home directory.`

// Commands returns the commands of this package.
func Commands(shared *console.App) []*cobra.Command {
	a := app{shared}
	jobs := a.listCommand("jobs [flags]", "List your queues; follow, await or cancel one")
	jobs.Example = "  mosixctl run --queue --detach ./simulate {} ::: $(seq 200)\n  mosixctl jobs\n  mosixctl jobs follow q1 >results"
	jobs.AddCommand(
		a.listCommand("list", "List your queues"),
		a.awaiting(&cobra.Command{Use: "follow [QUEUE]", Short: "Print the output of a queue from its beginning, until it ends"}, a.follow),
		a.JSONFlag(a.awaiting(&cobra.Command{Use: "wait [QUEUE]", Short: "Wait until a queue has ended"}, a.wait)),
		a.changing(&cobra.Command{Use: "cancel QUEUE", Short: "End a queue and its running jobs, and keep the finished output"}, a.cancel),
		a.changing(&cobra.Command{Use: "resume QUEUE", Short: "Continue a detached queue after cancel or a reboot"}, a.resume),
		a.changing(&cobra.Command{Use: "remove QUEUE", Short: "Delete a queue that has ended, with its output"}, a.remove),
	)
	return []*cobra.Command{jobs}
}

// awaiting completes a command that ends with the status of a queue.
func (a app) awaiting(c *cobra.Command, await func(record.Record) (record.State, error)) *cobra.Command {
	c.Long = c.Short + ".\n" + statusHelp
	c.Args, c.ValidArgsFunction = cobra.MaximumNArgs(1), completeNames
	c.RunE = func(_ *cobra.Command, args []string) error {
		r, err := namedOrLatest(args)
		if err != nil {
			return console.ExitWith(console.ExitNotStarted, err)
		}
		s, err := await(r)
		if err != nil {
			return console.ExitWith(console.ExitNotStarted, err)
		}
		return console.ExitWith(*s.Status, nil)
	}
	return c
}

// changing completes a command that changes a queue, and prints its new state.
func (a app) changing(c *cobra.Command, change func(record.Record) (record.State, error)) *cobra.Command {
	c.Args, c.ValidArgsFunction = cobra.ExactArgs(1), completeNames
	c.RunE = func(_ *cobra.Command, args []string) error {
		r, err := record.Find(args[0])
		if err != nil {
			return err
		}
		s, err := change(r)
		return console.Show(a.App, s.View(), err, a.tell)
	}
	return a.JSONFlag(c)
}

func completeNames(*cobra.Command, []string, string) (names []cobra.Completion, _ cobra.ShellCompDirective) {
	all, _ := record.All() // completion cannot report an error
	for _, r := range all {
		names = append(names, r.Name())
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

func namedOrLatest(args []string) (record.Record, error) {
	if len(args) > 0 {
		return record.Find(args[0])
	}
	all, err := record.All()
	if err != nil {
		return record.Record{}, err
	}
	for _, r := range slices.Backward(all) {
		if _, err := r.State(); !errors.Is(err, fs.ErrNotExist) {
			return r, nil
		}
	}
	return record.Record{}, errors.New("you have no queue on this node; mosixctl run --queue --detach starts one")
}

func summary(s record.View) string {
	return console.Printable(fmt.Sprintf("%s is %s: %d of %d done, %d failed", s.Name, s.State, s.Done, s.Total, s.Failed))
}

func (a app) tell(s record.View) error {
	_, err := fmt.Fprintf(a.Out, "Queue %s.\n", summary(s))
	return err
}

func (a app) follow(r record.Record) (record.State, error) {
	s, err := r.Follow(a.Out, a.Err)
	switch {
	case err != nil:
	case s.State != api.QueueFinished:
		fmt.Fprintln(a.Err, "mosixctl: queue", summary(s.View()))
	case s.Output == "":
		fmt.Fprintf(a.Err, "mosixctl: queue %s has printed its output to its own terminal or pipe\n", s.Name)
	}
	return s, err
}

func (a app) wait(r record.Record) (record.State, error) {
	s, err := r.Wait()
	return s, console.Show(a.App, s.View(), err, a.tell)
}

func (a app) cancel(r record.Record) (record.State, error) {
	s, err := r.State()
	if err != nil || !s.Runs() && s.State != api.QueueMoved {
		return s, err
	}
	if err := r.Cancel(s); err != nil {
		return s, err
	}
	return r.Wait()
}

func (a app) resume(r record.Record) (record.State, error) {
	s, err := r.State()
	switch {
	case err != nil:
		return s, err
	case s.Runs():
		return s, fmt.Errorf("queue %s runs already", s.Name)
	case s.State == api.QueueMoved:
		return s, s.CheckHere()
	case !s.Detached:
		return s, fmt.Errorf("queue %s was not detached; if it has a --joblog, repeat its command with --resume", s.Name)
	case *s.Status == 0:
		return s, nil
	}
	held, err := r.Hold()
	if err != nil {
		return s, err
	}
	defer held.Release()
	if err := held.Start(a.Socket, true); err != nil {
		return s, err
	}
	a.warnOfLogout(context.Background())
	return r.State()
}

func (a app) remove(r record.Record) (record.State, error) {
	s, _ := r.State() // a damaged record can be removed too
	held, err := r.Hold()
	if err != nil {
		return s, err
	}
	s.Name, s.State = r.Name(), api.QueueRemoved
	a.report(s.Queue)
	return s, held.Remove()
}

// report tells the agent the state of a queue.
func (a app) report(q api.Queue) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = a.Client().ReportQueue(ctx, q) // a queue also works without an agent
}
