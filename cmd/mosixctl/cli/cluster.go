package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/admission"
	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/internal/identity"
	"mosix/internal/replace"
	"mosix/node/api"
)

// clusterCommand returns the command "cluster", which makes clusters and adds nodes to them.
func (a *app) clusterCommand() *cobra.Command {
	c := &cobra.Command{Use: "cluster", Short: "Make a cluster and add nodes to it", Args: cobra.NoArgs}
	c.AddCommand(a.clusterInit(), a.clusterToken(), a.clusterJoin(), a.clusterLeave(), a.clusterNodes(), a.clusterRemove(), a.clusterPromote(), clusterAdmit())
	return c
}

func (a *app) clusterInit() *cobra.Command {
	file, ifNeeded := config.Path, false
	c := a.JSONFlag(&cobra.Command{
		Use:   "init [DIR]",
		Short: "Make a cluster, with this machine as its first node",
		Long: `Make a cluster with this machine as its first node, start the agent, and print the token with which
other machines join. This node then has the key of the cluster's authority, which admits nodes.

With DIR, make only an authority, and no node. Nodes join by "mosixctl cluster admit". So the key of
the authority can stay on a machine that is not a node. DIR gets three files:

  authority.key  signs the certificates of nodes; only "cluster admit" needs it
  authority.pub  lets nodes verify these certificates
  cluster.key    encrypts the membership messages between nodes

Everyone who has authority.key can admit nodes.

With --if-needed, a machine that is in a cluster is no error. The command completes an interrupted
run, starts a stopped agent, or says "unchanged". It prints a new token each time, if this node can
admit machines.`,
		Example: "  sudo mosixctl cluster init\n  mosixctl cluster init /root/mosix-authority",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) == 0 {
				return a.makeCluster(c, file, ifNeeded)
			}
			return a.makeAuthority(args[0], ifNeeded)
		},
	})
	configFlag(c, &file)
	ifNeededFlag(c, &ifNeeded)
	return c
}

// ifNeededFlag adds --if-needed. Without it, a repetition keeps its released exit status 1.
func ifNeededFlag(c *cobra.Command, ifNeeded *bool) {
	c.Flags().BoolVar(ifNeeded, "if-needed", false, `for scripts: do only what is missing, and succeed with "unchanged" if nothing is`)
}

// initResult is the output of cluster init --json. Its token is empty if this node cannot admit machines.
type initResult struct {
	api.Token
	Unchanged bool `json:"unchanged"`
}

// makeCluster makes a cluster with this machine as its first node.
func (a *app) makeCluster(c *cobra.Command, file string, ifNeeded bool) error {
	conf, err := ownConfig(file)
	if err != nil {
		return err
	}
	old, err := identity.Admitted(conf.StateDir)
	fresh := errors.Is(err, fs.ErrNotExist)
	switch {
	case fresh:
		if _, err = newAuthority(conf.StateDir, ifNeeded); err == nil {
			err = admit(conf.StateDir, conf.StateDir, id.Node(conf.Name), admission.Validity)
		}
	case err != nil:
	case !ifNeeded:
		err = fmt.Errorf("this machine is already in a cluster, as node %s. To add other machines to it, run: sudo mosixctl cluster token", old.Name)
	default:
		if _, err = admission.Member(conf.StateDir, id.Node(conf.Name)); err != nil {
			err = fmt.Errorf("this machine has a certificate, but cannot use it: %w. To begin again, first run: sudo mosixctl cluster leave --force", err)
		}
	}
	if err != nil {
		return err
	}
	started, err := a.runAgent(c, conf, file, ifNeeded, fresh)
	if err != nil {
		return fmt.Errorf("the cluster is made, but its agent does not run: %w", err)
	}
	r := initResult{Unchanged: !started}
	if _, err := identity.Deputy(conf.StateDir); errors.Is(err, fs.ErrNotExist) {
		fmt.Fprintf(a.Err, "mosixctl: no token, because %s cannot admit machines. mosixctl cluster nodes shows the nodes that can\n", conf.Name)
	} else if r.Token, err = a.Client().Token(c.Context(), api.TokenRequest{ValidSeconds: tokenValid.Seconds()}); err != nil {
		return err
	}
	return console.Show(a.App, r, nil, func(r initResult) error {
		if fresh {
			fmt.Fprintf(a.Out, "The cluster has one node, %s. ", conf.Name)
		} else {
			a.printAlreadyMember(conf.Name, r.Unchanged)
		}
		if r.Token.Token != "" {
			fmt.Fprint(a.Out, "To add a machine, install mosix there and run:\n\n")
			a.printToken(r.Token, 0)
		}
		return nil
	})
}

// authorityResult is the output of cluster init DIR --if-needed --json.
type authorityResult struct {
	Dir       string `json:"authority_dir"`
	Unchanged bool   `json:"unchanged"`
}

