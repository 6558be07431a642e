package cli

import (
	"cmp"
	"context"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/id"
	"mosix/node/api"
	"mosix/node/control"
)

// processFilter selects rows of ps. A row must match at least one value in each non-empty list.
type processFilter struct{ users, nodes, names, states []string }

var processStates = []string{api.ProcessHome, api.ProcessMoving, api.ProcessAway, "locked", "silent"}

func (f *processFilter) flags(c *cobra.Command) {
	c.Flags().StringSliceVarP(&f.users, "user", "u", nil, "only processes of these `USERS`")
	c.Flags().StringSliceVar(&f.nodes, "on", nil, "only processes that run on these `NODES`")
	c.Flags().StringSliceVarP(&f.names, "name", "C", nil, "only programs, containers and services with these `NAMES`; * and ? work as in a shell")
	c.Flags().StringSliceVar(&f.states, "state", nil, "only processes in these `STATES`: "+strings.Join(processStates, ", "))
}

func (f processFilter) check() error {
	for _, s := range f.states {
		if s == api.ProcessEnded {
			return console.Usagef("--state %s: mosixctl explain --ended lists those", s)
		} else if !slices.Contains(processStates, s) {
			return console.Usagef("--state %s: want one of %s", s, strings.Join(processStates, ", "))
		}
	}
	return nil
}

func (f processFilter) matches(p api.Process) bool {
	fits := func(list []string, ok func(string) bool) bool { return len(list) == 0 || slices.ContainsFunc(list, ok) }
	return fits(f.users, func(u string) bool {
		uid, err := strconv.ParseUint(u, 10, 32)
		if err != nil || u == p.User {
			return u == p.User
		}
		account, ok := control.AccountOf(uint32(uid))
		return ok && account.Name == p.User
	}) &&
		fits(f.nodes, func(n string) bool {
			return n == api.ToHome && p.Where == p.Home || api.FindNode([]api.Node{{Name: p.Where}}, n) == 0
		}) &&
		fits(f.names, func(n string) bool { return isCalled(p, n) }) &&
		fits(f.states, func(s string) bool { return slices.Contains(strings.Split(processState(p), ","), s) })
}

// isCalled reports whether pattern matches the name of a process. The kernel cuts names after 15
// bytes, so the first word of the command counts too. So do its container and its unit.
func isCalled(p api.Process, pattern string) bool {
	program, _, _ := strings.Cut(p.Command, " ")
	return !p.Hidden && slices.ContainsFunc([]string{p.Name, program, path.Base(program), p.Container, p.Unit, strings.TrimSuffix(p.Unit, ".service")}, func(name string) bool {
		ok, _ := path.Match(pattern, name) // a malformed pattern is compared literally below
		return name != "" && (ok || pattern == name)
	})
}

// processHelp explains the arguments of eachProcess.
const processHelp = `A PROCESS is a PID, the name of a program, container or service, or a job of your shell such as %1.
A name means all your processes of that name; for root, those of all users. Add @NODE to a PID or a
name if the process was started on another node. With --json, each process gets one JSON object.`

// eachProcess calls do for each process named in words. It continues after an error. The exit
// status is that of the first error.
func (a *app) eachProcess(ctx context.Context, words []string, do func(id.Process) error) error {
	var all []id.Process
	seen := map[id.Process]bool{}
	for _, w := range words {
		ps, err := a.findProcesses(ctx, w)
		if err != nil {
			return err
		}
		for _, p := range ps {
			if !seen[p] {
				all, seen[p] = append(all, p), true
			}
		}
	}
	code := console.ExitOK
	for _, p := range all {
		err := do(p)
		if err == nil {
			continue
		}
		if len(all) == 1 || ctx.Err() != nil || console.Status(err) == console.ExitUnreachable {
			return err
		}
		if console.HasMessage(err) {
			a.Complain(err)
		}
		code = cmp.Or(code, console.Status(err))
	}
	return console.ExitWith(code, nil)
}

// findProcesses returns the processes that one argument names. An empty Home means the node that
// app.client talks to.
func (a *app) findProcesses(ctx context.Context, word string) (out []id.Process, err error) {
	pid, home, err := id.ParsePID(word)
	name, node, _ := strings.Cut(word, "@")
	switch {
	case err == nil:
		return []id.Process{{PID: pid, Home: home}}, nil
	case strings.Trim(name, "-0123456789") == "":
		return nil, console.ExitWith(console.ExitUsage, err)
	case word[0] == '%' && (a.Node == "" || len(a.ShellJobs) > 0):
		return a.shellJob(word)
	}
	ps, err := a.Client().At(cmp.Or(id.Node(node), a.Node)).Processes(ctx, true)
	if err != nil {
		return nil, err
	}
	for _, p := range ps.Processes {
		if !p.Guest && isCalled(p, name) {
			out = append(out, id.Process{PID: p.PID, Home: id.Node(node)})
		}
	}
	if len(out) == 0 {
		return nil, console.Usagef("%q is not a process id, and none of your processes has this name", word)
	}
	return out, nil
}

// findAncestors is like findProcesses, but leaves out the descendants in a job of the shell.
func (a *app) findAncestors(ctx context.Context, word string) ([]id.Process, error) {
	ps, err := a.findProcesses(ctx, word)
	if strings.HasPrefix(word, "%") {
		ps = withoutDescendants(ps)
	}
	return ps, err
}
