package cli

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/cmd/mosixctl/doctor"
	"mosix/internal/config"
	"mosix/node/control"
)

func (a *app) agentCommand() *cobra.Command {
	agent := &cobra.Command{Use: "agent", Short: "Start or stop mosixd, with or without systemd"}
	for verb, short := range map[string]string{
		"start":       "Start mosixd",
		"stop":        "Stop mosixd, and wait until all processes have gone home",
		"restart":     "Stop mosixd and start it again",
		"try-restart": "Restart mosixd if it runs",
	} {
		file := config.Path
		c := &cobra.Command{Use: verb, Short: short, Args: cobra.NoArgs, RunE: func(c *cobra.Command, _ []string) error {
			return a.controlAgent(c, verb, file)
		}}
		configFlag(c, &file)
		agent.AddCommand(c)
	}
	return agent
}

// controlAgent does the same as systemctl VERB, also for an agent that runs in the background.
func (a *app) controlAgent(c *cobra.Command, verb, file string) error {
	if os.Geteuid() != 0 {
		return fmt.Errorf("only root can %s the agent: use sudo", verb)
	}
	// Load the configuration first: if it is invalid, a restart must not stop the running agent.
	conf, err := config.Load(file, file != config.Path)
	if err != nil && (verb != "stop" || file != config.Path) {
		return err
	}
	if c.Flags().Changed("socket") {
		return console.Usagef("--socket does not apply: name the agent by --config")
	}
	pid, err := control.AgentPID(conf.ControlSocket())
	runs := err == nil
	if !runs && (verb == "start" || verb == "restart") && doctor.LacksCertificate(conf) {
		return fmt.Errorf("the agent cannot start, because this machine is not in a cluster. This starts it:\n  %s", doctor.InitOrJoin)
	}
	// An agent that was started before its unit was installed does not belong to systemd.
	if ctx := c.Context(); file == config.Path && hasUnit(ctx) && (!runs || systemctl(ctx, "is-active", agentUnit) == nil) {
		return systemctl(ctx, verb, agentUnit)
	}
	if runs && verb != "start" {
		if err := stopAgent(pid); err != nil {
			return fmt.Errorf("stop mosixd: %w", err)
		}
	}
	if verb == "restart" || verb == "start" && !runs || verb == "try-restart" && runs {
		return a.startAgent(c, conf, file)
	}
	return nil
}

func stopAgent(pid int) error {
	if pid <= 0 {
		return errors.New("it runs in another PID namespace")
	}
	p, err := os.FindProcess(pid)
	if err != nil {
		return err
	}
	defer p.Release()
	if err := p.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	for !hasEnded(p) {
		time.Sleep(50 * time.Millisecond)
	}
	return nil
}
