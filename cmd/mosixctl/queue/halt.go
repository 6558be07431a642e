package queue

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
)

// Halt is the condition of --halt, on which a queue ends early. The zero value never holds.
type Halt struct {
	now     bool   // end the running jobs; otherwise wait for them
	counts  string // "fail", "success" or "done"
	limit   float64
	percent bool // limit is a share of all jobs
}

var (
	haltForm  = regexp.MustCompile(`^(now|soon),(fail|success|done)=(?:([0-9]{1,9})|([0-9]{1,3}(?:\.[0-9]+)?)%)$`)
	haltShort = map[string]string{"1": "soon,fail=1", "2": "now,fail=1", "soon": "soon,fail=1", "now": "now,fail=1"}
)

// ParseHalt reads a condition such as now,fail=1.
func ParseHalt(s string) (Halt, error) {
	if s = strings.ToLower(s); s == "never" || s == "0" {
		return Halt{}, nil
	}
	if long, ok := haltShort[s]; ok {
		s = long
	}
	if m := haltForm.FindStringSubmatch(s); m != nil {
		h := Halt{now: m[1] == "now", counts: m[2], percent: m[4] != ""}
		if h.limit, _ = strconv.ParseFloat(m[3]+m[4], 64); h.limit > 0 && (!h.percent || h.limit <= 100) {
			return h, nil
		}
	}
	return Halt{}, errors.New("want never, or now or soon with a count of fail, success or done, such as now,fail=1 or soon,fail=20%")
}

// Halted is the error of a queue whose Halt has held.
type Halted struct {
	Seq    int // the job that has met the condition
	Status int // exit status of the queue
}

func (h *Halted) Error() string { return "halted after job " + strconv.Itoa(h.Seq) }

// tally counts the jobs that have ended in this run.
type tally struct{ done, failed int }

// check returns nil if the queue continues after the job last. total is the number of all jobs.
func (h Halt) check(last Result, t tally, total int) *Halted {
	n := float64(map[string]int{"fail": t.failed, "success": t.done - t.failed, "done": t.done}[h.counts])
	if h.percent {
		n = n * 100 / float64(total)
	}
	switch {
	case h.counts == "" || n < h.limit:
		return nil
	case h.counts == "success":
		return &Halted{last.Seq, 0}
	case h.percent:
		return &Halted{last.Seq, (t.failed*100 + total - 1) / total}
	case h.limit == 1:
		return &Halted{last.Seq, last.status()}
	}
	return &Halted{last.Seq, min(t.failed, MaxStatus)}
}
