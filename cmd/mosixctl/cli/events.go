package cli

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/id"
	"mosix/node/api"
)

// followLines is the number of past events that "events -f" prints first, like tail -f.
const followLines = 10

// eventFilter says which events the user wants to see.
type eventFilter struct {
	pid   id.HomePID // 0: events of all processes
	home  id.Node    // "": processes of any home
	since time.Time
	last  int // maximum number of events; -1: all
}

func (f eventFilter) apply(es []api.Event) []api.Event {
	// A "no move" event has no PID: it names processes only in its text.
	named := regexp.MustCompile(fmt.Sprintf(`(?i)\b%d@%s\b`, f.pid, regexp.QuoteMeta(string(f.home))))
	out := []api.Event{}
	for _, e := range es {
		about := (f.pid == 0 || e.PID == f.pid) && (f.home == "" || strings.EqualFold(string(e.Home), string(f.home))) ||
			f.pid != 0 && e.PID == 0 && named.MatchString(e.Text)
		if !about || time.UnixMilli(e.UnixMS).Before(f.since) {
			continue
		}
		out = append(out, e)
	}
	if f.last >= 0 && len(out) > f.last {
		out = out[len(out)-f.last:]
	}
	return out
}

// parseSince returns the time that s means: a duration before now, a time of today, or a date with
// a time.
func parseSince(s string, now time.Time) (time.Time, error) {
	if d, err := time.ParseDuration(s); err == nil && d >= 0 {
		return now.Add(-d), nil
	}
	for _, layout := range []string{"15:04", time.TimeOnly} {
		if t, err := time.ParseInLocation(layout, s, now.Location()); err == nil {
			return time.Date(now.Year(), now.Month(), now.Day(), t.Hour(), t.Minute(), t.Second(), 0, now.Location()), nil
		}
	}
	for _, layout := range []string{"2006-01-02 15:04", time.DateTime, time.DateOnly, time.RFC3339} {
		if t, err := time.ParseInLocation(layout, s, now.Location()); err == nil {
			return t, nil
		}
	}
	return time.Time{}, console.Usagef("--since %q: want a duration such as 10m, a time such as 14:30, or a date such as \"2026-12-01 14:30\"", s)
}

func (a *app) eventsCommand() *cobra.Command {
	var follow, allNodes, verbose bool
	var pid, since string
	last := -1
	c := a.JSONFlag(&cobra.Command{
		Use: "events [-f] [-n LINES] [--pid PID] [--since TIME]", Short: "Show what happened on this node, and why", Args: cobra.NoArgs,
		Long: `Show what happened on this node: decisions of the balancer with their reasons, moves, and commands
of the owner. If the balancer moves nothing for the same reason again, it reports this every five
minutes only. mosixctl why-not shows the current reason.

--verbose shows the arithmetic. With --json, events also include the data on which the balancer decided.`,
		Example: "  mosixctl events -f --pid 4711\n  mosixctl events --since 10m\n  mosixctl events -n 20",
		RunE: func(c *cobra.Command, _ []string) error {
			f := eventFilter{last: last}
			var err error
			if strings.HasPrefix(pid, "%") {
				ps, err := a.shellJob(pid)
				if err != nil {
					return err
				}
				f.pid = withoutDescendants(ps)[0].PID
			} else if pid != "" {
				if f.pid, f.home, err = id.ParsePID(pid); err != nil {
					return console.ExitWith(console.ExitUsage, fmt.Errorf("--pid: %w", err))
				}
			}
			if since != "" {
				if f.since, err = parseSince(since, time.Now()); err != nil {
					return err
				}
			}
			if c.Flags().Changed("lines") && last < 0 {
				return console.Usagef("--lines %d: want 0 or more", last)
			}
			if follow && last < 0 && since == "" {
				f.last = followLines
			}
			ctx, cancel := console.Interruptible(c.Context())
			defer cancel()
			return a.events(ctx, f, follow, allNodes, verbose)
		},
	})
	c.Flags().BoolVarP(&follow, "follow", "f", false, fmt.Sprintf("show the last %d events, and new ones as they happen", followLines))
	c.Flags().IntVarP(&last, "lines", "n", last, "number of events to show, the latest ones (default: all that mosixd remembers)")
	c.Flags().BoolVarP(&verbose, "verbose", "v", false, "show the figures behind decisions and moves")
	c.Flags().StringVar(&pid, "pid", "", "only events of this process; for a job such as %1, of its first process")
	c.Flags().StringVar(&since, "since", "", "only events after this time, or in this duration before now")
	c.Flags().Lookup("lines").DefValue = "0" // hide the default -1; the help text describes it
	a.allNodesFlag(c, &allNodes)
	return c
}

// newEvents returns the new events, oldest first. last has the sequence number of the latest known
// event of each node, and newEvents updates it.
func (a *app) newEvents(ctx context.Context, last map[id.Node]uint64, allNodes bool) (es api.Events, missing []api.Missing, err error) {
	nodes := []id.Node{a.Node}
	if allNodes {
		st, err := a.Client().Status(ctx)
		if err != nil {
			return es, nil, err
		}
		nodes = liveNodes(st)
	}
	type answer struct {
		events []api.Event
		err    error
	}
	answers := askNodes(nodes, func(n id.Node) answer {
		es, err := a.Client().At(n).Events(ctx, last[n])
		return answer{es.Events, err}
	})
	for _, n := range nodes {
		if err := answers[n].err; err != nil && !allNodes {
			return es, nil, err
		} else if err != nil {
			missing = append(missing, api.Missing{Node: n, Error: err.Error()})
		}
		for _, e := range answers[n].events {
			e.Node, last[n] = n, e.Seq
			es.Events = append(es.Events, e)
		}
	}
	if allNodes {
		slices.SortStableFunc(es.Events, func(a, b api.Event) int { return cmp.Compare(a.UnixMS, b.UnixMS) })
	}
	return es, missing, nil
}

// events prints the events that match f. With follow, it waits for new ones until ctx ends.
func (a *app) events(ctx context.Context, f eventFilter, follow, allNodes, verbose bool) error {
	for last, reported := map[id.Node]uint64{}, 0; ; f.last = -1 {
		es, missing, err := a.newEvents(ctx, last, allNodes)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		es.Events = f.apply(es.Events)
		if a.JSON && !follow {
			return cmp.Or(a.PrintJSON(es), missingError(missing))
		}
		for _, e := range es.Events {
			if a.JSON {
				err = a.PrintJSON(e)
			} else {
				if !verbose {
					e.Text = cmp.Or(e.Summary, e.Text)
				}
				if allNodes {
					e.Text = string(e.Node) + ": " + e.Text
				}
				_, err = fmt.Fprintf(a.Out, "%s  %-8s  %s\n", time.UnixMilli(e.UnixMS).Format("2006-01-02 15:04:05.000"), e.Kind, console.Printable(e.Text))
			}
			if err != nil {
				return err
			}
		}
		if !follow {
			return missingError(missing)
		}
		if len(missing) > reported {
			a.Complain(missingError(missing))
		}
		reported = len(missing)
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(500 * time.Millisecond):
		}
	}
}
