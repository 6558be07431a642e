package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/admission"
	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/internal/identity"
	"mosix/node/api"
	"mosix/node/control"
)

func (a *app) clusterLeave() *cobra.Command {
	file, ifNeeded := config.Path, false
	var req api.LeaveRequest
	c := a.JSONFlag(&cobra.Command{
		Use:   "leave",
		Short: "Take this machine out of its cluster",
		Long: `Take this machine out of its cluster. Root only.

Its guests go home, and its own processes come home. If one cannot, the machine stays in the cluster.
Then the other nodes remove it, which revokes all tokens. Its agent stops, and does not start at boot.
Its keys are deleted; the key of the cluster's authority is only moved aside. The configuration and
the history of jobs stay. "mosixctl cluster join" and "mosixctl cluster init" work as on a new machine.

Without --force, the command refuses in these cases:
  - This is the last running node that can admit machines and renew certificates.
  - This promoted node has signed the certificate of a machine that cannot get a new one now.
  - The agent does not run.

With --if-needed, a machine that is in no cluster is no error: the command says "unchanged". It also
completes an interrupted run, and starts a stopped agent in order to leave.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return a.leave(c, file, req, ifNeeded) },
	})
	configFlag(c, &file)
	ifNeededFlag(c, &ifNeeded)
	c.Flags().BoolVar(&req.Force, "force", false, "also if other machines depend on this one, or if no agent runs")
	return c
}

// leaveResult is the output of cluster leave --json.
type leaveResult struct {
	api.Departure
	Unchanged bool `json:"unchanged"`
}

func (a *app) leave(c *cobra.Command, file string, req api.LeaveRequest, ifNeeded bool) error {
	if c.Flags().Changed("socket") {
		return console.Usagef("--socket does not apply: name the agent by --config")
	}
	if os.Geteuid() != 0 {
		return errors.New("only root can take this machine out of its cluster: use sudo")
	}
	conf, err := config.Load(file, file != config.Path)
	if err != nil {
		return err
	}
	cert, err := identity.Admitted(conf.StateDir)
	outside := errors.Is(err, fs.ErrNotExist)
	d := api.Departure{Removed: api.Removed{Node: cmp.Or(cert.Name, id.Node(conf.Name))}} // the certificate may be damaged
	a.Socket = conf.ControlSocket()
	_, err = control.AgentPID(a.Socket)
	switch runs := err == nil; {
	case outside && !ifNeeded:
		return errors.New("this machine is not in a cluster")
	case runs:
		d, err = a.emptyAndTell(c, req)
	case outside:
		return console.Show(a.App, leaveResult{d, true}, nil, func(leaveResult) error {
			_, err := fmt.Fprintln(a.Out, "unchanged: this machine is not in a cluster.")
			return err
		})
	case req.Force, ifNeeded && admission.PartlyForgotten(conf.StateDir):
		err = nil
	case ifNeeded:
		if err = a.startToLeave(c, file); err == nil {
			d, err = a.emptyAndTell(c, req)
		}
	default:
		return errors.New("no agent answers, and only an agent can bring processes home and tell the other nodes. " +
			"Start it: sudo mosixctl agent start. To leave without it, add --force: processes that are still away are then lost")
	}
	if err != nil {
		return err
	}
	err = a.controlAgent(c, "stop", file)
	if ctx := c.Context(); err == nil && file == config.Path && hasUnit(ctx) {
		err = systemctl(ctx, "disable", "--quiet", agentUnit)
	}
	if err == nil {
		d.AuthorityDir, err = admission.Forget(conf.StateDir)
	}
	if err != nil {
		return fmt.Errorf("%s has not left completely: %w. Repeat the command with --force", d.Node, err)
	}
	return console.Show(a.App, leaveResult{d, false}, nil, func(leaveResult) error { return a.printDeparture(d) })
}

// startToLeave starts the agent, and waits for another node that it can tell.
func (a *app) startToLeave(c *cobra.Command, file string) error {
	err := a.controlAgent(c, "start", file)
	if err == nil {
		_, err = a.awaitPeer(c.Context(), peerWait)
	}
	if err != nil {
		return fmt.Errorf("cannot start the agent, which brings processes home and tells the other nodes: %w. "+
			"To leave without it, add --force: processes that are still away are then lost", err)
	}
	return nil
}

// emptyAndTell has the agent send all processes home, and tell the other nodes.
func (a *app) emptyAndTell(c *cobra.Command, req api.LeaveRequest) (api.Departure, error) {
	ctx, cancel := console.Interruptible(c.Context())
	defer cancel()
	stop := a.followEvacuation(ctx)
	d, err := a.Client().Leave(ctx, req)
	stop()
	if err != nil && ctx.Err() != nil {
		return d, errors.New("interrupted: moves that have begun continue. Repeat the command to leave the cluster")
	}
	return d, err
}

func (a *app) printDeparture(d api.Departure) error {
	if d.Moved > 0 {
		fmt.Fprintf(a.Out, "%s went home.\n", console.Count(d.Moved, "process"))
	}
	fmt.Fprintf(a.Out, "%s has left the cluster, and its agent is stopped.\n", d.Node)
	a.printRecertified(d.Removed)
	if !d.Told {
		fmt.Fprintf(a.Out, "No other node could be told. So that they stop listing it, run this on one that can admit machines:\n\n  sudo mosixctl cluster remove %s\n\n", shellWord(string(d.Node)))
	}
	if d.AuthorityDir != "" {
		fmt.Fprintf(a.Out, "The key of the cluster's authority is now %s.\nIt can still admit machines, and only it can promote nodes. Move it to the state directory of another node, or delete it.\n",
			filepath.Join(d.AuthorityDir, identity.AuthorityKeyFile))
	}
	_, err := fmt.Fprintln(a.Out, "To join again, use a new token: sudo mosixctl cluster join")
	return err
}

// shellWord quotes a node's name for a shell, if it needs that.
func shellWord(name string) string {
	if plainWord.MatchString(name) {
		return name
	}
	return "-- '" + strings.ReplaceAll(name, "'", `'\''`) + "'"
}

var plainWord = regexp.MustCompile(`^\w[\w.-]*$`)
