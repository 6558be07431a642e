package cli

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/node/control"
	"mosix/node/locks"
)

// saveLocksCommand is for the package's script, which restarts the agent by systemctl.
func (a *app) saveLocksCommand() *cobra.Command {
	return &cobra.Command{
		Use: "save-locks", Hidden: true, Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			conf, err := config.Load(config.Path, false)
			if err != nil {
				return err
			}
			return saveLocks(c.Context(), conf)
		},
	}
}

// saveLocks writes the locks of a running agent where the next agent reads them. The agents of
// a441073 and before keep locks only in memory.
func saveLocks(ctx context.Context, conf config.Config) error {
	if _, err := control.AgentPID(conf.ControlSocket()); err != nil {
		return nil // without an agent, no lock is in memory
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	ps, err := control.NewClient(conf.ControlSocket()).Processes(ctx, false)
	var locked []id.Process
	for _, p := range ps.Processes {
		if p.Pinned && !p.Guest {
			locked = append(locked, processID(p))
		}
	}
	if err == nil {
		err = locks.Import(filepath.Join(conf.RunDir, locks.File), locked)
	}
	if err != nil {
		return fmt.Errorf("keep the locks for the next agent: %w; check them with mosixctl ps -a --state locked", err)
	}
	return nil
}
