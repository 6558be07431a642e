package queue

import (
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// Timeout is the limit of --timeout on the run time of a job. The zero value is no limit.
type Timeout struct {
	fixed   time.Duration
	percent float64         // of the median of times
	times   []time.Duration // run times of the jobs that have succeeded, sorted
}

const (
	number = `[0-9]{1,9}(?:\.[0-9]+)?|\.[0-9]+`
	// medianOf is the number of jobs that must succeed before a limit in percent applies.
	medianOf = 3
	// longest keeps a limit within the range of time.Duration.
	longest = float64(100 * 365 * 24 * time.Hour)
)

var (
	timeoutForm = regexp.MustCompile(`^(?:(` + number + `)%|(?:(?:` + number + `)[dhms])*(?:` + number + `)[dhms]?)$`)
	timeoutPart = regexp.MustCompile(`(` + number + `)([dhms]?)`)
	timeUnits   = map[string]time.Duration{"d": 24 * time.Hour, "h": time.Hour, "m": time.Minute, "s": time.Second, "": time.Second}
)

// ParseTimeout reads seconds, a time such as 1h30m, or a share of the median such as 200%.
func ParseTimeout(s string) (t Timeout, err error) {
	s = strings.ToLower(s)
	m := timeoutForm.FindStringSubmatch(s)
	switch {
	case m == nil:
		return t, errors.New("want seconds, a time such as 1h30m, or a share of the median run time such as 200%")
	case m[1] != "":
		t.percent, err = strconv.ParseFloat(m[1], 64)
		return t, err
	}
	sum := 0.0
	for _, part := range timeoutPart.FindAllStringSubmatch(s, -1) {
		n, _ := strconv.ParseFloat(part[1], 64) // cannot fail: it matches number
		sum += n * float64(timeUnits[part[2]])
	}
	t.fixed = time.Duration(min(sum, longest))
	return t, nil
}

func (t *Timeout) isSet() bool { return t.fixed > 0 || t.percent > 0 }

// learn notes the run time of a job that has succeeded.
func (t *Timeout) learn(took time.Duration) {
	if t.percent > 0 {
		i, _ := slices.BinarySearch(t.times, took)
		t.times = slices.Insert(t.times, i, took)
	}
}

// limit returns how long a job may run; 0: for ever.
func (t *Timeout) limit() time.Duration {
	if len(t.times) < medianOf {
		return t.fixed
	}
	return time.Duration(min(float64(t.times[len(t.times)/2])*t.percent/100, longest))
}

// endOverdue sends SIGTERM to the jobs that have run for too long, and SIGKILL after killAfter.
func (q *queue) endOverdue(now time.Time) {
	limit := q.Timeout.limit()
	if limit == 0 {
		return
	}
	for _, r := range q.running {
		switch {
		case r.group == 0 || r.ended.Load():
		case r.overdue.IsZero() && now.Sub(r.start) > limit:
			r.overdue = now
			_ = syscall.Kill(-r.group, syscall.SIGTERM)
			_ = syscall.Kill(-r.group, syscall.SIGCONT)
		case !r.overdue.IsZero() && now.Sub(r.overdue) > killAfter:
			_ = syscall.Kill(-r.group, syscall.SIGKILL)
		}
	}
}
