package bench

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/node/api"
)

// targetsReport is the output of bench all --json.
type targetsReport struct {
	benchPlace
	Results []benchGoal `json:"results"`
}

// benchGoal is a measured figure beside its target.
type benchGoal struct {
	What     string  `json:"what"`
	Unit     string  `json:"unit"`
	Measured float64 `json:"measured"`
	Target   float64 `json:"target"`
	AtLeast  bool    `json:"at_least"` // the target is a minimum; otherwise it is a maximum
	Met      bool    `json:"met"`
}

// Units of a benchGoal.
const (
	unitUS      = "us"
	unitMS      = "ms"
	unitGBs     = "GB/s"
	unitOfTLS   = "of TLS"
	unitOfHome  = "times home"
	unitPercent = "%"
)

// lineTargets has the targets for lines of bench call, file and exec.
var lineTargets = []benchGoal{
	{What: "getppid, one every 5 ms", Unit: unitUS, Target: 125},
	{What: "getppid", Unit: unitUS, Target: 75},
	{What: "pread 1 KiB", Unit: unitUS, Target: 25},
	{What: "stat", Unit: unitUS, Target: 25},
	{What: "open that fails", Unit: unitUS, Target: 25},
	{What: "open + read 4 KiB + close", Unit: unitUS, Target: 60},
	{What: "open + read + close, file of 4 KiB", Unit: unitUS, Target: 60},
	{What: "pwrite 1 KiB", Unit: unitUS, Target: 25},
	{What: "pipe to a neighbour + back", Unit: unitOfHome, Target: 3},
	{What: "read 100MiB, first time", Unit: unitOfTLS, Target: 0.8},
	{What: "read 100MiB, second time", Unit: unitGBs, Target: 2},
	{What: "fork + wait", Unit: unitMS, Target: 6},
	{What: "fork + exec + wait", Unit: unitMS, Target: 10},
}

func (a *app) benchAllCommand() *cobra.Command {
	return a.JSONFlag(&cobra.Command{
		Use:   "all",
		Short: "Compare calls, files, new processes, moves and idle agents with the targets of mosix",
		Long: `Run bench call, file, exec, move and idle, and print each figure beside its target. The targets
hold for a quiet machine on which a TLS message and its answer take about 25 us. This takes four
minutes and needs 3 GiB of memory. Only root can measure idle agents.`,
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			r, err := a.benchAll()
			return console.Show(a.App, r, err, a.printTargets)
		},
	})
}

func (a *app) benchAll() (r targetsReport, err error) {
	for _, name := range []string{"call", "file", "exec"} {
		var pair pairReport
		if err := a.benchPart(&pair, name); err != nil {
			return r, err
		}
		r.benchPlace = pair.benchPlace
		r.addLines(pair.Results)
	}
	var moves benchReport
	if err := a.benchPart(&moves, "move", "--sizes=1GiB", "--repeat=3"); err != nil {
		return r, err
	}
	if r.addMoves(moves); os.Geteuid() != 0 {
		return r, nil
	}
	var idle idleReport
	if err := a.benchPart(&idle, "idle"); err != nil {
		return r, err
	}
	r.add("idle agent beside 300 processes", unitPercent, idle.AgentCPUPercent, 0.2)
	r.add("slowdown of a program at home", unitPercent, idle.SlowerPercent, 1)
	return r, nil
}

// benchPart runs another bench command, and decodes its output into report.
func (a *app) benchPart(report any, args ...string) error {
	var out bytes.Buffer
	part := &console.App{In: a.In, Out: &out, Err: a.Err}
	if code := part.Run(part.Root(Commands(part)...), slices.Concat([]string{"--socket", a.Socket, "bench"}, args, []string{"--json"})); code != 0 {
		return console.ExitWith(code, fmt.Errorf("bench %s has failed", args[0]))
	}
	return json.Unmarshal(out.Bytes(), report)
}

func (r *targetsReport) add(what, unit string, measured, target float64) {
	least := unit == unitGBs || unit == unitOfTLS
	r.Results = append(r.Results, benchGoal{what, unit, measured, target, least, measured == target || measured > target == least})
}

// addLines adds the lines that have a target. It leaves out a ratio to TLS if that was not measured.
func (r *targetsReport) addLines(lines []benchLine) {
	for _, l := range lines {
		i := slices.IndexFunc(lineTargets, func(g benchGoal) bool { return g.What == l.What })
		if i < 0 {
			continue
		}
		g, us := lineTargets[i], l.Away.MedianUS
		switch g.Unit {
		case unitUS:
			r.add(g.What, g.Unit, us, g.Target)
		case unitMS:
			r.add(g.What, g.Unit, us/1e3, g.Target)
		case unitGBs:
			r.add(g.What, g.Unit, float64(l.Bytes)/us/1e3, g.Target)
		case unitOfHome:
			r.add(g.What, g.Unit, us/l.Home.MedianUS, g.Target)
		case unitOfTLS:
			if l.TLS != nil {
				r.add(g.What, g.Unit, l.TLS.MedianUS/us, g.Target)
			}
		}
	}
}

// addMoves adds the longest gaps and the lowest rate of the moves by precopy.
func (r *targetsReport) addMoves(moves benchReport) {
	var gaps [2]float64 // of the idle program, and of the one that writes
	rate := 0.0
	for _, m := range moves.Results {
		if m.Strategy != api.Precopy {
			continue
		}
		i := cmp.Compare(m.DirtyPercent, 0)
		gaps[i] = max(gaps[i], m.CopyGapMS, m.EndGapMS)
		if x := float64(m.Bytes) / m.TotalMS * 1e3; rate == 0 || x < rate {
			rate = x
		}
	}
	r.add("longest gap, 1 GiB", unitMS, gaps[0], 5)
	r.add("longest gap, 1 GiB, 10% written per second", unitMS, gaps[1], 20)
	if moves.TLSBytesPerSecond > 0 {
		r.add("rate of a move", unitOfTLS, rate/moves.TLSBytesPerSecond, 0.8)
	}
}

func (a *app) printTargets(r targetsReport) error {
	t := console.Table{Columns: []console.Column{{Title: "WHAT"}, {Title: "MEASURED", Right: true}, {Title: "TARGET", Right: true}, {Title: "UNIT"}, {Title: "RESULT"}}}
	for _, g := range r.Results {
		result := "missed"
		if g.Met {
			result = "met"
		}
		t.Add(g.What, fmt.Sprintf("%.2f", g.Measured), console.Number(g.Target), g.Unit, result)
	}
	fmt.Fprintf(a.Out, "medians\n%s\n", r.benchPlace)
	return t.Print(a.Out, a.Width)
}
