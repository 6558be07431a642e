package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/lab"
	"mosix/node/api"
)

// idleReport is the output of bench idle --json.
type idleReport struct {
	benchPlace
	Processes         int     `json:"processes"`           // number of sleeping processes on the node
	Seconds           float64 `json:"seconds"`             // time for which the agent was watched
	AgentCPUPercent   float64 `json:"agent_cpu_percent"`   // CPU use of the agent; 100 is one processor
	SwitchesPerSecond float64 `json:"switches_per_second"` // how often a thread of the agent was scheduled
	// A CPU-bound program runs twice in each pair: with the agents running, and with them stopped.
	Pairs     int     `json:"pairs"`
	BesideMS  float64 `json:"beside_ms"`
	StoppedMS float64 `json:"stopped_ms"`
	// SlowerPercent is how much longer the program took with the agents running (median of pairs).
	SlowerPercent float64 `json:"slower_percent"`
}

type benchIdle struct {
	*app
	processes, pairs int
	watch            time.Duration
	lab              *lab.Lab
	speed            float64 // loops per CPU second, from burnSpeed
}

func (a *app) benchIdleCommand() *cobra.Command {
	b := benchIdle{app: a}
	c := a.JSONFlag(&cobra.Command{
		Use:   "idle",
		Short: "Measure what an agent costs that has nothing to do",
		Long: `Make a lab of two nodes with processes that sleep, and measure how much CPU time the agent of the
first node uses. Then measure how long a program there computes, in turn while the agents run and
while they are stopped. Needs root.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if b.processes < 0 || b.processes > 10_000 || b.pairs < 1 || b.watch <= 0 {
				return console.Usagef("--processes %d, --pairs %d, --time %v: want at most 10000 processes, and at least one pair and some time", b.processes, b.pairs, b.watch)
			}
			ctx, stop := console.Interruptible(c.Context())
			defer stop()
			r, err := b.run(ctx)
			return console.Show(a.App, r, err, b.print)
		},
	})
	c.Flags().IntVar(&b.processes, "processes", 300, "number of processes that sleep")
	c.Flags().IntVar(&b.pairs, "pairs", 20, "how often the program computes beside the agents, and without them")
	c.Flags().DurationVar(&b.watch, "time", 30*time.Second, "how long to watch the agent")
	return c
}

func (b *benchIdle) run(ctx context.Context) (r idleReport, err error) {
	if b.speed, err = burnSpeed(ctx); err != nil {
		return r, fmt.Errorf("measure the speed of this machine: %w", err)
	}
	if b.lab, err = lab.Up(lab.Options{Name: benchLab(), Nodes: 2, Cancel: ctx.Done()}); err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, b.lab.Down()) }()
	sleepers := b.lab.CommandContext(ctx, "n1", lab.As{}, "sh", "-c", "for i in $(seq "+strconv.Itoa(b.processes)+"); do sleep 100000 & done; echo ready; wait")
	ready, err := sleepers.StdoutPipe()
	if err != nil {
		return r, err
	}
	defer ready.Close()
	if err := sleepers.Start(); err != nil {
		return r, err
	}
	defer func() {
		_ = sleepers.Signal(syscall.SIGKILL) // fails if the shell has ended
		_ = sleepers.Wait()                  // the shell was killed, so its status does not matter
	}()
	if _, err := ready.Read(make([]byte, 1)); err != nil {
		return r, fmt.Errorf("start the processes that sleep: %w", err)
	}
	var st api.Status
	if err := b.lab.Get("n1", "/v1/status", &st); err != nil {
		return r, err
	}
	r.benchPlace, r.Processes, r.Pairs = placeOf(st), b.processes, b.pairs
	if err := b.watchAgent(ctx, &r); err != nil {
		return r, err
	}
	err = b.compare(ctx, &r)
	return r, err
}

// watchAgent measures the agent of n1. It first waits 5 s, so that the agent can discover the new
// processes.
func (b *benchIdle) watchAgent(ctx context.Context, r *idleReport) error {
	agent, err := b.lab.Agent("n1")
	if err != nil {
		return err
	}
	if err := wait(ctx, 5*time.Second); err != nil {
		return err
	}
	fmt.Fprintf(b.Err, "watching the agent for %v\n", b.watch)
	began, cpu, slices := time.Now(), kern.Now(kern.CPUClock(agent.HostPID)), slicesOf(agent.HostPID)
	if err := wait(ctx, b.watch); err != nil {
		return err
	}
	r.Seconds = time.Since(began).Seconds()
	r.AgentCPUPercent = float64(kern.Now(kern.CPUClock(agent.HostPID))-cpu) / 1e7 / r.Seconds
	r.SwitchesPerSecond = float64(slicesOf(agent.HostPID)-slices) / r.Seconds
	return nil
}

// slicesOf returns how often the threads of a process were scheduled.
func slicesOf(pid int) (n uint64) {
	tids, _ := procfs.Default.Tasks(pid) // fails if the process has ended; the count is then 0
	for _, tid := range tids {
		if s, err := procfs.Default.SchedStat(pid, tid); err == nil { // fails if the thread has ended
			n += s.Slices
		}
	}
	return n
}

func wait(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(d):
		return nil
	}
}

// computeTime is the CPU time that the program of compare needs.
const computeTime = 500 * time.Millisecond

// compare times a program in pairs of runs: with the agents running, and with them stopped.
func (b *benchIdle) compare(ctx context.Context, r *idleReport) error {
	fmt.Fprintf(b.Err, "computing %s beside the agents and without them\n", console.Count(b.pairs, "time"))
	var beside, stopped, slower []float64
	for i := range b.pairs {
		var with, without float64
		for k := range 2 {
			var err error
			if (i+k)%2 == 0 { // alternate which of the two runs comes first
				with, err = b.compute(ctx)
			} else if err = b.signalAgents(syscall.SIGSTOP); err == nil {
				without, err = b.compute(ctx)
				err = errors.Join(err, b.signalAgents(syscall.SIGCONT))
			}
			if err != nil {
				return err
			}
		}
		beside, stopped, slower = append(beside, with), append(stopped, without), append(slower, 100*(with/without-1))
	}
	r.BesideMS, r.StoppedMS, r.SlowerPercent = console.Median(beside), console.Median(stopped), console.Median(slower)
	return nil
}

func (b *benchIdle) signalAgents(s syscall.Signal) error {
	for _, n := range b.lab.Nodes() {
		a, err := b.lab.Agent(n.Name)
		if err != nil {
			return err
		}
		if !a.Running {
			return fmt.Errorf("the agent of %s has ended: %s", n.Name, a.Ended)
		}
		if err := kern.Kill(a.HostPID, int(s)); err != nil {
			return err
		}
	}
	return nil
}

// compute runs an unmovable, CPU-bound program on n1, and returns its elapsed time in milliseconds.
func (b *benchIdle) compute(ctx context.Context) (float64, error) {
	plan, err := json.Marshal(burnPlan{Speed: b.speed, At: []float64{0}, Work: []float64{computeTime.Seconds()}, Stay: true})
	if err != nil {
		return 0, err
	}
	out, err := b.lab.CommandContext(ctx, "n1", lab.As{}, "mosixctl", "bench-jobs", "--plan", string(plan)).Output()
	var done []burnt
	if err == nil {
		err = json.Unmarshal(out, &done)
	}
	if err != nil || len(done) != 1 {
		return 0, fmt.Errorf("run a program that computes: it printed %q (%w)", out, err)
	}
	return 1000 * done[0].Seconds, nil
}

func (b *benchIdle) print(r idleReport) error {
	_, err := fmt.Fprintf(b.Out, `%s
agent with %s: %.2f%% of a processor, %.0f switches per second, over %.0f s
a program that computes: %s beside the agents, %s while they are stopped, %+.1f%% (medians of %s)
`, r.benchPlace, console.Count(r.Processes, "process"), r.AgentCPUPercent, r.SwitchesPerSecond, r.Seconds, console.HumanMS(r.BesideMS), console.HumanMS(r.StoppedMS), r.SlowerPercent, console.Count(r.Pairs, "pair"))
	return err
}
