package sim

import (
	"fmt"
	"runtime/debug"
	"time"

	"github.com/spf13/cobra"

	"mosix/balancer"
	"mosix/balancer/sim"
	"mosix/cmd/mosixctl/cli/console"
	"mosix/cmd/mosixctl/queue"
	"mosix/internal/id"
	"mosix/node/api"
)

// officeReport is the output of sim office --json.
type officeReport struct {
	Results []sim.OfficeResult `json:"results"` // one for each seed
}

type officeFlags struct {
	office        sim.Office
	memory, links string
	seeds         []uint
}

func (a *app) officeCommand() *cobra.Command {
	var f officeFlags
	c := a.JSONFlag(&cobra.Command{
		Use:   "office [flags]",
		Short: "Predict how many cores one home can keep busy",
		Long: `Simulate one home whose endless workers spread over idle hosts. Moves and copies share home's link,
and need CPU time of the agents. The policy and the budget are those of mosixd. Memory is never short.

Cores, link and agent are means of the second half of the run. Jobs for --job:
  quiet  programs without output
  log    programs that write a line to a file after each task
  queue  the same, started by mosixctl run --queue
  pool   the workers of a Python Pool`,
		Example: `  mosixctl sim office --job log --memory 100MiB --task 1s
  mosixctl sim office --job pool --memory 50MiB --protect=false --nodes 20 --links 10gige`,
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			r, err := f.simulate()
			if err != nil {
				return console.ExitWith(console.ExitUsage, err) // simulate only fails on wrong flags
			}
			return console.Show(a.App, r, nil, a.printOffice)
		},
	})
	fl, o := c.Flags(), &f.office
	fl.IntVar(&o.Nodes, "nodes", 7, "number of nodes, including home")
	fl.IntVar(&o.HomeCPUs, "home-cpus", 8, "number of processors of home")
	fl.IntVar(&o.CPUs, "cpus", 16, "number of processors of each host")
	fl.StringVar(&f.links, "links", "gige", "links of the nodes, home first, separated by commas and repeated for the other nodes: "+sim.LinkNames)
	fl.Float64Var(&o.AgentCPUs, "agent-cpus", 0, "number of real processors that all agents share, as in a lab; 0: each uses those of its node")
	fl.StringVar(&o.Job, "job", sim.LogJob, "kind of the workers: quiet, log, queue or pool")
	fl.IntVar(&o.Workers, "workers", 0, "number of workers; 0: one for each processor")
	fl.StringVar(&f.memory, "memory", "0", "memory that a worker fills in its first CPU second")
	fl.DurationVar(&o.Rewrite, "rewrite", 5*time.Second, "CPU time in which a worker rewrites that memory")
	fl.DurationVar(&o.Task, "task", 5*time.Second, "CPU time of a task")
	fl.BoolVar(&o.Protect, "protect", true, "home keeps copies of its guests")
	fl.DurationVar(&o.Duration, "duration", 5*time.Minute, "simulated time")
	fl.UintSliceVar(&f.seeds, "seed", []uint{1}, "random seeds, separated by commas; each gives one run")
	return c
}

func (f officeFlags) simulate() (r officeReport, err error) {
	o := f.office
	o.Memory, err = sim.Bytes(f.memory)
	if err != nil {
		return r, fmt.Errorf("--memory: %w", err)
	}
	o.Links, err = sim.ParseLinks(f.links)
	if err != nil {
		return r, fmt.Errorf("--links: %w", err)
	}
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // a large cluster makes much garbage
	for _, seed := range f.seeds {
		o.Seed, o.Queue = uint64(seed), &pacedQueue{}
		result, err := sim.RunOffice(o)
		if err != nil {
			return r, err
		}
		r.Results = append(r.Results, result)
	}
	return r, nil
}

func (a *app) printOffice(r officeReport) error {
	var t console.Table
	for _, title := range []string{"SEED", "CORES THAT WORK", "AWAY", "LINK IN", "LINK OUT", "AGENT CORES", "MOVES", "FAILED"} {
		t.Columns = append(t.Columns, console.Column{Title: title, Right: true})
	}
	for _, x := range r.Results {
		t.Add(fmt.Sprint(x.Seed), fmt.Sprintf("%.1f of %d", x.WorkingCores, x.Cores), fmt.Sprint(x.Away), fmt.Sprintf("%.0f%%", 100*x.LinkIn),
			fmt.Sprintf("%.0f%%", 100*x.LinkOut), fmt.Sprintf("%.2f", x.AgentCores), fmt.Sprint(x.Moves), fmt.Sprint(x.FailedMoves))
	}
	return t.Print(a.Out, a.Width)
}

// pacedQueue implements sim.Queue with the rules of mosixctl run --queue.
type pacedQueue struct {
	room  queue.Room
	pace  queue.Pace
	most  int
	moves []api.Move
}

func (q *pacedQueue) Survey(nodes []balancer.Node, jobs []int, leaving int, now time.Time) {
	q.room.Leaving = leaving
	var status []api.Node
	running := map[id.Node]int{"": jobs[0]}
	for i, n := range nodes {
		status = append(status, api.Node{Name: n.Name, Self: i == 0, State: api.NodeAlive, Load: n.Mean, CPUs: n.CPUs, Speed: n.Speed})
		if i > 0 {
			running[n.Name] = jobs[i]
		}
	}
	q.most = q.room.Limit(status, running, now)
}

func (q *pacedQueue) Left(took time.Duration) {
	q.moves = append(q.moves, api.Move{Result: api.ResultMoved, TotalMS: api.Milliseconds(took)})
}

func (q *pacedQueue) Limit(now time.Time) int {
	return q.pace.Limit(q.room.AtOnce, q.most, queue.GapAfter(q.moves), now)
}
