package sim

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"
)

func TestTimeline(t *testing.T) {
	args := strings.Fields("sim --timeline --nodes 3 --jobs 9 --workers 9 --lifetime fixed:5 --warmup 0 --at-home --policy none,default")
	status, out, said := mosixctl("", 0, args...)
	if status != 0 {
		t.Fatalf("status %d: %s", status, said)
	}
	for _, want := range []string{
		`\n +0s +#{18} 9 +#{18} 9\n`, // all jobs start on one node
		`s +#{18} 9 +#{6} 3\n`,       // the balancer has spread them
		`s +#{18} 9 +-\n`,            // the balanced run has ended
		`policy none, seed 1: 0 moves; the last job ends after 45 simulated seconds`,
	} {
		if !regexp.MustCompile(want).MatchString(out) {
			t.Errorf("no match for %s in:\n%s", want, out)
		}
	}
	_, out, _ = mosixctl("", 0, append(args, "--json")...)
	if !json.Valid([]byte(out)) {
		t.Errorf("with --json: %s", out)
	}
}
