package sim

import (
	"encoding/json"
	"strings"
	"testing"

	"mosix/cmd/mosixctl/cli/console"
)

func TestOfficeRefusesWrongFlags(t *testing.T) {
	for flag, want := range map[string]string{
		"--job=x": `job "x"`, "--nodes=0": "0 nodes", "--workers=-1": "-1 workers", "--links=": "no links", "--links=x": "10gige",
		"--memory=NaN": "memory", "--task=0": "task 0s", "--duration=0": "duration 0s", "--agent-cpus=-1": "for the agents",
	} {
		status, _, said := mosixctl("", 0, "sim", "office", flag)
		if status != console.ExitUsage || !strings.Contains(said, want) {
			t.Errorf("%s: status %d, %q; want %q", flag, status, said, want)
		}
	}
}

// If these jobs left with their whole memory, the link would carry 13 in a minute. Home has 8 cores.
func TestJobsOfAQueueLeaveEarly(t *testing.T) {
	_, out, said := mosixctl("", 0, strings.Fields("sim office --nodes 3 --job queue --memory 500MiB --rewrite 10m --duration 1m --json")...)
	var r officeReport
	err := json.Unmarshal([]byte(out), &r)
	if err != nil || len(r.Results) != 1 || r.Results[0].WorkingCores <= 21 {
		t.Errorf("want more than 21 cores: %v, %s%s", err, out, said)
	}
}
