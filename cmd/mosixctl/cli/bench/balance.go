package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"mosix/balancer"
	"mosix/balancer/sim"
	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
)

// balanceReport is the output of bench balance --json.
type balanceReport struct {
	Policy    string       `json:"policy"`
	Seed      uint64       `json:"seed"`
	CPUs      []float64    `json:"cpus"` // number of processors of each node
	Jobs      []balanceJob `json:"jobs"`
	Lab       balanceSide  `json:"lab"`
	Simulator balanceSide  `json:"simulator"`
	Ratio     float64      `json:"ratio"` // mean slowdown in the lab / in the simulator
}

// balanceSide summarizes one run, in the lab or in the simulator.
type balanceSide struct {
	MeanSlowdown float64 `json:"mean_slowdown"`
	LastSeconds  float64 `json:"last_seconds"` // end of the last job
	Moves        int     `json:"moves"`
	MostMoves    int     `json:"most_moves"` // highest number of moves of a single job
}

// balanceJob has the results of one job in both runs.
type balanceJob struct {
	WorkSeconds      float64 `json:"work_seconds"`
	StartedSeconds   float64 `json:"started_seconds"`
	LabSeconds       float64 `json:"lab_seconds"` // response time in the lab
	SimulatorSeconds float64 `json:"simulator_seconds"`
	LabMoves         int     `json:"lab_moves"`
	SimulatorMoves   int     `json:"simulator_moves"`
}

type benchBalance struct {
	*app
	cpuWords, lifetime, gap, policy, memoryWord string

	memory uint64
	jobs   int
	seed   uint64
	cpus   []float64
	works  []sim.Work
}

func (a *app) benchBalanceCommand() *cobra.Command {
	b := benchBalance{app: a}
	c := a.JSONFlag(&cobra.Command{
		Use:   "balance",
		Short: "Compare how jobs are balanced in a lab and in the simulator",
		Long: `Start jobs that only compute on the first node of a new lab, and let mosixd balance them. Simulate
the same jobs with "mosixctl sim", and compare the results. The slowdown of a job is its response
time divided by the time that it takes alone on a whole processor. Needs root.`,
		Example: "  mosixctl bench balance --cpus 0.6,0.3,0.3,0.15 --jobs 16",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			ctx, stop := console.Interruptible(c.Context())
			defer stop()
			if err := b.parse(); err != nil {
				return console.ExitWith(console.ExitUsage, err)
			}
			r, err := b.run(ctx)
			return console.Show(a.App, r, err, b.print)
		},
	})
	c.Flags().StringVar(&b.cpuWords, "cpus", "0.6,0.3,0.3,0.15", "number of processors of each node")
	c.Flags().IntVar(&b.jobs, "jobs", 16, "number of jobs")
	c.Flags().StringVar(&b.lifetime, "lifetime", "pareto:1:1:60", "distribution of the work of a job, in CPU seconds (see mosixctl sim)")
	c.Flags().StringVar(&b.memoryWord, "memory", "8MiB", "memory of a job")
	c.Flags().StringVar(&b.gap, "gap", "fixed:0", "distribution of the time between two starts")
	c.Flags().StringVar(&b.policy, "policy", "default", "balancing policy: "+strings.Join(balancer.Names(), ", "))
	c.Flags().Uint64Var(&b.seed, "seed", 1, "random seed of the jobs")
	return c
}

// parse reads the flags and generates the random jobs.
func (b *benchBalance) parse() (err error) {
	number := func(s string) (float64, error) { return strconv.ParseFloat(s, 64) }
	if b.cpus, err = console.List(b.cpuWords, number); err != nil {
		return fmt.Errorf("--cpus: %w", err)
	}
	if _, err := balancer.ByName(b.policy); err != nil {
		return fmt.Errorf("--policy: %w", err)
	}
	life, err := console.Distribution(b.lifetime, sim.Seconds)
	if err != nil {
		return fmt.Errorf("--lifetime: %w", err)
	}
	gap := sim.Dist(sim.Fixed(0))
	if b.gap != "fixed:0" { // distribution() rejects 0
		if gap, err = console.Distribution(b.gap, sim.Seconds); err != nil {
			return fmt.Errorf("--gap: %w", err)
		}
	}
	if b.jobs < 1 || slices.ContainsFunc(b.cpus, func(c float64) bool { return !(c >= 0.05 && c <= 64) }) {
		return fmt.Errorf("--jobs %d, --cpus %s: want at least 1 job, and 0.05 to 64 processors per node", b.jobs, b.cpuWords)
	}
	if b.memory, err = config.ParseBytes(b.memoryWord); err != nil || b.memory > 1<<30 {
		return fmt.Errorf("--memory %s: want a size of at most 1GiB (%v)", b.memoryWord, err)
	}
	rng := rand.New(rand.NewPCG(b.seed, 1))
	at := 0.0
	b.works = nil
	for range b.jobs {
		b.works = append(b.works, sim.Work{At: time.Duration(at * 1e9), Work: life.Draw(rng), Bytes: max(b.memory, 1)})
		at += gap.Draw(rng)
	}
	return nil
}

