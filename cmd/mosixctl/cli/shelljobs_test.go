package cli

import (
	"bytes"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/test/clitest"
)

// linesWithJob returns a command line with the job %7 for each place where c or a subcommand takes a process.
func linesWithJob(c *cobra.Command) (lines [][]string) {
	for _, sub := range c.Commands() {
		if !sub.Hidden {
			lines = append(lines, linesWithJob(sub)...)
		}
	}
	path := strings.Fields(c.CommandPath())[1:]
	if c.Flags().Lookup("pid") != nil {
		lines = append(lines, slices.Concat(path, []string{"--pid", "%7"}))
	}
	required := regexp.MustCompile(`\[-[^]]*]`).ReplaceAllString(c.Use, "")
	if process := regexp.MustCompile(`\[?\b(PROCESS|PID)\S*`); process.MatchString(required) {
		lines = append(lines, slices.Concat(path, strings.Fields(process.ReplaceAllString(required, "%7"))[1:]))
	}
	return lines
}

func TestEveryCommandTakesJobsOfTheShell(t *testing.T) {
	socket := clitest.Serve(t, &clitest.Agent{})
	lines := linesWithJob((&app{App: &console.App{}}).root())
	if len(lines) < 10 {
		t.Fatalf("found only %q", lines)
	}
	for _, line := range lines {
		switch line[0] {
		case "attach": // it needs a terminal, which it has in TestJobsOfTheShell
			continue
		case "redirect":
			line = append(line, "--nohup")
		}
		var errs bytes.Buffer
		a := &app{App: &console.App{In: strings.NewReader(""), Out: &errs, Err: &errs, ShellJobs: parseShellJobs("0 %7\n")}}
		if code := a.Run(a.root(), append([]string{"--socket", socket}, line...)); code != console.ExitUsage || !strings.Contains(errs.String(), "%7: no such job") {
			t.Errorf("%q does not look for a job of the shell: status %d: %s", line, code, &errs)
		}
	}
}

func FuzzShellJobs(f *testing.F) {
	f.Add("4711 %1\n0 %?two words\n-1 %2\n")
	f.Fuzz(func(t *testing.T, text string) {
		for word, pid := range parseShellJobs(text) {
			if pid < 0 || !strings.Contains(text, word) {
				t.Errorf("job %q has process %d", word, pid)
			}
		}
	})
}
