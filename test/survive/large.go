package survive

import (
	"errors"
	"time"

	"mosix/lab"
)

// Recovery returns the time from a power cut until a guest of this size prints at home again.
func Recovery(mib int) (took time.Duration, err error) {
	s, err := Up(lab.Options{Name: "recovery"})
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, s.Down()) }()
	// The job writes to all of its pages within 100 steps, so the first copy is soon of no use.
	m := Quiet().With(Mix{"mib": mib, "touches": 5 * mib})
	err = s.withJobs(Watch{}, []Mix{m}, func(jobs []*Job) error {
		j := jobs[0]
		if err := errors.Join(j.send("n2"), j.advance(300)); err != nil {
			return err
		}
		began := time.Now()
		err := errors.Join(s.PowerOff("n2"), j.awaitHome(), j.advance(2))
		took = time.Since(began)
		return err
	})
	if err != nil {
		return took, err
	}
	n, err := s.takeovers()
	if err == nil && n != 1 {
		err = errors.New("home has reported no takeover")
	}
	return took, err
}
