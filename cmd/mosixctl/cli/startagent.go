package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"mosix/internal/config"
	"mosix/internal/identity"
	"mosix/node/api"
	"mosix/node/control"
)

const (
	agentUnit  = "mosixd.service"
	agentStart = 30 * time.Second // the longest time that an agent needs to start
)

// useSocketOf lets a.Client talk to the agent with this configuration, unless --socket names another.
func (a *app) useSocketOf(c *cobra.Command, conf config.Config) {
	if !c.Flags().Changed("socket") {
		a.Socket = conf.ControlSocket()
	}
}

// runAgent is startAgent if ifNeeded is false. Otherwise it keeps an agent that uses the certificate in
// the state directory, unless this command has just stored that (fresh). It replaces any other agent.
// changed is false if it had nothing to do.
func (a *app) runAgent(c *cobra.Command, conf config.Config, file string, ifNeeded, fresh bool) (changed bool, err error) {
	if !ifNeeded {
		return true, a.startAgent(c, conf, file)
	}
	cert, err := identity.Admitted(conf.StateDir)
	if err != nil {
		return false, err
	}
	a.useSocketOf(c, conf)
	ctx, cancel := context.WithTimeout(c.Context(), agentStart)
	defer cancel()
	st, err := a.Client().Status(ctx)
	switch {
	case errors.Is(err, control.ErrUnreachable):
		return true, a.startAgent(c, conf, file)
	case err != nil:
		return false, err
	case fresh || !slices.ContainsFunc(st.Nodes, func(n api.Node) bool {
		return n.Self && n.Name == cert.Name && n.ID == cert.PeerID() && n.CertificateEndUnixMS == cert.Expires.UnixMilli()
	}):
		if err := a.controlAgent(c, "stop", file); err != nil {
			return false, err
		}
		return true, a.startAgent(c, conf, file)
	case file == config.Path && hasUnit(ctx) && systemctl(ctx, "is-enabled", agentUnit) != nil:
		return true, systemctl(ctx, "enable", "--quiet", agentUnit)
	}
	return false, nil
}

// startAgent starts or restarts mosixd as a service if systemd has its unit. Otherwise it starts
// mosixd in the background, and fails if an agent is running. It returns when the agent answers.
func (a *app) startAgent(c *cobra.Command, conf config.Config, file string) error {
	a.useSocketOf(c, conf)
	ctx := c.Context()
	var ended <-chan error // gets a value when an agent in the background has ended
	log := "journalctl -u mosixd"
	if file == config.Path && hasUnit(ctx) {
		for _, args := range [][]string{{"enable", "--quiet", agentUnit}, {"restart", agentUnit}} {
			if err := systemctl(ctx, args...); err != nil {
				return err
			}
		}
	} else {
		ctx, cancel := context.WithTimeout(ctx, agentStart)
		defer cancel()
		if _, err := a.Client().Status(ctx); err == nil {
			return errors.New("an agent without a systemd unit still uses the old certificate: run sudo mosixctl agent restart")
		}
		var err error
		log = filepath.Join(conf.StateDir, "mosixd.log")
		if ended, err = background(file, log); err != nil {
			return err
		}
		fmt.Fprintf(a.Err, "mosixctl: started mosixd in the background; its log is %s. It does not start at boot: systemd has no unit for it\n", log)
	}
	// The time counts from here: systemd has its own limits, and the old agent may need minutes to stop.
	ctx, cancel := context.WithTimeout(ctx, agentStart)
	defer cancel()
	for {
		if _, err := a.Client().Status(ctx); err == nil {
			return nil
		}
		select {
		case err := <-ended:
			return fmt.Errorf("mosixd has ended (%v): %s", err, lastLine(log))
		case <-ctx.Done():
			return fmt.Errorf("mosixd does not answer after %v; its log says why: %s", agentStart, log)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

func systemctl(ctx context.Context, args ...string) error {
	if out, err := exec.CommandContext(ctx, "systemctl", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("systemctl %s: %w: %s", strings.Join(args, " "), err, bytes.TrimSpace(out))
	}
	return nil
}

// hasUnit reports whether systemd runs and knows the unit of mosixd.
func hasUnit(ctx context.Context) bool {
	if _, err := os.Stat("/run/systemd/system"); err != nil {
		return false
	}
	return exec.CommandContext(ctx, "systemctl", "cat", agentUnit).Run() == nil
}

// background starts mosixd in a session of its own, so that it does not end with this terminal.
func background(file, logFile string) (ended <-chan error, err error) {
	path, err := agentProgram()
	if err != nil {
		return nil, err
	}
	if file, err = filepath.Abs(file); err != nil { // the agent starts in /
		return nil, err
	}
	log, err := os.OpenFile(logFile, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o640)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	cmd := exec.Command(path, "--config", file)
	if file == config.Path {
		cmd = exec.Command(path) // the default file may be missing
	}
	cmd.Dir, cmd.Stdout, cmd.Stderr = "/", log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	done := make(chan error, 1)
	go func() { done <- cmd.Wait() }()
	return done, nil
}

// agentProgram returns the path of mosixd: beside this program, or in PATH.
func agentProgram() (string, error) {
	if self, err := os.Executable(); err == nil {
		if path := filepath.Join(filepath.Dir(self), "mosixd"); isFile(path) {
			return path, nil
		}
	}
	path, err := exec.LookPath("mosixd")
	if err != nil {
		return "", errors.New("mosixd was not found: install it beside mosixctl")
	}
	return path, nil
}

func isFile(path string) bool {
	fi, err := os.Stat(path)
	return err == nil && fi.Mode().IsRegular()
}

func lastLine(file string) string {
	b, err := os.ReadFile(file)
	if err != nil {
		return err.Error()
	}
	lines := strings.Split(strings.TrimSpace(string(b)), "\n")
	return lines[len(lines)-1]
}
