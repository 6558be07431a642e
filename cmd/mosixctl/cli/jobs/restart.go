package jobs

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/id"
	"mosix/migrator/checkpoint"
	"mosix/migrator/checkpoint/restart"
)

// Restarted describes a job that was restarted in the background, for --json.
type Restarted struct {
	Version   int           `json:"version"`
	PID       int           `json:"pid"`
	InnerPID  id.HomePID    `json:"inner_pid"`        // differs from PID in a PID namespace
	Output    string        `json:"output,omitempty"` // the file that has what it writes to its terminal
	Cuts      []restart.Cut `json:"cuts"`
	Directory string        `json:"directory,omitempty"` // after rehome: has the checkpoint, and then the exit status
	Warnings  []string      `json:"warnings,omitempty"`  // what is not as it was at the checkpoint
}

func (a App) restartCommand() *cobra.Command {
	var o restart.Options
	var version int
	var maps []string
	c := a.JSONFlag(&cobra.Command{
		Use:        "restart DIR",
		SuggestFor: []string{"restore", "resume"},
		Short:      "Continue a saved job",
		Long: `Continue the job that mosixctl checkpoint has saved in DIR, on this terminal.

No process gets more rights than you have. The job gets your present groups, or from root its saved
ones. If it would gain other rights, such as a larger bounding set, it is refused.

Files are opened again by path and position. What the job has written to them since the checkpoint is
taken back, and kept in DIR. If another program may have changed an open file, the job is refused.
Other files stay as they are, with a warning, except in the directory of checkpoint --with. Closed logs
of run --checkpoint are cut back too, if the job is alone in its directory. Temporary files that are
gone are made again. If a library has changed, the job uses the saved one. A job that has finished, or
that still runs on another node that shares DIR, is refused.

The job keeps its PIDs, and its clocks neither go back nor leap. It gets namespaces of its own if the
PIDs are taken, or if this machine has another uptime than the job has seen. That needs a running agent
and a mosixctl without no_new_privs, or else a user namespace, in which other users show as nobody.

Exit status: the job's own, or 128 plus the signal that killed it; 125 if it was not started. With
--detach: 0 started, 1 failed, 3 refused.`,
		Example: "  mosixctl restart ~/saved\n  mosixctl restart --detach --version 3 ~/saved\n  mosixctl restart --map /scratch/me=/home/me/run ~/saved",
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) (err error) {
			if o.Maps, err = parseMaps(maps); err != nil {
				return err
			}
			if c.Flags().Changed("version") && version < 1 {
				return console.Usagef("--version %d: want a number that mosixctl checkpoints lists", version)
			}
			if !o.Detach {
				return a.restartHere(c.Context(), args[0], version, o)
			}
			dir, err := checkpoint.Open(args[0])
			if err != nil {
				return err
			}
			defer dir.Close()
			o.Tell = func(job *restart.Job) { a.warn(job.Warnings...) }
			r, err := a.restartDetached(c.Context(), dir, version, o)
			return console.Show(a.App, r, withStatus(err), func(r Restarted) error {
				r.tell(fmt.Sprint("Checkpoint ", r.Version), func(format string, args ...any) { say(a.Out, format, args...) })
				return nil
			})
		},
	})
	c.Flags().BoolVarP(&o.Detach, "detach", "d", false, "return at once; what the job writes to its terminal goes to DIR/"+checkpoint.OutputName)
	c.Flags().IntVar(&version, "version", 0, "continue checkpoint `K` (default: the latest)")
	c.Flags().StringArrayVar(&maps, "map", nil, "`OLD=NEW`: look for the file or directory OLD at NEW")
	c.Flags().BoolVar(&o.Force, "force", false, "accept files that have changed or that other programs write, a job that has finished, another vendor's processor, and as root a checkpoint that a user has saved")
	c.Flags().BoolVar(&o.Strict, "strict", false, "refuse the job, and do not just warn, if it may have written files that are not put back, or may miss temporary ones")
	c.Flags().BoolVar(&o.MyRights, "my-rights", false, "accept that the job gets rights of yours that it did not have")
	return c
}

func parseMaps(words []string) (maps []restart.PathMap, err error) {
	for _, w := range words {
		old, now, ok := strings.Cut(w, "=")
		if !ok || !filepath.IsAbs(old) || now == "" {
			return nil, console.Usagef("--map %s: want OLD=NEW, where OLD begins with /", w)
		}
		if now, err = filepath.Abs(now); err != nil {
			return nil, err
		}
		maps = append(maps, restart.PathMap{Old: filepath.Clean(old), New: now})
	}
	return maps, nil
}

func tellCut(c restart.Cut) string {
	if c.Removed {
		return fmt.Sprintf("Removed %s, which the checkpoint lacks; it is kept as %s.", c.Path, c.Tail)
	} else if c.Replaced {
		return fmt.Sprintf("Put the saved %s back; its later content from byte %d on is kept in %s.", c.Path, c.Offset, c.Tail)
	}
	return fmt.Sprintf("Cut %s from %s; they are kept in %s.", console.Count(int(c.Bytes), "byte"), c.Path, c.Tail)
}

