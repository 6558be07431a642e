package demo

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strconv"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/id"
	"mosix/node/api"
)

// demoReport is the output of demo --json.
type demoReport struct {
	Programs       []demoProgram `json:"programs"`
	MovedProcesses int           `json:"moved_processes"` // number of processes that the balancer moved
	Moves          []api.Move    `json:"moves"`
	FreezeMedianMS float64       `json:"freeze_median_ms"`
	FreezeMaxMS    float64       `json:"freeze_max_ms"`
	NoneSeconds    float64       `json:"none_seconds"`
	MosixSeconds   float64       `json:"mosix_seconds"`
	SpeedUp        float64       `json:"speed_up"`
	SavedSeconds   float64       `json:"saved_seconds"` // NoneSeconds less MosixSeconds
	Estimate       api.Gain      `json:"estimate"`      // of mosixctl gains, after the balanced run
	NoneEstimate   api.Gain      `json:"none_estimate"` // the same after the run on one node
	TotalSeconds   float64       `json:"total_seconds"` // time of both runs, including making and removing the labs
	OK             bool          `json:"ok"`            // all outputs are equal
	Missing        []string      `json:"missing"`       // why OK is false
	Remarks        []string      `json:"remarks"`       // results that are worse than on an idle machine
}

// demoProgram has the results of one program.
type demoProgram struct {
	Name         string     `json:"name"`
	Kind         string     `json:"kind"`
	PID          id.HomePID `json:"pid"`         // PID in the balanced run
	CPUSeconds   float64    `json:"cpu_seconds"` // CPU time in the run on one node
	NoneSeconds  float64    `json:"none_seconds"`
	MosixSeconds float64    `json:"mosix_seconds"`
	Moves        int        `json:"moves"`
	FreezeMS     float64    `json:"freeze_ms"` // total freeze time of the program's moves
	OutputBytes  int64      `json:"output_bytes"`
	Exit         int        `json:"exit"`
	Equal        bool       `json:"equal"` // both runs had the same output and exit status
}

// judge compares the run on one node with the balanced run.
func judge(none, mosix *demoRun) (demoReport, error) {
	r := demoReport{NoneSeconds: none.seconds, MosixSeconds: mosix.seconds, SpeedUp: none.seconds / mosix.seconds, Moves: []api.Move{}, Missing: []string{}, Remarks: []string{}}
	r.SavedSeconds, r.Estimate, r.NoneEstimate = none.seconds-mosix.seconds, mosix.gain, none.gain
	missing := func(format string, args ...any) { r.Missing = append(r.Missing, fmt.Sprintf(format, args...)) }
	remark := func(format string, args ...any) { r.Remarks = append(r.Remarks, fmt.Sprintf(format, args...)) }
	var freezes []float64
	for _, j := range mosix.jobs {
		a, b := none.done[j.Name], mosix.done[j.Name]
		p := demoProgram{
			Name: j.Name, Kind: j.Kind, PID: mosix.pids[j.Name], CPUSeconds: a.CPU, NoneSeconds: a.Seconds, MosixSeconds: b.Seconds, Exit: b.Exit,
		}
		alone, err1 := os.ReadFile(none.outputs[j.Name])
		balanced, err2 := os.ReadFile(mosix.outputs[j.Name])
		if err := errors.Join(err1, err2); err != nil {
			return r, fmt.Errorf("compare the outputs of %s: %w", j.Name, err)
		}
		p.Equal, p.OutputBytes = bytes.Equal(alone, balanced) && a.Exit == b.Exit, int64(len(balanced))
		byBalancer := false
		for _, m := range mosix.moves {
			if m.PID != p.PID || m.Result != api.ResultMoved {
				continue
			}
			p.Moves++
			p.FreezeMS += m.FreezeMS
			freezes = append(freezes, m.FreezeMS)
			r.Moves = append(r.Moves, m)
			byBalancer = byBalancer || m.Cause == api.CauseBalancer && m.From == m.Home
		}
		if byBalancer {
			r.MovedProcesses++
		}
		switch {
		case !p.Equal:
			missing("%s had another output or exit status than in the run without moves", p.Name)
		case p.Exit != 0 || p.OutputBytes == 0:
			missing("%s ended with status %d after %s of output", p.Name, p.Exit, console.HumanBytes(uint64(p.OutputBytes)))
		}
		r.Programs = append(r.Programs, p)
	}
	if len(freezes) > 0 {
		r.FreezeMedianMS, r.FreezeMaxMS = console.Median(freezes), slices.Max(freezes)
	}
	if len(r.Programs) < demoPrograms {
		missing("only %s ran", console.Count(len(r.Programs), "program"))
	}
	if len(none.moves) > 0 {
		missing("the run on one node had %s, and must have none", console.Count(len(none.moves), "move"))
	}
	if r.MovedProcesses < demoMinMoved {
		failed := slices.DeleteFunc(slices.Clone(mosix.moves), func(m api.Move) bool { return m.Result != api.ResultFailed })
		if len(failed) > 0 {
			remark("%s failed, for example: %s", console.Count(len(failed), "move"), failed[0].Error)
		}
		remark("The balancer moved %s. On a machine with two free processors it moves %d or more.", console.Count(r.MovedProcesses, "process"), demoMinMoved)
	}
	if r.SpeedUp < demoMinGain {
		remark("The speed-up is %.2f. On a machine with two free processors it is %.1f or more. Other programs lower it, also those beside a virtual machine.", r.SpeedUp, demoMinGain)
	}
	if math.Abs(r.Estimate.SavedSeconds-r.SavedSeconds) > demoGainError*math.Abs(r.SavedSeconds) {
		remark("The estimate of the saving is off by more than %.0f %%. That happens if the processors are busier or slower in one of the two runs.", 100*demoGainError)
	}
	r.OK = len(r.Missing) == 0
	return r, nil
}

