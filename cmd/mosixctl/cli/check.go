package cli

import (
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/feature"
)

// Verdicts of a probe.
const (
	probeOK      = "ok"
	probeMissing = "missing" // the kernel lacks the feature
	probeUnknown = "unknown" // the test itself failed; checkProbe.Error says why
)

// checkReport is the output of check --json.
type checkReport struct {
	OK     bool         `json:"ok"` // every required probe has the verdict ok
	Probes []checkProbe `json:"probes"`
}

// checkProbe is one property of the kernel.
type checkProbe struct {
	Name     string `json:"name"`
	Since    string `json:"since"`             // first Linux version with the feature; empty if the version does not matter
	Need     string `json:"need"`              // why mosix needs the feature
	Without  string `json:"without,omitempty"` // the effect if this optional feature is missing
	Required bool   `json:"required"`          // no process can move without the feature
	Verdict  string `json:"verdict"`
	Error    string `json:"error,omitempty"`
}

func (a *app) checkCommand() *cobra.Command {
	var calls bool
	c := a.JSONFlag(&cobra.Command{
		Use:   "check",
		Short: "Check whether this kernel has all features that mosix needs",
		Long: `Test each kernel feature that mosix uses, and print the results. Some tests need root; for other
users their result is "unknown".

With --syscalls, test nothing. Print instead how many system calls of a process that is away run
on its host, how many run at its home, and which ones bring the process home. docs/syscalls.md
lists every call with the reason.

Exit status: 0 if all required features are there, 1 if one is missing or unknown.`,
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			if calls {
				return a.printCalls(countCalls())
			}
			return a.printCheck(check(probeKernel()))
		},
	})
	c.Flags().BoolVar(&calls, "syscalls", false, "show where the system calls of a process run while it is away")
	return c
}

// probeKernel runs all probes of internal/feature.
func probeKernel() []checkProbe {
	var out []checkProbe
	for _, f := range feature.All() {
		p := checkProbe{Name: f.Name, Since: f.Since, Need: f.Why, Without: f.Without, Required: f.Required(), Verdict: probeOK}
		if err := f.Err(); err != nil {
			p.Verdict, p.Error = probeUnknown, err.Error()
			if errors.Is(err, feature.ErrNotSupported) {
				p.Verdict = probeMissing
			}
		}
		out = append(out, p)
	}
	return out
}

func check(ps []checkProbe) checkReport {
	bad := slices.ContainsFunc(ps, func(p checkProbe) bool { return p.Required && p.Verdict != probeOK })
	return checkReport{OK: !bad, Probes: ps}
}

func (a *app) printCheck(r checkReport) error {
	if a.JSON {
		if err := a.PrintJSON(r); err != nil {
			return err
		}
		if !r.OK {
			return console.ExitWith(console.ExitFailed, nil)
		}
		return nil
	}
	t := console.Table{Columns: []console.Column{{Title: "VERDICT"}, {Title: "PROBE"}, {Title: "SINCE"}, {Title: "NEEDED FOR"}}}
	for _, p := range r.Probes {
		verdict := p.Verdict
		if !p.Required && verdict != probeOK {
			verdict += " (optional)"
		}
		t.Add(verdict, p.Name, p.Since, p.Need)
	}
	if err := t.Print(a.Out, a.Width); err != nil {
		return err
	}
	for _, p := range r.Probes {
		if p.Verdict == probeOK {
			continue
		}
		fmt.Fprintf(a.Out, "\n%s\n", console.Printable(p.Error)) // the error text begins with the probe's name
		if !p.Required {
			fmt.Fprintf(a.Out, "  without it %s\n", p.Without)
		}
	}
	if !r.OK {
		return console.ExitWith(console.ExitFailed, errors.New("a required kernel feature is missing or could not be tested (see above)"))
	}
	return nil
}
