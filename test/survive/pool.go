package survive

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"mosix/lab"
	"mosix/test/wait"
)

// Python is the interpreter for which Debian installs its packages.
const Python = "/usr/bin/python3"

// Pool moves the workers of a Python pool to n2 and strikes them, once for each blow.
func Pool(ctx context.Context, blows ...Blow) (err error) {
	s, err := Up(lab.Options{Name: "pool"})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Down()) }()
	dir, err := s.newDir("n1")
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*Patience)
	defer cancel()
	cmd := s.CommandContext(ctx, "n1", dir.as, Python, testdata+"/pool.py")
	var complaints bytes.Buffer
	cmd.Stderr = &complaints
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	defer out.Close()
	if err := cmd.Start(); err != nil {
		return err
	}
	lines := bufio.NewScanner(out)
	lines.Scan()
	var workers []int
	for _, f := range strings.Fields(lines.Text()) {
		pid, _ := strconv.Atoi(f) // send fails for anything else
		workers = append(workers, pid)
	}
	for _, blow := range blows {
		if err = s.strikeWorkers(ctx, workers, blow, dir); err != nil {
			cancel()
			break
		}
	}
	if err = errors.Join(err, dir.touch("stop"), cmd.Wait()); err != nil {
		for _, pid := range workers {
			complaints.WriteString(s.says("n1", pid))
		}
		return fmt.Errorf("%w\n%s", err, &complaints)
	}
	return nil
}

func (s *Site) strikeWorkers(ctx context.Context, workers []int, blow Blow, dir workDir) error {
	moreTasks := func() error {
		was := dir.size("tasks")
		return wait.Err("a task of each worker", func() bool {
			log, _ := os.ReadFile(dir.file("tasks")) // empty before the first task
			added := string(log[min(was, int64(len(log))):])
			return !slices.ContainsFunc(workers, func(pid int) bool { return !strings.Contains(added, fmt.Sprintf(" %d\n", pid)) })
		})
	}
	before, err := s.takeovers()
	if err := errors.Join(err, each(workers, func(pid int) error { return s.send(ctx, pid, "n2") })); err != nil {
		return err
	}
	if err := moreTasks(); err != nil {
		return err
	}
	if blow == Kill {
		for _, pid := range workers {
			s.killGuest("n2", pid)
		}
	} else if err := s.PowerOff("n2"); err != nil {
		return err
	}
	err = each(workers, func(pid int) error {
		return wait.Err(fmt.Sprint("the return of worker ", pid), func() bool { return s.where(pid) == "n1" })
	})
	if err == nil && blow != Kill {
		err = s.PowerOn("n2")
	}
	if err != nil {
		return err
	}
	if err := moreTasks(); err != nil {
		return err
	}
	after, err := s.takeovers()
	if err == nil && after == before {
		err = errors.New("no worker was taken over")
	}
	return err
}
