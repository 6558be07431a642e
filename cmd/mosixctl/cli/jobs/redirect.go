package jobs

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/node/api"
	"mosix/node/control"
	"mosix/node/shelljob"
)

// refusedIfForbidden gives an answer of the agent that is a refusal its exit status.
func refusedIfForbidden(err error) error {
	if answer, ok := errors.AsType[*control.AnswerError](err); ok && answer.Code == http.StatusForbidden {
		return console.ExitWith(console.ExitRefused, err)
	}
	return err
}

func (a App) redirectCommand() *cobra.Command {
	var req api.RedirectRequest
	var paths [3]string
	names := [3]string{"stdin", "stdout", "stderr"}
	c := a.JSONFlag(&cobra.Command{
		Use:   "redirect PROCESS [--stdin FILE] [--stdout FILE] [--stderr FILE] [--nohup]",
		Short: "Give a running program other files for its input and output",
		Long: `Give a running job other files in place of its terminal. Streams that lead elsewhere stay as they
are. If none of the named streams leads to the terminal, those of PROCESS are replaced, also in the
descendants that share them. Output is appended to FILE, which is created if necessary. Each process
opens the file itself, and reads input from its beginning.

` + processHelp,
		Example: "  mosixctl redirect 4711 --stdout log --stderr log --stdin /dev/null --nohup   # now you can log out",
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) (err error) {
			for n, path := range paths {
				if !c.Flags().Changed(names[n]) {
					continue
				}
				if req.Streams[n], err = resolve(path); err != nil {
					return console.Usagef("--%s %q: %v", names[n], path, err)
				}
			}
			if paths == [3]string{} && !req.NoHangup {
				return console.Usagef("name a file with --stdin, --stdout or --stderr")
			}
			r, err := a.redirect(c.Context(), args[0], req)
			return console.Show(a.App, r, err, func(r api.Redirected) error {
				say(a.Out, "Changed %s.", console.Count(len(r.PIDs), "process"))
				return nil
			})
		},
	})
	for n, name := range names {
		c.Flags().StringVar(&paths[n], name, "", "the new `FILE` for "+name)
	}
	c.Flags().BoolVar(&req.NoHangup, "nohup", false, "make the processes ignore SIGHUP, so that they survive their terminal")
	return c
}

// resolve returns a path that means the same file in another process, as /dev/stdout does not.
func resolve(path string) ([]byte, error) {
	if path == "" {
		return nil, errors.New("the name is empty")
	}
	path, err := filepath.Abs(path)
	if to, err := filepath.EvalSymlinks(path); err == nil {
		path = to
	} else if _, exists := os.Stat(path); exists == nil {
		return nil, errors.New("another process cannot open it by that name")
	}
	return []byte(path), err
}

func (a App) redirect(ctx context.Context, word string, req api.RedirectRequest) (r api.Redirected, err error) {
	if req.PID, err = a.one(ctx, word); err == nil {
		r, err = a.Client().Redirect(ctx, req)
	}
	for n, path := range req.Streams {
		if now, gone := procfs.Default.Link(int(req.PID), "fd", fmt.Sprint(n)); err == nil && gone == nil && len(path) > 0 && now != string(path) {
			say(a.Err, "mosixctl: Descriptor %d of process %d is not its terminal, and stays %s.", n, req.PID, now)
		}
	}
	return r, refusedIfForbidden(err)
}

func (a App) attachCommand() *cobra.Command {
	return &cobra.Command{
		Use:        "attach PROCESS",
		SuggestFor: []string{"reptyr"},
		Short:      "Give a running program this terminal",
		Long: `Give the processes of a job this terminal in place of their own, and wait until it ends.
Ctrl-C, Ctrl-Z and changes of the window size reach them. They ignore SIGHUP from now on, so you can
close their old terminal. The process keeps its parent, which gets its exit status, and /dev/tty
still means the old terminal for it.

` + processHelp,
		Example: "  tmux new mosixctl attach 4711",
		Args:    cobra.ExactArgs(1),
		RunE:    func(c *cobra.Command, args []string) error { return a.attach(c.Context(), args[0]) },
	}
}

func (a App) attach(ctx context.Context, word string) error {
	modes, err := kern.TerminalModes(os.Stdin)
	path, err2 := os.Readlink("/proc/self/fd/0")
	if err != nil || err2 != nil {
		return fmt.Errorf("attach needs a terminal as its standard input; see mosixctl redirect")
	}
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGWINCH, syscall.SIGTSTP, syscall.SIGCONT)
	defer signal.Stop(signals)
	r, err := a.redirect(ctx, word, api.RedirectRequest{Terminal: path, NoHangup: true})
	if err != nil {
		return err
	}
	defer func() { _ = modes.Set(os.Stdin) }() // the terminal may have hung up
	root := int(r.PIDs[0])
	pidfd, err := kern.PidfdOpen(root)
	if err != nil {
		return nil // it has already ended
	}
	defer pidfd.Close()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for done, err := false, error(nil); !done && err == nil; {
			done, err = kern.PidfdWait(pidfd, time.Hour)
		}
	}()
	send := func(sig syscall.Signal) {
		whom := shelljob.Processes
		if sig == syscall.SIGINT || sig == syscall.SIGQUIT {
			whom = shelljob.Foreground
		}
		for _, pid := range whom(shelljob.Roots(root, os.Getpid())) {
			_ = syscall.Kill(pid, sig) // it may have ended
		}
	}
	send(syscall.SIGCONT)
	send(syscall.SIGWINCH)
	for {
		select {
		case <-ended:
			return nil
		case sig := <-signals:
			if sig != syscall.SIGTSTP {
				send(sig.(syscall.Signal))
				continue
			}
			send(syscall.SIGSTOP) // the kernel drops SIGTSTP for a process group whose shell has ended
			_ = syscall.Kill(os.Getpid(), syscall.SIGSTOP)
		}
	}
}
