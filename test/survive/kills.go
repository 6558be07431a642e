package survive

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
)

// Blow is a way in which a guest loses its host.
type Blow string

// The blows.
const (
	Kill  Blow = "kill"      // the guest gets SIGKILL on its host
	Cut   Blow = "cut"       // the host is cut off, and the stale guest keeps running
	Power Blow = "power cut" // the host is cut off, and all its processes end
)

// Kills describes a series of takeovers.
type Kills struct {
	CopyEvery time.Duration // 0: the default
	Jobs      int           // that run at the same time, and share each cut
	Blows     []Blow        // one for each round; the list repeats
	Takeovers int           // at least
	Seed      uint64
}

// Run moves jobs to a host and strikes at a random moment, until home has reported enough takeovers.
// It returns their number by blow.
func (k Kills) Run(ctx context.Context) (count map[Blow]int, err error) {
	s, err := Up(lab.Options{Name: "kills", Nodes: 3, Configure: func(_ id.Node, c *config.Config) {
		c.CopyEvery = config.Duration(k.CopyEvery)
	}})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, s.Down()) }()
	r := rand.New(rand.NewPCG(k.Seed, 0))
	count = map[Blow]int{}
	host, spare := id.Node("n2"), id.Node("n3") // a host that was cut off needs time to join again
	for total, round := 0, 0; err == nil && (total < k.Takeovers || round < len(k.Blows)); {
		mixes := []Mix{Full()}
		for len(mixes) < k.Jobs {
			mixes = append(mixes, Draw(r))
		}
		before := total
		err = s.withJobs(Watch{}, mixes, func(jobs []*Job) error {
			for _, blow := range k.Blows {
				if err := errors.Join(ctx.Err(), s.strike(jobs, host, blow, r)); err != nil {
					return err
				}
				now, err := s.takeovers()
				if err != nil {
					return err
				}
				count[blow] += now - total
				total, round = now, round+1
				if blow != Kill {
					host, spare = spare, host
				}
			}
			// Half of the jobs end on a host.
			return each(jobs[:len(jobs)/2], func(j *Job) error { return j.send(host) })
		})
		if err == nil && total == before {
			err = fmt.Errorf("no takeover in %d rounds; other moves: %d", len(k.Blows), len(s.Moved()[api.CauseComeHome]))
		}
	}
	return count, err
}

// strike moves the jobs to host, and returns when all of them print at home again.
func (s *Site) strike(jobs []*Job, host id.Node, blow Blow, r *rand.Rand) error {
	delays := map[*Job]time.Duration{}
	for _, j := range jobs {
		x := r.Float64() // short delays are more frequent: they hit the first copies
		delays[j] = time.Duration(x * x * float64(1500*time.Millisecond))
	}
	err := each(jobs, func(j *Job) error {
		err := j.send(host)
		if err == nil && blow == Kill && Sleep(j.ctx, delays[j]) {
			s.killGuest(host, j.PID) // it may have gone home to fork
		}
		return err
	})
	if err != nil {
		return err
	}
	if blow != Kill {
		time.Sleep(delays[jobs[0]])
		if blow == Cut {
			err = s.Isolate(host, true)
		} else {
			err = s.PowerOff(host)
		}
	}
	if err = errors.Join(err, each(jobs, (*Job).awaitHome)); err != nil {
		return err
	}
	switch blow {
	case Cut:
		err = s.Isolate(host, false)
	case Power:
		err = s.PowerOn(host)
	}
	return errors.Join(err, each(jobs, func(j *Job) error { return j.advance(3) }))
}

// WithoutCopies kills a guest whose effects have waited for no copy. It returns nil if the check notices that.
func WithoutCopies() (err error) {
	s, err := Up(lab.Options{Name: "uncopied"})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Down()) }()
	if err := s.Arm("n1", "effect-without-copy error"); err != nil {
		return err
	}
	err = s.withJobs(Watch{}, []Mix{Quiet()}, func(jobs []*Job) error {
		for range 3 { // a blow just after a copy repeats no line
			if err := s.killPrinting(jobs[0]); err != nil {
				return err
			}
		}
		return nil
	})
	if errors.Is(err, ErrWrong) {
		return nil
	}
	return errors.Join(errors.New("without copies the output must be wrong, and it is not"), err)
}

// killPrinting moves a job to n2, and kills its guest after it has printed some lines there.
func (s *Site) killPrinting(j *Job) error {
	for range 10 { // on a slow machine, signals can keep a guest from its copies, and it goes home
		if err := errors.Join(j.send("n2"), j.advance(20)); err != nil {
			return err
		}
		if s.killGuest("n2", j.PID) {
			return errors.Join(j.awaitHome(), j.advance(20))
		}
	}
	return fmt.Errorf("process %d does not stay on n2\n%s", j.PID, s.says("n1", j.PID))
}

// Terminal kills the guests of jobs that print to a terminal. The terminal shows nothing of that.
func Terminal() (err error) {
	s, err := Up(lab.Options{Name: "terminal"})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Down()) }()
	const kills = 3
	return s.withJobs(Watch{Terminal: true}, []Mix{Quiet(), Full()}, func(jobs []*Job) error {
		return each(jobs, func(j *Job) (err error) {
			for i := 0; i < kills && err == nil; i++ {
				err = s.killPrinting(j)
			}
			return err
		})
	})
}
