package cli

import (
	"fmt"
	"strconv"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/homeproxy"
)

// callsReport is the output of check --syscalls --json.
type callsReport struct {
	Calls   int          `json:"calls"`
	Classes []classCount `json:"classes"`
	// ComeHome has the calls that always bring a process home, whatever their arguments.
	ComeHome []callReason `json:"come_home"`
}

type classCount struct {
	Class  string `json:"class"`
	Calls  int    `json:"calls"`
	Partly int    `json:"for_some_arguments"`
	Where  string `json:"where"`
}

type callReason struct {
	Number uint32 `json:"number"`
	Name   string `json:"name"`
	Reason string `json:"reason"`
}

func countCalls() callsReport {
	r := callsReport{Calls: len(homeproxy.Rows()), ComeHome: []callReason{}}
	for _, n := range homeproxy.Counts() {
		r.Classes = append(r.Classes, classCount{n.Class.String(), n.Calls, n.Partly, n.Class.Text()})
	}
	for _, row := range homeproxy.Rows() {
		if row.Class == homeproxy.ComeHome && len(row.Rules) == 0 && len(row.Subs) == 0 {
			r.ComeHome = append(r.ComeHome, callReason{row.Nr, row.Name, row.Note})
		}
	}
	return r
}

func (a *app) printCalls(r callsReport) error {
	if a.JSON {
		return a.PrintJSON(r)
	}
	t := console.Table{Columns: []console.Column{{Title: "CLASS"}, {Title: "CALLS", Right: true}, {Title: "FOR SOME ARGUMENTS", Right: true}, {Title: "WHERE THEY RUN"}}}
	for _, c := range r.Classes {
		t.Add(c.Class, strconv.Itoa(c.Calls), strconv.Itoa(c.Partly), c.Where)
	}
	if err := t.Print(a.Out, a.Width); err != nil {
		return err
	}
	fmt.Fprintf(a.Out, "\n%d calls. These always bring a process home, whatever their arguments:\n\n", r.Calls)
	t = console.Table{Columns: []console.Column{{Title: "NAME"}, {Title: "WHY"}}}
	for _, c := range r.ComeHome {
		t.Add(c.Name, c.Reason)
	}
	return t.Print(a.Out, a.Width)
}
