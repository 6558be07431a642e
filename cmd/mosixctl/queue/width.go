package queue

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
)

// Width is the value of --jobs: how many jobs run at once. The zero value is one job for each
// processor.
type Width struct {
	Fixed   int // 0: the number depends on the processors
	percent float64
	more    int
}

var widthForm = regexp.MustCompile(`^(?:(` + number + `)%|([+-][0-9]{1,4}))$`)

// ParseWidth reads a number of jobs, a share of the processors such as 50%, or a difference such as -1.
func ParseWidth(s string) (w Width, err error) {
	if n, err := strconv.ParseUint(s, 0, 64); err == nil && n <= MaxRunning {
		return Width{Fixed: int(n)}, nil
	}
	if m := widthForm.FindStringSubmatch(s); m != nil {
		w.percent, _ = strconv.ParseFloat(m[1], 64) // one of the two is empty, and gives 0
		w.more, _ = strconv.Atoi(m[2])
		if w.percent > 0 || m[2] != "" {
			return w, nil
		}
	}
	return w, fmt.Errorf("want at most %d, a share of the processors such as 50%%, or a difference such as -1", MaxRunning)
}

// Of returns the number of jobs for a number of processors, from 1 to MaxRunning.
func (w Width) Of(processors int) int {
	if w.percent > 0 {
		processors = int(math.Ceil(float64(processors) * w.percent / 100))
	}
	return min(max(processors+w.more, 1), MaxRunning)
}
