package main

import (
	"strings"
	"testing"
)

func TestTable(t *testing.T) {
	run := func(wall, agents float64, sum string) pair {
		return pair{outcome{Wall: 40, CPU: 10, Sum: "right"}, outcome{Wall: wall, Sum: sum, agents: []float64{agents, agents}}}
	}
	rows := []row{
		{"a", []cell{{"gige", []pair{run(5, 1, "right"), run(80, 9, "right"), run(10, 2, "right")}}}},
		{"b", []cell{{"gige", []pair{run(40, 1, "")}}}},
	}
	var got strings.Builder
	printTable(&got, rows)
	const want = `| job | gige | agents |
|---|---|---|
| a | 4.00 | 40 % |
| b | 1.00 WRONG | 20 % |
| geometric mean; median for agents | 2.00 | 30 % |
`
	if got.String() != want || rows[0].wrong() || !rows[1].wrong() {
		t.Errorf("got\n%swant\n%s", &got, want)
	}
}

func TestJobsAreComplete(t *testing.T) {
	jobs, err := readJobs("", nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, j := range jobs {
		for _, part := range []string{"\n# needs: ", "\nprepare()", "\nwork()", "\nresult()"} {
			if !strings.Contains(j.text, part) {
				t.Errorf("job %s lacks %q", j.name, part)
			}
		}
	}
}