func (b *benchBalance) run(ctx context.Context) (r balanceReport, err error) {
	r = balanceReport{Policy: b.policy, Seed: b.seed, CPUs: b.cpus}
	_, story, err := sim.Tell(sim.Config{Nodes: len(b.cpus), CPUs: b.cpus, Trace: b.works, AtHome: true, Policy: b.policy, Seed: b.seed,
		Fixed: balancer.DefaultCosts().Fixed, Bandwidth: balancer.DefaultCosts().Bandwidth})
	if err != nil {
		return r, err
	}
	speed, err := burnSpeed(ctx)
	if err != nil {
		return r, fmt.Errorf("measure the speed of this machine: %w", err)
	}
	total := 0.0
	for _, w := range b.works {
		total += w.Work
	}
	fmt.Fprintf(b.Err, "starting %d jobs of %.0f CPU seconds in total on the first of %d nodes; a processor runs %.0f million loops per second\n", len(b.works), total, len(b.cpus), speed/1e6)
	played, moves, err := b.inLab(ctx, speed)
	if err != nil {
		return r, err
	}
	r.Jobs = make([]balanceJob, len(b.works))
	for i, w := range b.works {
		r.Jobs[i] = balanceJob{WorkSeconds: w.Work, StartedSeconds: w.At.Seconds(), LabSeconds: played[i].Seconds, LabMoves: moves[id.HomePID(played[i].PID)]}
	}
	for _, e := range story.Ended {
		r.Jobs[e.N].SimulatorSeconds, r.Jobs[e.N].SimulatorMoves = e.Response, e.Moves
	}
	side := func(seconds func(balanceJob) (float64, int)) (s balanceSide) {
		for _, j := range r.Jobs {
			took, moves := seconds(j)
			s.MeanSlowdown += took / j.WorkSeconds / float64(len(r.Jobs))
			s.LastSeconds = max(s.LastSeconds, j.StartedSeconds+took)
			s.Moves += moves
			s.MostMoves = max(s.MostMoves, moves)
		}
		return s
	}
	r.Lab = side(func(j balanceJob) (float64, int) { return j.LabSeconds, j.LabMoves })
	r.Simulator = side(func(j balanceJob) (float64, int) { return j.SimulatorSeconds, j.SimulatorMoves })
	r.Ratio = r.Lab.MeanSlowdown / r.Simulator.MeanSlowdown
	return r, nil
}

// inLab runs the jobs in a new lab. moves has the number of moves of each process.
func (b *benchBalance) inLab(ctx context.Context, speed float64) (played []burnt, moves map[id.HomePID]int, err error) {
	l, err := lab.Up(lab.Options{Name: fmt.Sprintf("balance-%d", os.Getpid()), Nodes: len(b.cpus), CPUs: b.cpus, Policy: b.policy, Cancel: ctx.Done()})
	if err != nil {
		return nil, nil, err
	}
	defer func() { err = errors.Join(err, l.Down()) }()
	plan := burnPlan{Speed: speed, Memory: b.memory}
	for _, w := range b.works {
		plan.At, plan.Work = append(plan.At, w.At.Seconds()), append(plan.Work, w.Work)
	}
	text, err := json.Marshal(plan)
	if err != nil {
		return nil, nil, err
	}
	cmd := l.CommandContext(ctx, "n1", lab.As{}, "mosixctl", "bench-jobs", "--plan", string(text))
	cmd.Stderr = b.Err
	out, err := cmd.Output()
	if err != nil {
		return nil, nil, fmt.Errorf("run the jobs in the lab: %w", errors.Join(err, context.Cause(ctx)))
	}
	if err := json.Unmarshal(out, &played); err != nil || len(played) != len(b.works) {
		return nil, nil, fmt.Errorf("run the jobs in the lab: only %d of %d have ended (%w)", len(played), len(b.works), err)
	}
	type step struct {
		pid   id.HomePID
		epoch id.Epoch
	}
	seen := map[step]bool{}
	moves = map[id.HomePID]int{}
	for i := range b.cpus {
		var ms api.Moves
		if err := l.Get(id.Node(fmt.Sprintf("n%d", i+1)), "/v1/moves", &ms); err != nil {
			return nil, nil, err
		}
		for _, m := range ms.Moves {
			if s := (step{m.PID, m.Epoch}); m.Home == "n1" && m.Result == api.ResultMoved && !seen[s] {
				seen[s] = true
				moves[m.PID]++
			}
		}
	}
	return played, moves, nil
}

func (b *benchBalance) print(r balanceReport) error {
	t := console.Table{Columns: []console.Column{{Title: "WORK", Right: true}, {Title: "STARTED", Right: true}, {Title: "LAB", Right: true}, {Title: "SLOWDOWN", Right: true}, {Title: "MOVES", Right: true}, {Title: "SIMULATOR", Right: true}, {Title: "SLOWDOWN", Right: true}, {Title: "MOVES", Right: true}}}
	seconds := func(v float64) string { return fmt.Sprintf("%.1fs", v) }
	for _, j := range r.Jobs {
		t.Add(seconds(j.WorkSeconds), seconds(j.StartedSeconds), seconds(j.LabSeconds), fmt.Sprintf("%.2f", j.LabSeconds/j.WorkSeconds), strconv.Itoa(j.LabMoves),
			seconds(j.SimulatorSeconds), fmt.Sprintf("%.2f", j.SimulatorSeconds/j.WorkSeconds), strconv.Itoa(j.SimulatorMoves))
	}
	if err := t.Print(b.Out, b.Width); err != nil {
		return err
	}
	for _, x := range []struct {
		who string
		s   balanceSide
	}{{"lab", r.Lab}, {"simulator", r.Simulator}} {
		fmt.Fprintf(b.Out, "%-10s mean slowdown %.3f, last job ended after %.1f s, %d moves, at most %d of one job\n", x.who+":", x.s.MeanSlowdown, x.s.LastSeconds, x.s.Moves, x.s.MostMoves)
	}
	_, err := fmt.Fprintf(b.Out, "lab / simulator: %.2f\n", r.Ratio)
	return err
}
