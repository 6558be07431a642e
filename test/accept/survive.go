package main

import (
	"errors"
	"flag"
	"fmt"
	"strings"
	"time"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/survive"
)

var killSeed = flag.Uint64("kill-seed", 1, "seed of the jobs and delays of check 23")

// matches reports whether -match selects name.
func (b *bench) matches(name string) bool { return b.match == nil || b.match.MatchString(name) }

// randomKills is check 23. A quarter of its takeovers has a copy every 50 ms.
func randomKills(b *bench) (string, error) {
	const k = survive.Kill
	run := survive.Kills{Jobs: 10, Blows: []survive.Blow{k, k, survive.Cut, k, k, survive.Power}, Seed: *killSeed}
	total := map[survive.Blow]int{}
	var errs []error
	for _, part := range []struct {
		protect   config.Protect
		every     time.Duration
		takeovers int
	}{{config.ProtectOn, 0, 250}, {config.ProtectStrict, 0, 125}, {config.ProtectOn, 50 * time.Millisecond, 125}} {
		run.Protect, run.CopyEvery, run.Seed = part.protect, part.every, run.Seed+1000
		if b.full {
			run.Takeovers = part.takeovers
		}
		count, err := run.Run(b.ctx)
		b.progress("protect = %s, copy_every = %v: %v", part.protect, part.every, count)
		for blow, n := range count {
			total[blow] += n
		}
		if err != nil {
			b.progress("%v", err)
			errs = append(errs, errors.New(firstLine(err.Error())))
		}
	}
	figures := fmt.Sprintf("takeovers: %d after kills, %d after cuts, %d after power cuts", total[survive.Kill], total[survive.Cut], total[survive.Power])
	return figures, errors.Join(append(errs, survive.WithoutOutbox())...)
}

// copyCrashes is check 24.
func copyCrashes(b *bench) (string, error) {
	var list []survive.Crash
	for _, c := range survive.Crashes(survive.Guest, survive.Host, survive.HostAgent, survive.HomeAgent, survive.HomeAndGuest) {
		if b.matches(c.String()) {
			list = append(list, c)
		}
	}
	if len(list) == 0 {
		return "", errors.New("-match selects no crash")
	}
	passed := 0
	var errs []error
	for _, protect := range []config.Protect{config.ProtectOn, config.ProtectStrict} {
		err := survive.RunCrashes(b.ctx, protect, list, func(c survive.Crash, err error) {
			if err == nil {
				passed++
				return
			}
			b.progress("%v, with %s: %v", c, protect, err)
			errs = append(errs, fmt.Errorf("%v, with %s: %s", c, protect, firstLine(err.Error())))
		})
		errs = append(errs, err)
	}
	return fmt.Sprintf("%d of %d crashes left no trace", passed, 2*len(list)), errors.Join(errs...)
}

// ptraceCrashes is check 29.
func ptraceCrashes(b *bench) (string, error) {
	deaths := 0
	var errs []error
	for _, catches := range []bool{false, true} {
		for _, journey := range survive.Journeys {
			name := fmt.Sprintf("%s, catches = %t", journey, catches)
			if !b.matches(name) || catches && journey == survive.Visit { // a host ends its calls with a trap anyway
				continue
			}
			err := survive.Steps{Journey: journey, First: 1, Every: 1, Catches: catches}.Run(b.ctx, func(step int, err error) {
				if deaths++; err != nil {
					b.progress("%s, request %d: %v", name, step, err)
					errs = append(errs, fmt.Errorf("%s, request %d: %s", name, step, firstLine(err.Error())))
				}
			})
			errs = append(errs, err)
		}
	}
	if deaths == 0 {
		errs = append(errs, errors.New("the agent has never died"))
	}
	return fmt.Sprintf("%d deaths", deaths), errors.Join(errs...)
}

// softwareSurvives is check 25. Frequent copies make the programs continue from the middle of their work.
func softwareSurvives(b *bench) (string, error) {
	var same []string
	var errs []error
	for _, every := range []time.Duration{0, 300 * time.Millisecond} {
		s, err := survive.Up(lab.Options{Name: "programs", Configure: func(_ id.Node, c *config.Config) { c.CopyEvery = config.Duration(every) }})
		if err != nil {
			return "", err
		}
		var names []string
		for _, p := range survive.Programs {
			if !b.matches(p.Name) || b.ctx.Err() != nil {
				continue
			}
			if err := s.Same(b.ctx, p); err != nil {
				b.progress("%s, copy_every = %v: %v", p.Name, every, err)
				errs = append(errs, fmt.Errorf("%s: %s", p.Name, firstLine(err.Error())))
			} else {
				names = append(names, p.Name)
			}
		}
		same = append(same, fmt.Sprintf("the same with copy_every = %v: %s", every, strings.Join(names, " ")))
		errs = append(errs, s.Down(), b.ctx.Err())
	}
	return strings.Join(same, "; "), errors.Join(errs...)
}

// recovery is check 26.
func recovery(b *bench) (string, error) {
	mib := 64
	if b.full {
		mib = 1024
	}
	took, err := survive.Recovery(mib)
	return fmt.Sprintf("%d MiB: %.1f s", mib, took.Seconds()), errors.Join(err, b.limit("the takeover", took, 10*time.Second))
}

// habits is check 27. Each habit runs at home first, which shows that it expects what Linux does.
func habits(b *bench) (figures string, err error) {
	mib := 16
	if b.full {
		mib = 400
	}
	s, err := survive.Up(lab.Options{Name: "habits"})
	if err != nil {
		return "", err
	}
	var errs []error
	var longest time.Duration
	for _, h := range survive.Habits {
		if !b.matches(h.Name) || b.ctx.Err() != nil {
			continue
		}
		if _, err := s.Play(b.ctx, h, 1, ""); err != nil {
			errs = append(errs, fmt.Errorf("%s, at home: %w", h.Name, err))
			continue
		}
		began := time.Now()
		delay, err := s.Play(b.ctx, h, mib, "n2")
		b.progress("%s: output waits %.2f s, all takes %.1f s", h.Name, delay.Seconds(), time.Since(began).Seconds())
		if longest = max(longest, delay); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", h.Name, err))
		}
	}
	errs = append(errs, s.Collect("n1"), b.ctx.Err())
	figures = fmt.Sprintf("%d MiB: output waits at most %.2f s; %d came home for a call", mib, longest.Seconds(), len(s.Moved()[api.CauseComeHome]))
	return figures, errors.Join(append(errs, s.Down())...)
}
