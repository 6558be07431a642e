package cli

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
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

// tokenValid is how long a token is valid, unless the administrator says otherwise.
const tokenValid = 24 * time.Hour

// makeCluster makes a cluster with this machine as its first node.
func (a *app) makeCluster(c *cobra.Command, file string) error {
	conf, err := ownConfig(file)
	if err != nil {
		return err
	}
	old, err := identity.Admitted(conf.StateDir)
	if err == nil {
		return fmt.Errorf("this machine is already in a cluster, as node %s. To add other machines to it, run: sudo mosixctl cluster token", old.Name)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := newAuthority(conf.StateDir); err != nil {
		return err
	}
	if err := admit(conf.StateDir, conf.StateDir, id.Node(conf.Name), admission.Validity); err != nil {
		return err
	}
	if err := a.startAgent(c, conf, file); err != nil {
		return fmt.Errorf("the cluster is made, but its agent does not run: %w", err)
	}
	t, err := a.Client().Token(c.Context(), api.TokenRequest{ValidSeconds: tokenValid.Seconds()})
	if err != nil {
		return err
	}
	return console.Show(a.App, t, nil, func(t api.Token) error {
		fmt.Fprintf(a.Out, "The cluster has one node, %s. To add a machine, install mosix there and run:\n\n", conf.Name)
		a.printToken(t, 0)
		return nil
	})
}

// ownConfig returns the configuration of this machine's agent. It fails unless the caller is root,
// because only root may make the machine a node.
func ownConfig(file string) (config.Config, error) {
	if os.Geteuid() != 0 {
		return config.Config{}, errors.New("only root can make this machine a node: use sudo")
	}
	return config.Load(file, file != config.Path)
}

func (a *app) printToken(t api.Token, machines int) {
	fmt.Fprintf(a.Out, "  sudo mosixctl cluster join %s\n\n", t.Token)
	who := "Any number of machines"
	if machines > 0 {
		who = "At most " + console.Count(machines, "machine")
	}
	fmt.Fprintf(a.Out, "%s can join with it until %s. Keep it secret until then: it admits machines.\n", who, time.UnixMilli(t.ExpiresUnixMS).Format(time.DateTime))
}

func (a *app) clusterToken() *cobra.Command {
	valid := console.Span(tokenValid)
	var req api.TokenRequest
	c := a.JSONFlag(&cobra.Command{
		Use:   "token",
		Short: "Print a line with which other machines join the cluster",
		Long: `Print a line with which other machines join the cluster. It works until the token expires. Run this as
root on the node where the cluster was made.`,
		Example: "  sudo mosixctl cluster token --valid 1h --machines 1",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if valid <= 0 || req.Machines < 0 {
				return console.Usagef("--valid %s --machines %d: want a time from now on, and 0 or more machines", &valid, req.Machines)
			}
			req.ValidSeconds = time.Duration(valid).Seconds()
			t, err := a.Client().Token(c.Context(), req)
			return console.Show(a.App, t, err, func(t api.Token) error {
				a.printToken(t, req.Machines)
				return nil
			})
		},
	})
	c.Flags().Var(&valid, "valid", "how long machines can join with it")
	c.Flags().IntVar(&req.Machines, "machines", 0, "how many machines can join with it (0: any number)")
	c.Flags().StringVar(&req.Address, "address", "", "HOST:PORT at which they reach this node, if not by its own address")
	return c
}

func (a *app) clusterJoin() *cobra.Command {
	file, name, replace := config.Path, "", false
	c := a.JSONFlag(&cobra.Command{
		Use:   "join TOKEN",
		Short: "Make this machine a node of a cluster",
		Long: `Make this machine a node of the cluster that TOKEN belongs to, and start its agent. "mosixctl cluster
init" and "mosixctl cluster token" print the token. With - as TOKEN, it is read from standard input, so
other users of this machine cannot see it in the list of processes.

The machine makes its own private key, which never leaves it.`,
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			text := args[0]
			if text == "-" {
				b, err := io.ReadAll(io.LimitReader(a.In, 4096))
				if err != nil {
					return err
				}
				text = string(b)
			}
			t, err := admission.ParseToken(text)
			if err != nil {
				return console.Usagef("%w", err)
			}
			return a.join(c, t, file, name, replace)
		},
	})
	configFlag(c, &file)
	c.Flags().StringVar(&name, "name", "", "name of this node (default: the host name, or name in the configuration)")
	c.Flags().BoolVar(&replace, "replace", false, "leave the present cluster")
	return c
}

// configFlag adds --config, which says where the configuration of the agent is.
func configFlag(c *cobra.Command, file *string) {
	c.Flags().StringVar(file, "config", *file, "configuration file of mosixd")
}

// joinResult is the output of cluster join --json.
type joinResult struct {
	Node    id.Node  `json:"node"`
	By      id.Node  `json:"by"`      // the node that admitted this machine
	Members []string `json:"members"` // addresses of the cluster's members
}

func (a *app) join(c *cobra.Command, t admission.Token, file, name string, replace bool) error {
	conf, err := ownConfig(file)
	if err != nil {
		return err
	}
	rename := name != "" && name != conf.Name
	if rename {
		if err := identity.CheckName(id.Node(name)); err != nil {
			return console.Usagef("--name: %w", err)
		}
		conf.Name = name
	}
	if old, err := identity.Admitted(conf.StateDir); err == nil && !replace {
		return fmt.Errorf("this machine is already in a cluster, as node %s. To leave that one, add --replace", old.Name)
	}
	ctx, stop := console.Interruptible(c.Context())
	defer stop()
	j, err := admission.Join(ctx, t, conf.StateDir, id.Node(conf.Name))
	if err != nil {
		return err
	}
	if rename {
		if err := setName(file, name); err != nil {
			return fmt.Errorf("this machine is admitted, but its name is not saved: %w; set name = %q in %s", err, name, file)
		}
	}
	if err := admission.SaveMembers(conf.StateDir, j.Members); err != nil {
		return err
	}
	if j.Clock.Abs() > time.Minute {
		fmt.Fprintf(a.Err, "mosixctl: the clock of this machine differs by %v from that of %s: set it with NTP, or certificates end too early\n", j.Clock.Abs().Round(time.Second), j.By)
	}
	if err := a.startAgent(c, conf, file); err != nil {
		return fmt.Errorf("this machine is admitted as %s, but its agent does not run: %w", conf.Name, err)
	}
	return console.Show(a.App, joinResult{id.Node(conf.Name), j.By, j.Members}, nil, func(joinResult) error {
		fmt.Fprintf(a.Out, "%s is a node of the cluster now. mosixctl status shows all nodes.\n", conf.Name)
		return nil
	})
}

// setName sets name in the configuration file of the agent. It keeps all other lines.
func setName(file, name string) error {
	b, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	line := fmt.Sprintf("name = %q", name)
	lines := strings.Split(config.Text(b), "\n")
	for i, l := range lines {
		key, _, ok := strings.Cut(l, "=")
		if strings.HasPrefix(strings.TrimSpace(l), "[") {
			break // later keys belong to a TOML table, not to the top level
		}
		if ok && strings.Trim(key, " \t\"'") == "name" {
			lines[i] = line
			return writeConfig(file, strings.Join(lines, "\n"))
		}
	}
	return writeConfig(file, line+"\n"+strings.Join(lines, "\n"))
}

func writeConfig(file, text string) error {
	mode := fs.FileMode(0o644)
	if fi, err := os.Stat(file); err == nil {
		mode = fi.Mode().Perm()
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	return replace.File(file, []byte(text), mode)
}
