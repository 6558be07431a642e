package sharers

import "time"

// allowance limits the time that a kind of search takes, however many processes ask for it.
type allowance struct {
	burst time.Duration // the search time that can be saved up
	paid  time.Time     // when all searches so far will have kept within their share
}

// timeFactor is the inverse of that share.
const timeFactor = 50

func (a *allowance) permits(now time.Time) bool { return a.paid.Sub(now) < a.burst*timeFactor }

// spend records a search. One that has hung counts only as a burst.
func (a *allowance) spend(began, ended time.Time) {
	if a.paid.Before(began) {
		a.paid = began
	}
	a.paid = a.paid.Add(min(ended.Sub(began), a.burst) * timeFactor)
}
