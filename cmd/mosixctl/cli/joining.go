package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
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

// ownConfig returns the configuration of this machine's agent. It fails unless the caller is root,
// because only root may make the machine a node.
func ownConfig(file string) (config.Config, error) {
	if os.Geteuid() != 0 {
		return config.Config{}, errors.New("only root can make this machine a node: use sudo")
	}
	return config.Load(file, file != config.Path)
}

// joinOptions are the flags of cluster join.
type joinOptions struct {
	file, name        string
	replace, ifNeeded bool
	wait              console.Span
	tokenUsed         func() // called as soon as the command does not need its token any more
}

// peerWait is how long a command waits until a started agent has found another node.
const peerWait = 15 * time.Second

func (a *app) clusterJoin() *cobra.Command {
	o := joinOptions{file: config.Path, wait: console.Span(peerWait)}
	c := a.JSONFlag(&cobra.Command{
		Use:   "join [-|TOKEN]",
		Short: "Make this machine a node of a cluster",
		Long: `Make this machine a node of the cluster that a token belongs to, and start its agent. "mosixctl cluster
init" and "mosixctl cluster token" print the token. Paste it when this command asks, or pass it on
standard input.

Other users can see a TOKEN that is an argument, with ps. So the command revokes such a token, also if
this machine cannot join.

The machine makes its own private key, which never leaves it.

The command waits until the agent has found another node. If it finds none, the command says why. Its
exit status is still 0, because the machine is admitted.

With --if-needed, a machine that is in the token's cluster is no error, also if the token is no longer
valid. The command completes an interrupted run, starts a stopped agent, or says "unchanged". A machine
that is in another cluster, has another name or was removed also needs --replace.`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			arg := "-"
			if len(args) > 0 {
				arg = args[0]
			}
			text, err := a.tokenText(arg)
			if err != nil {
				return err
			}
			t, err := admission.ParseToken(text)
			if err != nil {
				return console.Usagef("%w", err)
			}
			o.tokenUsed = func() {}
			if arg != "-" {
				o.tokenUsed = sync.OnceFunc(func() { a.revokeShown(c.Context(), t) })
			}
			defer o.tokenUsed()
			if o.wait < 0 {
				return console.Usagef("--wait %s: want a time such as 30s, or 0", &o.wait)
			}
			return a.join(c, t, o)
		},
	})
	configFlag(c, &o.file)
	ifNeededFlag(c, &o.ifNeeded)
	c.Flags().StringVar(&o.name, "name", "", "name of this node (default: the host name, or name in the configuration)")
	c.Flags().BoolVar(&o.replace, "replace", false, "leave the present cluster")
	c.Flags().Var(&o.wait, "wait", "how long to wait for another node")
	return c
}

// configFlag adds --config, which says where the configuration of the agent is.
func configFlag(c *cobra.Command, file *string) {
	c.Flags().StringVar(file, "config", *file, "configuration file of mosixd")
}

// joinResult is the output of cluster join --json.
type joinResult struct {
	Node      id.Node  `json:"node"`
	By        id.Node  `json:"by"`      // the node that admitted this machine; "" if an earlier run did that
	Members   []string `json:"members"` // addresses of the cluster's members
	Peers     int      `json:"peers"`   // number of other nodes that are alive
	Unchanged bool     `json:"unchanged"`
}

func (a *app) join(c *cobra.Command, t admission.Token, o joinOptions) error {
	conf, err := ownConfig(o.file)
	if err != nil {
		return err
	}
	rename := o.name != "" && o.name != conf.Name
	if rename {
		if err := identity.CheckName(id.Node(o.name)); err != nil {
			return console.Usagef("--name: %w", err)
		}
		conf.Name = o.name
	}
	ctx, stop := console.Interruptible(c.Context())
	defer stop()
	r := joinResult{Node: id.Node(conf.Name), Members: []string{}}
	if r.By, err = a.getAdmitted(ctx, t, conf, o); err != nil {
		return err
	}
	if r.By != "" {
		o.tokenUsed()
	}
	if rename {
		if err := setName(o.file, o.name); err != nil {
			return fmt.Errorf("this machine is admitted, but its name is not saved: %w; set name = %q in %s", err, o.name, o.file)
		}
	}
	started, err := a.runAgent(c, conf, o.file, o.ifNeeded, r.By != "")
	if err != nil {
		return fmt.Errorf("this machine is admitted as %s, but its agent does not run: %w", conf.Name, err)
	}
	wait := time.Duration(o.wait)
	if r.Unchanged = !rename && !started; r.Unchanged {
		wait = 0
	}
	for _, m := range admission.FormerMembers(conf.StateDir) {
		r.Members = append(r.Members, m.String())
	}
	st, err := a.awaitPeer(ctx, wait)
	if i := slices.IndexFunc(st.Warnings, isRemoval); i >= 0 && r.By == "" { // the agent has only now heard of it
		if !o.replace {
			return errors.New(st.Warnings[i].Text)
		}
		if err := a.controlAgent(c, "stop", o.file); err != nil {
			return err
		}
		o.ifNeeded = false
		return a.join(c, t, o)
	}
	if r.Peers = peers(st); err != nil {
		fmt.Fprintf(a.Err, "mosixctl: cannot tell whether the agent has found another node: %v\n", err)
	} else if r.Peers == 0 {
		a.sayWhyAlone(st, r.Members)
	}
	return console.Show(a.App, r, nil, func(r joinResult) error {
		if r.By == "" {
			a.printAlreadyMember(conf.Name, r.Unchanged)
		} else {
			fmt.Fprintf(a.Out, "%s is a node of the cluster now. mosixctl status shows all nodes.\n", conf.Name)
		}
		return nil
	})
}

