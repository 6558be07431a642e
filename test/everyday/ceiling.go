package main

import (
	"context"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"mosix/internal/procfs"
)

// ceilingOf estimates the best speed-up that the serial part of a job allows. Each sample is the number of its
// processes that were ready to run on one node. A process cannot be divided among nodes.
func ceilingOf(samples []int, nodes int) float64 {
	least := 0.0
	for _, ready := range samples {
		least += 1 / float64(min(max(ready, 1), nodes))
	}
	return max(1, float64(len(samples))/max(least, 1))
}

// watchCeiling samples the programs of n1, until the result is called.
func (s site) watchCeiling(nodes int) (ceiling func() float64) {
	ctx, cancel := context.WithCancel(s.ctx)
	result := make(chan float64, 1)
	go func() {
		var samples []int
		for {
			select {
			case <-ctx.Done():
				result <- ceilingOf(samples, nodes)
				return
			case <-time.After(53 * time.Millisecond): // no multiple of the quota's period
				samples = append(samples, len(slices.DeleteFunc(s.programs(), sleeps)))
			}
		}
	}()
	return func() float64 { cancel(); return <-result }
}

// programs returns the PIDs of the user's processes on n1.
func (s site) programs() []string {
	alive, _ := os.ReadFile(s.nodes[0].Users[0].Join("cgroup.procs").Path) // the lab has made it
	return strings.Fields(string(alive))
}

// sleeps reports whether no thread of a process is ready to run.
func sleeps(number string) bool {
	pid, _ := strconv.Atoi(number)       // the kernel writes numbers
	tids, _ := procfs.Default.Tasks(pid) // empty if the process has ended
	return !slices.ContainsFunc(tids, func(tid int) bool {
		st, err := procfs.Default.TaskStat(pid, tid)
		return err == nil && st.State == 'R'
	})
}
