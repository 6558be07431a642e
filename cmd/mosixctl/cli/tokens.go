package cli

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/admission"
	"mosix/internal/config"
	"mosix/internal/kern"
	"mosix/node/api"
)

// tokenValid is how long a token is valid, unless the administrator says otherwise.
const tokenValid = 24 * time.Hour

// printToken says how to join with t. Only a token for one machine is an argument: ps and sudo's log show that.
func (a *app) printToken(t api.Token, machines int) {
	if machines == 1 {
		fmt.Fprintf(a.Out, "  sudo mosixctl cluster join %s\n\n", t.Token)
	} else {
		fmt.Fprintf(a.Out, "  sudo mosixctl cluster join\n\nPaste this token when it asks:\n\n  %s\n\n", t.Token)
	}
	who := "Any number of machines"
	if machines > 0 {
		who = "At most " + console.Count(machines, "machine")
	}
	fmt.Fprintf(a.Out, "%s can join with it until %s. Keep it secret until then: it admits machines.\n", who, time.UnixMilli(t.ExpiresUnixMS).Format(time.DateTime))
	if t.ID != "" {
		fmt.Fprintf(a.Out, "To revoke it: sudo mosixctl cluster token revoke %s\n", t.ID)
	}
}

func (a *app) clusterToken() *cobra.Command {
	valid := console.Span(tokenValid)
	var req api.TokenRequest
	c := a.JSONFlag(&cobra.Command{
		Use:   "token",
		Short: "Print a token with which other machines join the cluster; list and revoke tokens",
		Long: `Print a token with which other machines join the cluster, until it expires. With --machines 1, the token
is a part of the printed command. Run this as root on the node where the cluster was made, or on a
promoted one.`,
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
	c.AddCommand(a.tokenList(), a.tokenRevoke())
	return c
}

func (a *app) tokenList() *cobra.Command {
	return a.JSONFlag(&cobra.Command{
		Use:   "list",
		Short: "List the valid tokens that this node has made",
		Long: `List the valid tokens that this node has made, the oldest first. MACHINES says how many machines can
still join with one. The tokens themselves are not stored, so they cannot be shown. Root only.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			ts, err := a.Client().Tokens(c.Context())
			return console.Show(a.App, ts, err, a.printTokens)
		},
	})
}

func (a *app) printTokens(ts api.Tokens) error {
	t := console.Table{Columns: []console.Column{{Title: "ID"}, {Title: "MACHINES"}, {Title: "MADE"}, {Title: "EXPIRES"}}}
	for _, x := range ts.Tokens {
		machines := "any"
		if x.Machines > 0 {
			machines = strconv.Itoa(x.Machines)
		}
		t.Add(x.ID, machines, time.UnixMilli(x.MadeUnixMS).Format(time.DateTime), time.UnixMilli(x.ExpiresUnixMS).Format(time.DateTime))
	}
	return t.Print(a.Out, a.Width)
}

func (a *app) tokenRevoke() *cobra.Command {
	return a.JSONFlag(&cobra.Command{
		Use:     "revoke ID|TOKEN",
		Aliases: []string{"delete"}, // as in kubeadm
		Short:   "Revoke a token that this node has made",
		Long: `Revoke a token. Run this as root on the node that has made it. Machines that have joined with it stay
in the cluster. With - as the argument, the token is read from standard input.

Exit status: 0 if the token is revoked, 1 if this node has no such token.`,
		Example: "  sudo mosixctl cluster token revoke 20926f2f9fb8",
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			text, err := a.tokenText(args[0])
			if err != nil {
				return err
			}
			tokenID, err := admission.ParseID(text)
			if err != nil {
				return console.Usagef("%w", err)
			}
			t, err := a.Client().Revoke(c.Context(), api.RevokeRequest{ID: tokenID})
			return console.Show(a.App, t, err, func(t api.ListedToken) error {
				_, err := fmt.Fprintf(a.Out, "Token %s is revoked. Machines that have joined with it stay in the cluster.\n", t.ID)
				return err
			})
		},
	})
}

// revokeShown revokes a token that was an argument of this process, unless it is used up.
func (a *app) revokeShown(ctx context.Context, t admission.Token) {
	const why = "other users could see the token, because it was an argument"
	wasValid, err := admission.Revoke(ctx, t)
	if err != nil {
		fmt.Fprintf(a.Err, "mosixctl: %s, and it is not revoked: %v\n", why, err)
		fmt.Fprintf(a.Err, "  Run on the node that has made it: sudo mosixctl cluster token revoke %s\n", t.Secret.ID())
	} else if wasValid {
		fmt.Fprintf(a.Err, "mosixctl: %s, so it is revoked now.\n", why)
		fmt.Fprintln(a.Err, "  sudo mosixctl cluster token makes a new one. Without an argument, this command asks for it.")
	}
}

// tokenText returns arg, or the standard input if arg is "-". From a terminal it reads one line.
func (a *app) tokenText(arg string) (string, error) {
	if arg != "-" {
		return arg, nil
	}
	in := io.LimitReader(a.In, 4096)
	f, isFile := a.In.(*os.File)
	if !isFile || !kern.IsTerminal(f) {
		b, err := io.ReadAll(in)
		return pastedToken(b), err
	}
	fmt.Fprint(a.Err, "Paste the token, and press Enter: ")
	lines := bufio.NewScanner(in)
	lines.Scan()
	return pastedToken(lines.Bytes()), lines.Err()
}

// pastedToken returns the token in b. That is all of b, or the argument of a printed join command.
func pastedToken(b []byte) string {
	text := config.Text(b)
	_, argument, isCommand := strings.Cut(text, "mosixctl cluster join ")
	if isCommand {
		return argument
	}
	return text
}