func (a *app) printDemo(r demoReport) error {
	t := console.Table{Columns: []console.Column{
		{Title: "PROGRAM"}, {Title: "PID", Right: true}, {Title: "CPU", Right: true}, {Title: "ALONE ON n1", Right: true}, {Title: "BALANCED", Right: true}, {Title: "MOVES", Right: true}, {Title: "FROZEN", Right: true},
		{Title: "OUTPUT", Right: true}, {Title: "COMPARED"},
	}}
	for _, p := range r.Programs {
		equal := "equal"
		if !p.Equal {
			equal = "DIFFERENT"
		}
		t.Add(p.Name, strconv.Itoa(int(p.PID)), console.HumanCPU(p.CPUSeconds), fmt.Sprintf("%.1f s", p.NoneSeconds), fmt.Sprintf("%.1f s", p.MosixSeconds),
			strconv.Itoa(p.Moves), console.HumanMS(p.FreezeMS), console.HumanBytes(uint64(p.OutputBytes)), equal)
	}
	if err := t.Print(a.Out, a.Width); err != nil {
		return err
	}
	fmt.Fprintf(a.Out, "\n%s moved by the balancer, %s in all; frozen for %s (median), %s at most\n",
		console.Count(r.MovedProcesses, "process"), console.Count(len(r.Moves), "move"), console.HumanMS(r.FreezeMedianMS), console.HumanMS(r.FreezeMaxMS))
	fmt.Fprintf(a.Out, "speed-up %.2f: %.1f s balanced, %.1f s on n1 alone; %.0f s for all of this\n", r.SpeedUp, r.MosixSeconds, r.NoneSeconds, r.TotalSeconds)
	fmt.Fprintf(a.Out, "saved %.1f s; mosixctl gains estimated %.1f s, and %.1f s for the run on n1 alone\n", r.SavedSeconds, r.Estimate.SavedSeconds, r.NoneEstimate.SavedSeconds)
	for _, m := range r.Missing {
		fmt.Fprintln(a.Out, "missing:", m)
	}
	for _, m := range r.Remarks {
		fmt.Fprintln(a.Out, "note:", m)
	}
	return nil
}
