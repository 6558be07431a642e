package queues

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/cmd/mosixctl/queue/record"
	"mosix/internal/logind"
	"mosix/node/control"
)

// Detach starts a queue in the background, and prints its name. jobs is the number of its jobs.
func Detach(ctx context.Context, a *console.App, plan *record.Plan, jobs int) error {
	if jobs == 0 { // the user may have meant to detach a single command
		return errors.New("the queue has no inputs: give them after :::, with -a FILE, or through a pipe")
	}
	held, err := record.Create()
	if err != nil {
		return fmt.Errorf("--detach keeps its output in ~/%s: %w", record.Place, err)
	}
	defer held.Release()
	err = held.SetPlan(plan)
	if err == nil {
		err = held.Start(a.Socket, false)
	}
	if err != nil {
		return errors.Join(err, held.Remove())
	}
	fmt.Fprintln(a.Out, held.Name())
	fmt.Fprintf(a.Err, "mosixctl: the queue runs in the background; mosixctl jobs follow %s prints its output\n", held.Name())
	app{a}.warnOfLogout(ctx)
	return nil
}

// warnOfLogout warns if systemd will end the control group of this process. A new session does not leave that group.
func (a app) warnOfLogout(ctx context.Context) {
	groups, _ := os.ReadFile("/proc/self/cgroup") // without control groups there is no systemd
	switch {
	case strings.Contains(string(groups), "/user@") && !lingers():
	case strings.Contains(string(groups), "/session-") && killsSessions(ctx):
	default:
		return
	}
	fmt.Fprintln(a.Err, "mosixctl: warning: systemd may end this queue when you log out; mosixctl jobs resume then continues it.")
	fmt.Fprintln(a.Err, "  To prevent that, give loginctl enable-linger once, and put systemd-run --user --scope before the command.")
}

// lingers reports whether the user's service manager outlives the last session.
func lingers() bool {
	account, known := control.AccountOf(uint32(os.Getuid()))
	_, err := os.Stat("/var/lib/systemd/linger/" + account.Name)
	return known && err == nil
}

// killsSessions reports whether logind has KillUserProcesses=yes.
func killsSessions(ctx context.Context) (kills bool) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	err := logind.With(ctx, func(ctx context.Context, c *logind.Conn) error {
		properties, err := c.Properties(ctx, logind.Path, logind.Manager)
		kills, _ = properties["KillUserProcesses"].Value().(bool)
		return err
	})
	return err == nil && kills
}
