// Command price measures what protection costs. It runs each job as a guest with protect = "on" and
// "off" in turns, and prints the medians. It exits with 1 if a target is missed, and with 2 if it cannot
// measure.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"syscall"

	"mosix/internal/config"
	"mosix/lab"
	"mosix/test/cluster"
	"mosix/test/survive"
)

var (
	only    = flag.String("only", "", "measure only the jobs that match this regular expression: xz, lammps, java, r, numpy, ffmpeg, c++, pool-1s, pool-100ms, build, link")
	repeats = flag.Int("repeats", 0, "pairs of runs of each job (default: 3 for a program, 1 for a pool or the build)")
	scale   = flag.Float64("scale", 1, "factor for the work of each job")
	source  = flag.String("source", "", "directory for the job build, which runs make -j8 in a copy; every user must be able to read it, and it must not be in /tmp or /home")
)

// job is one line of the table.
type job struct {
	name    string
	measure func(context.Context) (figures string, met bool, err error)
}

func jobs() (list []job) {
	for _, p := range survive.Programs {
		list = append(list, job{p.Name, func(ctx context.Context) (string, bool, error) { return program(ctx, p) }})
	}
	list = append(list,
		job{"pool-1s", func(ctx context.Context) (string, bool, error) { return pool(ctx, 1, 3.6) }},
		job{"pool-100ms", func(ctx context.Context) (string, bool, error) { return pool(ctx, 0.1, 3.2) }},
		job{"link", linkUse})
	if *source != "" {
		list = append(list, job{"build", build})
	}
	return list
}

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	met, err := measureAll(ctx)
	stop()
	cluster.RemovePrograms()
	if err != nil {
		fmt.Fprintln(os.Stderr, "price:", err)
		os.Exit(2)
	}
	if !met {
		os.Exit(1)
	}
}

func measureAll(ctx context.Context) (met bool, errs error) {
	match, err := regexp.Compile("^(" + *only + ")$")
	if err != nil {
		return false, fmt.Errorf("-only: %w", err)
	}
	list := slices.DeleteFunc(jobs(), func(j job) bool { return *only != "" && !match.MatchString(j.name) })
	if len(list) == 0 || flag.NArg() > 0 || *repeats < 0 || !(*scale > 0) {
		return false, errors.New("want only flags, -only with the name of a job (build needs -source), -repeats of 0 or more, and -scale above 0")
	}
	met = true
	for _, j := range list {
		figures, ok, err := j.measure(ctx)
		switch {
		case ctx.Err() != nil:
			return false, ctx.Err()
		case err != nil:
			errs = errors.Join(errs, fmt.Errorf("%s: %w", j.name, err))
		case ok:
			fmt.Printf("%-10s  met     %s\n", j.name, figures)
		default:
			fmt.Printf("%-10s  MISSED  %s\n", j.name, figures)
			met = false
		}
	}
	return met, errs
}

// times has the seconds of the runs of a job.
type times struct {
	on, off []float64
	profile string // of the last run with protection
}

func median(list []float64) float64 {
	list = slices.Sorted(slices.Values(list))
	return (list[len(list)/2] + list[(len(list)-1)/2]) / 2
}

// loss returns how much longer the job takes with protection, in percent.
func (t times) loss() float64 { return 100 * (median(t.on)/median(t.off) - 1) }

func (t times) String() string {
	return fmt.Sprintf("%+.1f %%: on %.2f s %.2f, off %.2f s %.2f; copies: %s", t.loss(), median(t.on), t.on, median(t.off), t.off, t.profile)
}

// alternate makes pairs of runs, in the order off, on, on, off and so on. Each has a lab of its own.
func alternate(o lab.Options, pairs int, run func(*survive.Site) (seconds float64, err error)) (t times, err error) {
	if *repeats > 0 {
		pairs = *repeats
	}
	for i := range 2 * pairs {
		protect, list := config.ProtectOff, &t.off
		if (i+1)%4 >= 2 {
			protect, list = config.ProtectOn, &t.on
		}
		o.Name, o.Protect = "price", string(protect)
		s, err := survive.Up(o)
		if err != nil {
			return t, err
		}
		if err := s.AddSleepers("n1"); err != nil {
			return t, errors.Join(err, s.Down())
		}
		seconds, err := run(s)
		if err == nil && protect == config.ProtectOn {
			t.profile, err = profileOf(s)
		}
		if err := errors.Join(err, s.Down()); err != nil {
			return t, fmt.Errorf("with protect = %q: %w", protect, err)
		}
		*list = append(*list, seconds)
	}
	return t, nil
}
