package cli

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/feature"
	"mosix/test/clitest"
	"mosix/test/heavy"
)

// inShell runs a line in a new directory with a few files. In the line, $P is the command program.
func inShell(t *testing.T, program, line string) (stdout, stderr string, status int) {
	t.Helper()
	dir := t.TempDir()
	for name, text := range map[string]string{
		"list":  "a\nb c\nd.e\n",
		"table": "ann,1\nbob, 2 \ncy\n",
		"jobs":  "echo one\necho two; exit 3\necho three | tr a-z A-Z\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(self, filepath.Join(dir, "mosixctl")); err != nil {
		t.Fatal(err)
	}
	var out, errs bytes.Buffer
	c := exec.Command("bash", "-c", line)
	c.Dir, c.Stdout, c.Stderr = dir, &out, &errs
	c.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "PARALLEL_SHELL=/bin/bash", "P=" + program,
		clitest.AsMosixctl + "=1", "GORACE=atexit_sleep_ms=0"}
	if err := c.Run(); c.ProcessState == nil {
		t.Fatal(err)
	}
	return out.String(), errs.String(), c.ProcessState.ExitCode()
}

const runWithoutAgent = "./mosixctl --socket none run"

// Each line of testdata/parallel.txt gives the same output and status with both programs.
func TestQueueBesideGNUParallel(t *testing.T) {
	heavy.Test(t)
	t.Parallel()
	_, err := exec.LookPath("parallel")
	feature.Unless(t, err)
	text, err := os.ReadFile("testdata/parallel.txt")
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	// GNU parallel measures the machine at its first start, and keeps the results in this directory.
	parallel := "env PARALLEL_HOME=" + t.TempDir() + " parallel -k"
	inShell(t, parallel, "$P true ::: 1")
	for _, line := range lines {
		t.Run("", func(t *testing.T) {
			t.Parallel()
			want, theirs, wantStatus := inShell(t, parallel, line)
			got, ours, status := inShell(t, runWithoutAgent+" --queue", line)
			if got != want || status != wantStatus || want == "" && status == 0 {
				t.Errorf("%s\nmosixctl: status %d, %q, errors %q\nparallel: status %d, %q, errors %q", line, status, got, ours, wantStatus, want, theirs)
			}
		})
	}
}

func TestQueueMessages(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		line   string
		status int
		says   string
	}{
		{`$P -j2 --nonsense echo`, console.ExitNotStarted, "unknown flag"},
		{`$P --nonsense --on n2 --file jobs`, console.ExitNotStarted, "unknown flag"},
		{`$P --sshlogin n2 echo ::: a`, console.ExitNotStarted, "the queue lacks --sshlogin"},
		{`$P --nonsense make -j2`, console.ExitUsage, "unknown flag"},
		{`$P --queue --on n2 --select true echo`, console.ExitNotStarted, "select"},
		{`$P --halt sometimes echo`, console.ExitNotStarted, "such as now,fail=1"},
		{`$P --colsep '|' echo`, console.ExitNotStarted, `write '\|'`},
		{`$P -I '' echo`, console.ExitNotStarted, "such as @@"},
		{`$P -j1 --bar true ::: 1 2`, 0, " 50% [##########          ] 1 of 2 done"},
		{`$P -j1 --timeout 0.1 sleep ::: 1000`, 1, "job 1 timed out: sleep 1000"},
		{`$P -j1 --halt now,fail=1 exit ::: 0 7 0`, 7, "job 2 failed with status 7: exit 7\nmosixctl: halted after job 2"},
		{`printf '#\n\necho a \\\necho b\n' >f; $P --file f`, 0, `warning: f: line 3 ends in \`},
		{`printf 'echo\302\240a\n' | $P --file -`, 1, "127: echo?a\n  the command has a no-break"},
	} {
		t.Run("", func(t *testing.T) {
			t.Parallel()
			if _, errs, status := inShell(t, runWithoutAgent, c.line); status != c.status || !strings.Contains(errs, c.says) {
				t.Errorf("%s: status %d, %q; want %d, %q", c.line, status, errs, c.status, c.says)
			}
		})
	}
}