// makeAuthority makes an authority without a node.
func (a *app) makeAuthority(dir string, ifNeeded bool) error {
	changed, err := newAuthority(dir, ifNeeded)
	switch {
	case err != nil:
		return err
	case ifNeeded && a.JSON: // the released form prints text also with --json
		return a.PrintJSON(authorityResult{dir, !changed})
	case !changed:
		_, err = fmt.Fprintf(a.Out, "unchanged: the authority is in %s.\n", dir)
		return err
	}
	_, err = fmt.Fprintf(a.Out, `The authority is in %[1]s. To admit a node, for example n2:
  mosixctl cluster admit --authority %[1]s --state-dir ./for-n2 n2
Then copy the files in ./for-n2 to /var/lib/mosix on that node.
`, dir)
	return err
}

// newAuthority makes an authority and a cluster key in dir. If keep is set, an authority there is no
// error, and only a missing cluster key is made.
func newAuthority(dir string, keep bool) (changed bool, err error) {
	clusterKey := filepath.Join(dir, identity.ClusterKeyFile)
	if _, err = identity.LoadAuthority(dir); !keep || errors.Is(err, fs.ErrNotExist) {
		_, err = identity.NewAuthority(dir)
	} else if isFile(clusterKey) {
		return false, err
	}
	if err != nil {
		return false, err
	}
	return true, identity.NewClusterKey(clusterKey)
}

func clusterAdmit() *cobra.Command {
	var authorityDir, stateDir string
	valid := console.Span(admission.Validity)
	var replace bool
	c := &cobra.Command{
		Use:   "admit --authority DIR [--state-dir DIR] NAME",
		Short: "Admit a node: write its certificate and keys into its state directory",
		Long: `Admit the node NAME: sign a certificate for the key in its state directory, and copy authority.pub
and cluster.key there. If the directory has no key yet, make one.

Run this on the node itself. Or run it on the machine that has the authority, with a new directory
as --state-dir, and move that directory to the node.

To renew a certificate, admit the node again. A running mosixd uses the new one within seconds.
If the state directory belongs to another node, the command fails.`,
		Example: "  mosixctl cluster admit --authority /mnt/usb/mosix-authority $(hostname)\n" +
			"  mosixctl cluster admit --authority ./authority --state-dir ./for-n2 n2",
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if valid <= 0 {
				return console.Usagef("--valid %s: want a time from now on, such as 365d", &valid)
			}
			name := id.Node(args[0])
			old, err := identity.Admitted(stateDir)
			had := err == nil
			if had && old.Name != name && !replace {
				return fmt.Errorf("%s belongs to the node %s; with the certificate of %s, its mosixd would not start. "+
					"To admit another machine, use a new directory (--state-dir ./for-%[3]s) and move it to that machine. To rename this machine, add --replace",
					stateDir, old.Name, name)
			}
			if err := admit(authorityDir, stateDir, name, time.Duration(valid)); err != nil {
				return err
			}
			fmt.Fprintf(c.OutOrStdout(), "%s is admitted until %s.\n", name, time.Now().Add(time.Duration(valid)).Format(time.DateOnly))
			if pub, err := identity.LoadAuthority(authorityDir); had && err == nil && errors.Is(old.Verify(pub.Public(), time.Now()), identity.ErrForged) {
				fmt.Fprintf(c.OutOrStdout(), "It was in another cluster before: restart mosixd on it.\n")
			}
			if conf, err := config.Load(config.Path, false); err == nil && stateDir == conf.StateDir && conf.Name != string(name) {
				fmt.Fprintf(c.ErrOrStderr(), "mosixctl: this machine is configured as node %s. Set name = %q in %s, or mosixd will not start\n", conf.Name, name, config.Path)
			}
			return nil
		},
	}
	f := c.Flags()
	f.StringVar(&authorityDir, "authority", "", "directory of the authority (see cluster init)")
	f.StringVar(&stateDir, "state-dir", config.Default().StateDir, "state directory of mosixd on the node")
	f.Var(&valid, "valid", "how long the certificate is valid")
	f.BoolVar(&replace, "replace", false, "rename: take over a state directory that belongs to another node")
	_ = c.MarkFlagRequired("authority") // fails only if the flag does not exist
	return c
}

func admit(authorityDir, stateDir string, name id.Node, valid time.Duration) error {
	authority, err := identity.LoadAuthority(authorityDir)
	if err != nil {
		return err
	}
	secret, err := os.ReadFile(filepath.Join(authorityDir, identity.ClusterKeyFile))
	if err != nil {
		return fmt.Errorf("admit %s: read the cluster key that belongs to the authority: %w", name, err)
	}
	if err := os.MkdirAll(stateDir, 0o700); err != nil {
		return fmt.Errorf("admit %s: make its state directory: %w", name, err)
	}
	if err := authority.Admit(stateDir, name, valid); err != nil {
		return err
	}
	if err := replace.File(filepath.Join(stateDir, identity.ClusterKeyFile), secret, 0o600); err != nil {
		return fmt.Errorf("admit %s: write the cluster key: %w", name, err)
	}
	return nil
}
