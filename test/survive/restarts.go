package survive

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"mosix/internal/id"
)

// Saved lists the programs for SameAfterRestart.
func Saved() []Program {
	const pool = `import multiprocessing as m, sys
def f(n): return sum(i * i % n for i in range(1000000))
with m.Pool(3) as p:
    for x in p.imap(f, range(1, int(sys.argv[1]))): print(x, flush=True)`
	programs := slices.Clone(Programs)
	for i, p := range programs {
		// These must outlast their checkpoint, which is large and competes with their threads for the processor.
		if p.Name == "java" || p.Name == "ffmpeg" {
			programs[i].size *= 6
		}
	}
	return append(programs,
		Program{"pool", "python3", Python + " -V", "python3", 100, "", Python + " -c '" + pool + "' $N >out", "cat out"},
		Program{"pipeline", "xz-utils", "xz -V", "xz", 900_000, "", "seq $N | sed s/1/one/ | xz -T1 | tee packed | sha256sum >out; echo end >>out", "cat out; sha256sum packed"},
	)
}

// SameAfterRestart runs a program undisturbed. Then it runs it again on n1, saves and kills it, and
// restarts it on n2 with a copy of its directory. The results must be equal.
func (s *Site) SameAfterRestart(ctx context.Context, p Program) error {
	if err := p.Installed(); err != nil {
		return err
	}
	want, err := s.Run(ctx, p, Trip{Scale: 1})
	if err != nil {
		return fmt.Errorf("undisturbed: %w", err)
	}
	dir, err := s.newDir("n1")
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 3*Patience)
	defer cancel()
	dir.as.Env = append(dir.as.Env, fmt.Sprint("N=", p.size), "RUN="+p.run, "TMPDIR="+dir.as.Dir)
	shell := func(node id.Node, line string) (string, error) {
		out, err := s.CommandContext(ctx, node, dir.as, "sh", "-ec", line).CombinedOutput()
		if err != nil {
			return "", fmt.Errorf("%s: %w\n%s", line, err, out)
		}
		return string(out), nil
	}
	if _, err := shell("n1", p.prepare+"\n"+`setsid sh -ec "$RUN; : >ended" </dev/null >said 2>&1 & echo $! >pid`); err != nil {
		return err
	}
	if _, found := s.awaitCPU(ctx, "n1", max(want.CPU/3, startUp), func(q Process) bool { return q.Comm == p.comm }); !found {
		return fmt.Errorf("no process %s has computed", p.comm)
	}
	save := "mosixctl checkpoint $(cat pid) saved; sleep 0.2; pkill -9 -s $(cat pid)"
	if p.Name == "r" { // it appends to a file that it closes in between, and closed files are not versioned
		save = "mosixctl checkpoint --stop $(cat pid) saved"
	}
	if _, err := shell("n1", save+"; test ! -e ended"); err != nil {
		return err
	}
	Sleep(ctx, 500*time.Millisecond) // for the end of the killed processes
	if out, err := exec.Command("cp", "-aT", dir.path, s.Path("n2", dir.as.Dir)).CombinedOutput(); err != nil {
		return errors.Join(err, errors.New(string(out)))
	}
	if _, err := shell("n2", "mosixctl restart saved; test -e ended"); err != nil {
		return err
	}
	got, err := shell("n2", p.result)
	if err == nil && (got != want.Result || strings.TrimSpace(got) == "") {
		return wrongf("the result is\n%s\nand undisturbed\n%s", got, want.Result)
	}
	return err
}
