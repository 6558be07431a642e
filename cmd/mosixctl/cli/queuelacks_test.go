package cli

import (
	"os"
	"strings"
	"testing"

	"mosix/cmd/mosixctl/cli/console"
)

// What the queue lacks of GNU parallel is in the manual, gets a message that names it, and runs no job.
func TestQueueRefusesWhatItLacks(t *testing.T) {
	manual, err := os.ReadFile("../../../docs/queue.md")
	if err != nil {
		t.Fatal(err)
	}
	t.Chdir(t.TempDir())
	const job = "touch ran; echo "
	lines := map[string][]string{
		":::+":              {job, ":::", "a", ":::+", "b"},
		"::::+":             {job, ":::", "a", "::::+", "b"},
		"{%}":               {job + "{%}", ":::", "a"},
		"{-1}":              {job + "{-1}", ":::", "a"},
		"{=":                {job + "{= s/a/b/;\n =}", ":::", "a"},
		"$PARALLEL_SEQ":     {job + "$PARALLEL_SEQ", ":::", "a"},
		"$PARALLEL_JOBSLOT": {job + `"${PARALLEL_JOBSLOT}"`, ":::", "a"},
		"$PARALLEL_TMP":     {job + "$PARALLEL_TMP/x", ":::", "a"},
		"--joblog +":        {"--joblog", "+log", job, ":::", "a"},
		"--joblog -":        {"--joblog", "-", job, ":::", "a"},
	}
	for _, l := range lackedFlags {
		for flag := range strings.FieldsSeq(l.flags) {
			lines[flag] = []string{flag, "1", job, ":::", "a"}
		}
	}
	for what, line := range lines {
		code, _, stderr := mosixctl("none", 0, append([]string{"run", "-j1"}, line...)...)
		files, err := os.ReadDir(".")
		if code != console.ExitNotStarted || !strings.Contains(stderr, "the queue lacks "+what) || err != nil || len(files) > 0 {
			t.Errorf("%q: status %d, %q, files %v, %v", line, code, stderr, files, err)
		}
		if !strings.Contains(string(manual), "`"+what) {
			t.Errorf("docs/queue.md does not list %s", what)
		}
	}
	if code, stdout, stderr := mosixctl("none", 0, "run", "-j1", "echo ${PARALLEL_SEQ:-none} $PARALLEL_SEQUENCE", ":::", "a"); code != 0 || stdout != "none a\n" {
		t.Errorf("other variables: status %d, %q, %q", code, stdout, stderr)
	}
}
