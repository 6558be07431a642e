package main

import (
	"math"
	"strings"
	"testing"
)

func TestTable(t *testing.T) {
	run := func(wall, agents float64, sum string) pair {
		return pair{outcome{Wall: 40, CPU: 10, Speed: 3, Sum: "right", Ceiling: 2.5}, outcome{Wall: wall, Speed: 2, Sum: sum, away: 4 * (agents - 1), copied: agents * 1e6, agents: []float64{agents, agents}}}
	}
	rows := []row{
		{"a", []cell{{"gige", []pair{run(5, 1, "right"), run(80, 9, "right"), run(10, 2, "right")}}}},
		{"b", []cell{{"gige", []pair{run(40, 1, "")}}}},
	}
	var got strings.Builder
	printTable(&got, rows)
	const want = `| job | gige | corrected | agents | home's agent per second away | MB copied | ceiling |
|---|---|---|---|---|---|---|
| a | 4.00 | 6.00 | 40 % | 0.33 | 2.0 | 2.50 |
| b | 1.00 WRONG | 1.50 | 20 % | - | 1.0 | 2.50 |
| geometric mean; median for agents | 2.00 | 3.00 | 30 % | 0.36 | | 2.50 |
`
	if got.String() != want || rows[0].wrong() || !rows[1].wrong() {
		t.Errorf("got\n%swant\n%s", &got, want)
	}
}

func TestCeiling(t *testing.T) {
	for _, c := range []struct {
		ready []int
		want  float64
	}{{nil, 1}, {[]int{0, 1}, 1}, {[]int{2, 2}, 2}, {[]int{3, 8, 3}, 3}, {[]int{1, 4, 4, 4}, 2}} {
		if got := ceilingOf(c.ready, 3); math.Abs(got-c.want) > 1e-9 {
			t.Errorf("%v ready processes allow %g, want %g", c.ready, got, c.want)
		}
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