// getAdmitted gets a certificate with the token, and returns the node that has signed it. It returns
// "" if o.ifNeeded is set and the present certificate serves.
func (a *app) getAdmitted(ctx context.Context, t admission.Token, conf config.Config, o joinOptions) (by id.Node, err error) {
	if old, err := identity.Admitted(conf.StateDir); err == nil && o.ifNeeded {
		ident, err := admission.Member(conf.StateDir, id.Node(conf.Name))
		switch {
		case err == nil && admission.FingerprintOf(ident.Authority) == t.Authority:
			return "", nil
		case o.replace:
		case err == nil:
			return "", fmt.Errorf("this machine is in another cluster than the token, as node %s. To leave that one, add --replace", old.Name)
		default:
			return "", fmt.Errorf("this machine has a certificate, but cannot use it: %w. To get a new one, add --replace", err)
		}
	} else if err == nil && !o.replace {
		return "", fmt.Errorf("this machine is already in a cluster, as node %s. To leave that one, add --replace", old.Name)
	}
	j, err := admission.Join(ctx, t, conf.StateDir, id.Node(conf.Name))
	if err == nil && j.Clock.Abs() > time.Minute {
		fmt.Fprintf(a.Err, "mosixctl: the clock of this machine differs by %v from that of %s: set it with NTP, or certificates end too early\n", j.Clock.Abs().Round(time.Second), j.By)
	}
	return j.By, err
}

func (a *app) printAlreadyMember(name string, unchanged bool) {
	if unchanged {
		fmt.Fprintf(a.Out, "unchanged: %s is a node of the cluster, and its agent runs.\n", name)
	} else {
		fmt.Fprintf(a.Out, "%s was admitted before. Its set-up is complete now, and its agent runs.\n", name)
	}
}

// awaitPeer returns the status when another node is alive, when this one knows of its own removal,
// or after limit.
func (a *app) awaitPeer(ctx context.Context, limit time.Duration) (api.Status, error) {
	for end := time.Now().Add(limit); ; time.Sleep(50 * time.Millisecond) {
		asking, cancel := context.WithTimeout(ctx, agentStart)
		st, err := a.Client().Status(asking)
		cancel()
		if err != nil || peers(st) > 0 || slices.ContainsFunc(st.Warnings, isRemoval) || !time.Now().Before(end) {
			return st, err
		}
	}
}

func isRemoval(w api.Warning) bool { return w.What == api.WarnRemoved }

// peers returns the number of other nodes that are alive.
func peers(st api.Status) int { return max(0, len(liveNodes(st))-1) }

// sayWhyAlone explains why the agent has found no other node. members are the addresses that it tries.
func (a *app) sayWhyAlone(st api.Status, members []string) {
	fmt.Fprintln(a.Err, "mosixctl: the agent has found no other node yet, and keeps trying.")
	if len(members) > 0 {
		fmt.Fprintf(a.Err, "  It has no contact with %s. Does an agent run there, and do both firewalls let that port through, for UDP and TCP?\n", strings.Join(members[:min(3, len(members))], ", "))
	}
	for _, w := range st.Warnings {
		fmt.Fprintln(a.Err, " ", console.Printable(w.Text))
	}
	fmt.Fprintln(a.Err, "  sudo mosixctl doctor checks more, here and on another node.")
}

// setName sets name in the configuration file of the agent, or in the drop-in that overrides it. It keeps
// all other lines.
func setName(file, name string) error {
	file, err := config.FileOf(file, "name")
	if err != nil {
		return err
	}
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
