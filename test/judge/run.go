package judge

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"mosix/lab"
	"mosix/test/cluster"
)

const (
	home   = "n1"
	player = "judge-player"

	// patience limits a run. The player gives up earlier if an actor does not answer.
	patience = 5 * time.Minute
)

// buildPlayer builds the player in dir, and returns its path.
func buildPlayer(dir string) (string, error) {
	root, err := cluster.ModuleRoot()
	if err != nil {
		return "", err
	}
	sources, err := filepath.Glob(filepath.Join(root, "test/judge/testdata/*.c"))
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, player)
	args := append([]string{"-O1", "-Wall", "-Wextra", "-Werror", "-pthread", "-I", filepath.Join(root, "bindings")}, sources...)
	return path, cluster.Compile(path, args...)
}

// play runs a script on fresh files. mode is home, slow or moved.
func play(c *cluster.Cluster, d *disk, s script, mode string) (trace, error) {
	if d.beforeMaps != "" && strings.Contains(s.String(), "mmap") {
		if err := d.shell(c, d.beforeMaps); err != nil {
			return trace{}, err
		}
	}

	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	var complaints bytes.Buffer
	var out playerOutput
	err := d.use(c, mode == "moved", func(as lab.As) error {
		out.kill = func(pid int) (bool, error) { return serveKill(c, as, pid) }
		words := slices.Concat(d.launcher, []string{player, mode})
		cmd := c.CommandContext(ctx, home, as, words[0], words[1:]...)
		cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(s.String()), &out, &complaints
		err := cmd.Run()
		return errors.Join(err, out.err)
	})
	if err != nil {
		return trace{}, fmt.Errorf("%s %s: %w: %s\n%v", player, mode, err, &complaints, s)
	}
	t := parseTrace(out.trace.String(), d, s.setting("atime") == "1")
	t.killed = out.killed
	t.complaints, t.restart = cluster.CutRestart(complaints.String())
	if mode != "moved" && (len(t.broken) > 0 || t.hung != "" || t.complaints != "") {
		return t, fmt.Errorf("the test is wrong, because an unmoved run fails: %s %s %s\n%v", t.broken, t.hung, t.complaints, s)
	}
	return t, nil
}

// try runs a script moved and unmoved, and compares. If they differ, it asks Linux again, also
// with other timing. It never repeats the moved run.
func try(c *cluster.Cluster, d *disk, s script) (v verdict, moved trace, err error) {
	if moved, err = play(c, d, s, "moved"); err != nil {
		return v, moved, err
	}
	var unmoved []trace
	for _, mode := range []string{"home", "slow", "home"} {
		t, err := play(c, d, s, mode)
		if err != nil {
			return v, moved, err
		}
		unmoved = append(unmoved, t)
		if v = compare(s, d, moved, unmoved...); len(v.findings) == 0 || s.isOutside() {
			break
		}
	}
	return v, moved, nil
}

// totals has the numbers of a whole test.
type totals struct {
	scripts, calls, away, moved, refused, failed, raced, unsteady, killed int
}

func (t *totals) add(v verdict, moved trace) {
	t.scripts++
	t.calls, t.away, t.raced = t.calls+v.calls, t.away+v.away, t.raced+moved.raced
	t.moved, t.refused, t.failed = t.moved+moved.moved, t.refused+moved.refused, t.failed+len(moved.failed)
	t.killed += moved.killed
	if v.unsteady != "" {
		t.unsteady++
	}
}

func (t totals) String() string {
	return fmt.Sprintf("%d scripts, %d calls compared, %d of them away (%d %%), %d moves (%d more refused, %d failed), "+
		"%d guests killed by scripts, %d rounds of races, %d scripts whose unmoved runs differ",
		t.scripts, t.calls, t.away, 100*t.away/max(1, t.calls), t.moved, t.refused, t.failed, t.killed, t.raced, t.unsteady)
}