func (r Restarted) tell(subject string, line func(format string, args ...any)) {
	for _, c := range r.Cuts {
		line("%s", tellCut(c))
	}
	text := fmt.Sprintf("%s continues as process %d", subject, r.PID)
	if r.PID != int(r.InnerPID) {
		text += fmt.Sprintf(", which sees itself as %d", r.InnerPID)
	}
	if r.Output != "" {
		text += "; its output goes to " + r.Output
	}
	if line("%s.", text); r.Directory != "" {
		line("To see there how it has ended: mosixctl checkpoints %s", r.Directory)
	}
}

// restartHere restarts a job in the foreground.
func (a App) restartHere(ctx context.Context, path string, version int, o restart.Options) error {
	return a.supervise(ctx, Run{Dir: path}, func(dir *checkpoint.Dir, _ checkpoint.Record) (*running, error) {
		return a.resume(ctx, dir, version, o)
	})
}

// restartDetached restarts a job in the background.
func (a App) restartDetached(ctx context.Context, dir *checkpoint.Dir, version int, o restart.Options) (r Restarted, err error) {
	c, err := a.claim(ctx, dir)
	if err != nil {
		return r, err
	}
	defer c.Close()
	if o.Status, err = dir.OpenStatus(); err != nil {
		return r, err
	}
	defer o.Status.Close()
	if r, _, err = a.restart(ctx, dir, version, o); err == nil {
		a.startWatcher(dir, c)
	}
	return r, err
}

// resume restarts a job with the streams of this process.
func (a App) resume(ctx context.Context, dir *checkpoint.Dir, version int, o restart.Options) (*running, error) {
	t := &terminal{}
	o.Starting = t.begin // afterwards, this process may be in the background
	o.Tell = func(job *restart.Job) {
		Restarted{PID: job.PID, InnerPID: job.InnerPID, Cuts: job.Cuts}.tell(fmt.Sprint("Checkpoint ", job.Version), a.notice)
		a.logCuts(job)
		a.warn(job.Warnings...)
	}
	_, job, err := a.restart(ctx, dir, version, o)
	if err != nil {
		t.end()
		return nil, err
	}
	return &running{pid: job.PID, ownGroup: job.Detached || job.Group != 0, canary: t.canary, restarted: job,
		signal: func(sig syscall.Signal) {
			if mayEnd(sig) && t.send(sig) {
				return
			}
			for _, pid := range job.Roots {
				_ = syscall.Kill(pid, sig) // it may have ended
			}
		},
		wait: func() (syscall.WaitStatus, error) {
			defer t.end()
			return job.Wait(t.stopped)
		}}, nil
}

// logCuts reports the cuts to a standard error for which notice is silent. An exact restart adds nothing to
// an output of the job.
func (a App) logCuts(job *restart.Job) {
	log, err := os.Stderr.Stat()
	if err != nil || !log.Mode().IsRegular() || len(job.Warnings) == 0 && slices.ContainsFunc(job.Outputs, func(path string) bool {
		output, _ := os.Stat(path) // nil is not the same file
		return os.SameFile(log, output)
	}) {
		return
	}
	for _, c := range job.Cuts {
		a.warn(tellCut(c))
	}
}

// restart starts a version of dir; 0 is the latest.
func (a App) restart(ctx context.Context, dir *checkpoint.Dir, version int, o restart.Options) (out Restarted, job *restart.Job, err error) {
	if record, _ := dir.Record(); record.Status != nil && version == 0 && !o.Force { // restart.Start reports a damaged record
		return out, nil, fmt.Errorf("the job in %s has finished with status %d; --force repeats its end", dir.Path, *record.Status)
	}
	r, err := dir.Read(version)
	if err != nil {
		return out, nil, err
	}
	defer r.Close()
	o.Streams, o.Node = [3]*os.File{os.Stdin, os.Stdout, os.Stderr}, a.Home(ctx)
	if o.Detach {
		if out.Output, err = detached(&o.Streams, dir, r); err != nil {
			return out, nil, err
		}
		defer o.Streams[0].Close()
		defer o.Streams[1].Close()
	}
	o.Agent = localAgent{ctx, a.Client()}
	if job, err = restart.Start(dir, r, o); err != nil {
		return out, nil, err
	}
	out.Warnings = job.Warnings
	out.Version, out.PID, out.InnerPID, out.Cuts = r.Version, job.PID, job.InnerPID, append([]restart.Cut{}, job.Cuts...)
	return out, job, nil
}

// detached opens the streams for a job in the background. It returns the path of its output, if it has any.
func detached(streams *[3]*os.File, dir *checkpoint.Dir, r *checkpoint.Reader) (output string, err error) {
	to := os.DevNull
	if slices.ContainsFunc(r.Files, func(f checkpoint.File) bool { return f.Kind == checkpoint.Standard && f.Ref > 0 }) {
		output = filepath.Join(dir.Path, checkpoint.OutputName)
		to = output
	}
	if streams[0], err = os.Open(os.DevNull); err != nil {
		return "", err
	}
	streams[1], err = os.OpenFile(to, os.O_WRONLY|os.O_APPEND|os.O_CREATE|syscall.O_NOFOLLOW, 0o600)
	streams[2] = streams[1]
	return output, err
}
