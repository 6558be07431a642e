package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/procfs"
	"mosix/migrator/eligible"
	"mosix/node/api"
)

// moverName is the hidden command that asks the agent to move the process that mosixctl run has
// started.
const moverName = "run-mover"

func (a *app) moverCommand() *cobra.Command {
	var allowPrivileged, asked bool
	c := &cobra.Command{
		Use:    moverName + " PID NODE NAME",
		Short:  "Ask for the move of a process that is about to be executed (used by run)",
		Hidden: true,
		Args:   cobra.ExactArgs(3),
		RunE: func(c *cobra.Command, args []string) error {
			pid, _, err := id.ParsePID(args[0])
			if err != nil {
				return console.ExitWith(console.ExitUsage, err)
			}
			return a.move(c.Context(), journey{pid: pid, to: args[1], name: args[2], allowPrivileged: allowPrivileged, asked: asked}, os.NewFile(3, "gate"), moverPatience)
		},
	}
	c.Flags().BoolVar(&allowPrivileged, "allow-privileged", false, "see run")
	c.Flags().BoolVar(&asked, "asked", false, "the user has chosen a node")
	return c
}

// startMover starts the mover for j, which reads gate. A shell starts it in the background and exits.
// So the mover is neither a child of the user's command nor in its terminal's session, and the
// command need not wait until a second mosixctl has started.
func (a *app) startMover(j journey, gate *os.File) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	shell := exec.Command("/bin/sh", "-c", `"$@" &`, "sh", self, "--socket", a.Socket, moverName,
		"--allow-privileged="+strconv.FormatBool(j.allowPrivileged), "--asked="+strconv.FormatBool(j.asked), "--", fmt.Sprint(j.pid), j.to, j.name)
	shell.Stderr, shell.ExtraFiles, shell.SysProcAttr = os.Stderr, []*os.File{gate}, &syscall.SysProcAttr{Setsid: true}
	return shell.Run()
}

// journey is the move of a command that mosixctl run has started.
type journey struct {
	pid             id.HomePID
	to, name        string
	allowPrivileged bool
	asked           bool // the user gave --on, --select or --order
}

const (
	moverPatience = 5 * time.Second        // how long to retry while another move runs
	loadPatience  = 500 * time.Millisecond // how long to retry while execve loads the program
	moverPause    = 100 * time.Millisecond // first pause between attempts; it doubles each time
	moverFailures = 3
)

// retryTime returns how long to retry a move that was refused for the reasons rs. The result is at
// most patience. 0 means that the refusal is final.
func retryTime(rs image.Refusals, patience time.Duration) time.Duration {
	for _, r := range rs {
		switch r.What {
		case "moving", eligible.Ended: // a moment later it is clear whether only the first thread has ended
		case eligible.SharedSpace, eligible.Undumpable, eligible.Unreadable: // every process gets these refusals for a moment during execve
			patience = min(patience, loadPatience)
		default:
			return 0
		}
	}
	return patience
}

// move waits until execve has closed the write end of gate, and then moves the process. It repeats
// refused moves as long as retryTime allows, and prints why a move failed.
func (a *app) move(ctx context.Context, j journey, gate io.Reader, patience time.Duration) error {
	p, err := os.FindProcess(int(j.pid)) // holds a pidfd, so a reused PID is not mistaken for the command
	if err != nil {
		return nil // the process has ended and was reaped
	}
	defer p.Release()
	if n, _ := gate.Read(make([]byte, 1)); n > 0 {
		return nil // execve failed, and mosixctl run prints the error
	}
	failures := 0
	for begin, pause := time.Now(), moverPause; ; pause *= 2 {
		if hasEnded(p) {
			a.sayEnded(j)
			return nil
		}
		res, err := console.MigrateResult(a.Client().Migrate(ctx, api.MigrateRequest{PID: j.pid, To: j.to, AllowPrivileged: j.allowPrivileged, Strategy: api.Precopy, Placed: !j.asked}))
		if err == nil && (res.Result == api.ResultMoved || string(res.From) == j.to) { // the balancer may have moved the process there first
			return nil
		}
		if slices.ContainsFunc(res.Refusals, func(r image.Refusal) bool { return r.What == api.RefusalKept }) {
			return nil // as if the placement had chosen home
		}
		if hasEnded(p) {
			a.sayEnded(j)
			return nil
		}
		var wait time.Duration
		switch {
		case err != nil:
		case res.Result == api.ResultRefused:
			wait = retryTime(res.Refusals, patience)
		default:
			if failures++; failures < moverFailures {
				wait = patience
			}
		}
		if time.Since(begin) < wait {
			time.Sleep(pause)
			continue
		}
		fmt.Fprintf(a.Err, "mosixctl: %s (%d) was not moved to %s and continues here\n", console.Printable(j.name), j.pid, j.to)
		switch {
		case err != nil:
			fmt.Fprintln(a.Err, "  -", err)
		case res.Result == api.ResultRefused:
			a.printRefusals(res.Refusals, "  - ")
		default:
			fmt.Fprintln(a.Err, "  -", console.Printable(res.Error))
		}
		return nil
	}
}

// sayEnded tells the user that the command ended before it could move to the chosen node.
func (a *app) sayEnded(j journey) {
	if j.asked {
		fmt.Fprintf(a.Err, "mosixctl: %s (%d) ended here before it could move to %s\n", console.Printable(j.name), j.pid, j.to)
	}
}

// hasEnded reports whether a process has ended, or has begun to exit.
func hasEnded(p *os.Process) bool {
	if errors.Is(p.Signal(syscall.Signal(0)), os.ErrProcessDone) {
		return true
	}
	st, err := procfs.Default.Stat(p.Pid)
	return err == nil && st.Exits() && st.Threads <= 1
}
