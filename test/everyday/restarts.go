package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"time"

	"mosix/lab"
	"mosix/test/cluster"
)

var errWrong = errors.New("a restarted job has another result")

// restart saves j at random moments: with --stop, and with a crash 2 s later. It prints a line for each.
func (b *bench) restart(ctx context.Context, j job) (wrong error) {
	dir := b.dirOf(j)
	if err := b.prepare(ctx, j, dir); err != nil {
		return err
	}
	alone, err := b.alone(ctx, j, dir, quotas)
	usual := time.Duration(alone.Wall * float64(time.Second))
	for run := 0; run < 2*b.runs && err == nil; run++ {
		crash := time.Duration(run%2) * 2 * time.Second
		after := time.Duration((0.1 + 0.6*b.random.Float64()) * float64(max(usual-crash, 0))).Round(time.Millisecond)
		err = b.inLab(ctx, j, cluster.Desktops, quotas.sized(lab.Options{Nodes: 1}), func(s site) error {
			if err := s.unpack(dir); err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(ctx, time.Minute+3*usual)
			defer cancel()
			var said strings.Builder
			// mosixctl shares the quota with the job, which must not end before its checkpoint does.
			words := append(cluster.WithRestart(after, crash), "nice", "-n", "15", "bash", "-c", s.script+"work; exit")
			cmd := s.CommandContext(ctx, "n1", cluster.User1, "env", append([]string{"CHECKPOINT_FLAGS=" + b.saveFlags, "RESTART_FLAGS=" + b.restartFlags}, words...)...)
			cmd.Stderr = &said
			failed := cmd.Run()
			result, _ := s.shell("result").Output() // compared below
			rest, r := cluster.CutRestart(said.String())
			if (failed != nil || fmt.Sprintf("%x", sha256.Sum256(result)) != alone.Sum) && (r.How != "stranded" || crash == 0) {
				wrong, r.How = errWrong, fmt.Sprintf("WRONG: %s, %v, %q", r.How, failed, rest[max(0, len(rest)-300):])
			}
			fmt.Printf("%-10s saved at %v, %s: %s. %s\n", j.name, after, []string{"--stop", "crash"}[run%2], r.How, r.Said)
			return nil
		})
	}
	return errors.Join(wrong, err)
}
