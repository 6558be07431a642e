package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
)

// outcome is the result of one run of a job.
type outcome struct {
	took       time.Duration
	standstill time.Duration // the longest that a program saw, or the longest freeze of a move
	moves      int
	unfinished int // moves that were refused, failed or given up
	output     string
	failure    string // why the run does not count as correct; empty if it does
}

// bench has the settings that all runs share.
type bench struct {
	files       []string
	cpus, scale float64
	settle      time.Duration
	verbose     bool
}

// run runs j in a new lab of three nodes, for at most limit. The policy "" is the default of mosixd.
func (b *bench) run(ctx context.Context, j job, policy, link string, limit time.Duration) (o outcome, err error) {
	c, err := cluster.Up(lab.Options{
		Name: fmt.Sprintf("harm-%d", os.Getpid()), Nodes: 3, CPUs: []float64{b.cpus}, Policy: policy, Link: link, Bind: b.files, Cancel: ctx.Done(),
	})
	if err != nil {
		return o, err
	}
	defer func() { err = errors.Join(err, c.Down()) }()
	if err := c.AddSleepers("n1"); err != nil {
		return o, err
	}
	if policy != withoutMosix {
		time.Sleep(b.settle)
	}
	type result struct {
		out, complaints bytes.Buffer
		err             error
	}
	results := make([]result, j.copies)
	ended := make(chan struct{})
	var all sync.WaitGroup
	began := time.Now()
	for i := range results {
		cmd := c.Command("n1", cluster.User1, "sh", "-c", fmt.Sprintf(j.script, j.amount(b.scale)))
		cmd.Stdout, cmd.Stderr = &results[i].out, &results[i].complaints
		all.Go(func() { results[i].err = cmd.Run() })
	}
	go func() { all.Wait(); close(ended) }()
	select {
	case <-ctx.Done():
		return o, errors.New("interrupted") // Down ends the programs
	case <-time.After(limit):
		o.took, o.failure = limit, fmt.Sprintf("did not end within %.0f s", limit.Seconds())
	case <-ended:
		o.took = time.Since(began)
		for i := range results {
			r := &results[i]
			o.output += r.out.String()
			o.standstill = max(o.standstill, standstillIn(r.complaints.String()))
			if r.err != nil {
				o.failure = fmt.Sprintf("failed: %v: %q", r.err, r.complaints.String())
			}
		}
	}
	var moves api.Moves
	if err := c.Get("n1", "/v1/moves", &moves); err != nil {
		return o, err
	}
	for _, m := range moves.Moves {
		if m.Result == api.ResultMoved {
			o.moves++
		} else {
			o.unfinished++
		}
		o.standstill = max(o.standstill, time.Duration(m.FreezeMS*float64(time.Millisecond)))
		if b.verbose {
			fmt.Fprintf(os.Stderr, "  ended at %.1f s: %d from %s to %s, %s, %d bytes in %.0f ms, frozen for %.0f ms: %s %s %s\n",
				time.UnixMilli(m.EndedUnixMS).Sub(began).Seconds(), m.PID, m.From, m.To, m.Result, m.Bytes, m.TotalMS, m.FreezeMS, m.Cause, m.Reason, m.Error)
		}
	}
	return o, nil
}

// standstillIn returns the time in the line "standstill SECONDS" of text, or 0 without that line.
func standstillIn(text string) time.Duration {
	_, rest, _ := strings.Cut(text, "standstill ")
	d, _ := time.ParseDuration(strings.TrimSpace(rest) + "s")
	return d
}
