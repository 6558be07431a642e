package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/jobs"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/node/api"
)

const savingHelp = `With --checkpoint TIME --dir DIR, mosixctl stays as the parent of the command, and saves it in DIR at
that interval (see mosixctl checkpoint). It saves and ends the command before a shutdown if logind
grants it a delay, and if mosixctl alone gets SIGTERM. The same command line continues it from its last
checkpoint; append to its output with >>, because > empties the file. Once the command has finished,
that line only returns its status. In a queue, each job has a directory in DIR, and --resume continues
the unfinished ones.`

// savingOptions has the flags with which mosixctl run saves its command.
type savingOptions struct {
	period time.Duration
	dir    string
	keep   int
	with   jobs.Folder
	inputs string

	myRights bool
}

func (s *savingOptions) addFlags(c *cobra.Command) {
	c.Flags().DurationVar(&s.period, "checkpoint", 0, "save the command after each `TIME`, such as 10m, and before a shutdown")
	c.Flags().StringVar(&s.dir, "dir", "", "the `DIR` for --checkpoint")
	c.Flags().IntVar(&s.keep, "keep", 0, "keep the last `N` checkpoints (default 1)")
	s.with.AddFlag(c)
	c.Flags().BoolVar(&s.myRights, "my-rights", false, "accept that a saved command continues with rights of yours that it did not have")
	c.Flags().StringVar(&s.inputs, "job-inputs", "", "the digest of the inputs of a job (used by the queue)")
	c.Flags().Lookup("job-inputs").Hidden = true
}

func (s savingOptions) check(c *cobra.Command) error {
	const shortest = 100 * time.Millisecond
	switch changed := c.Flags().Changed; {
	case !changed("checkpoint") && !changed("dir") && !changed("keep") && !changed("with") && !changed("my-rights"):
	case !changed("checkpoint") || s.dir == "":
		return errors.New("to save the command, give both --checkpoint TIME and --dir DIR")
	case s.period < shortest:
		return fmt.Errorf("--checkpoint %v: want at least %v", s.period, shortest)
	case changed("keep") && s.keep < 1:
		return fmt.Errorf("--keep %d: want 1 or more", s.keep)
	}
	return nil
}

func (a *app) jobs() jobs.App { return jobs.App{App: a.App, Find: a.findAncestors, Home: a.homeName} }

// again returns the command line of mosixctl run with these flags.
func (a *app) again(flags ...string) []string {
	self, err := os.Executable()
	if err != nil {
		self = "/proc/self/exe"
	}
	return append(append([]string{self, "--socket", a.Socket, "run"}, flags...), "--")
}

// runSaved runs a command under checkpoints.
func (a *app) runSaved(ctx context.Context, s savingOptions, w wish, args []string) error {
	if _, err := lookUp(args[0]); err != nil {
		return err
	}
	if closed, _ := kern.HangsUp(os.Stdin); isPipe(os.Stdin) && !closed {
		fmt.Fprintln(a.Err, "mosixctl: the command cannot be saved while another process can write to its standard input; add </dev/null if it reads none")
	}
	a.bequeath(ctx, w)
	flags := []string{"--portable=" + strconv.FormatBool(w.portable), "--allow-privileged=" + strconv.FormatBool(w.allowPrivileged)}
	for name, value := range map[string]string{"--on=": w.on, "--select=": w.sel, "--order=": w.order} {
		if value != "" {
			flags = append(flags, name+value)
		}
	}
	return a.jobs().Run(ctx, jobs.Run{Period: s.period, Dir: s.dir, Keep: s.keep, With: s.with, MyRights: s.myRights,
		Args: args, Inputs: s.inputs, Start: append(a.again(flags...), args...)})
}

// bequeath gives this process the offer and the condition of its job. A job that continues from a
// checkpoint does not ask for a node, and so can only inherit them.
func (a *app) bequeath(ctx context.Context, w wish) {
	if w.sel != "" {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		// A job also continues without an agent. A new job reports a wrong condition itself.
		_, _ = a.Client().Place(ctx, api.PlaceRequest{PID: id.HomePID(os.Getpid()), Select: w.sel, ForChildren: true})
	} else if w.on == "" { // with --on, addStay has made the offer
		a.offerSelf(ctx)
	}
}

// forJob returns the words that run a job of a queue with checkpoints in dir.
func (a *app) forJob(s savingOptions) func(dir, inputs string) []string {
	return func(dir, inputs string) []string {
		flags := []string{"--on=" + api.ToHome, "--checkpoint=" + s.period.String(), "--dir=" + dir, "--keep=" + strconv.Itoa(max(s.keep, 1)), "--job-inputs=" + inputs}
		if s.myRights {
			flags = append(flags, "--my-rights")
		}
		return a.again(flags...)
	}
}
