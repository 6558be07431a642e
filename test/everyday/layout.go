package main

import (
	"errors"
	"fmt"
	"math/big"
	"os"
	"strings"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/lab"
)

// layout is how the nodes of a setup share this machine.
type layout struct {
	nodes int
	cpus  float64 // of each node
}

var (
	// With realProcessors, each node has one processor for its programs, its guests and its agent.
	realProcessors = layout{nodes: 2, cpus: 1}
	// With quotas, the programs and guests of each node have a CPU quota.
	quotas = layout{nodes: 3, cpus: 0.4}
)

func layoutOf(setup string) layout {
	if strings.HasSuffix(setup, "+"+pinned) {
		return realProcessors
	}
	return quotas
}

// sized returns o with the size of the nodes.
func (l layout) sized(o lab.Options) lab.Options {
	if l == realProcessors {
		o.Configure = func(_ id.Node, c *config.Config) { c.CPUs = l.cpus }
	} else {
		o.CPUs = []float64{l.cpus}
	}
	return o
}

// pin gives each node its processor, if the layout has real ones. Later processes inherit it.
func (s site) pin(l layout) error {
	if l != realProcessors {
		return nil
	}
	cpus, err := allowedProcessors()
	if err != nil {
		return err
	}
	if len(cpus) < l.nodes {
		return fmt.Errorf("+%s needs %d processors; try -setups gige", pinned, l.nodes)
	}
	for range 2 { // a thread may start during the first pass
		for i, n := range s.nodes {
			err = errors.Join(err, pinTree(n.InitPID, cpus[i]))
		}
	}
	return err
}

// pinTree pins all threads of a process and of its descendants, such as the keepers that wait for guests.
func pinTree(pid, cpu int) error {
	tids, _ := procfs.Default.Tasks(pid) // empty if the process has ended
	for _, tid := range tids {
		if err := kern.Pin(tid, cpu); err != nil && !errors.Is(err, kern.ESRCH) {
			return fmt.Errorf("pin thread %d to processor %d: %w", tid, cpu, err)
		}
	}
	others, err := procfs.Default.PIDs()
	for _, other := range others {
		st, _ := procfs.Default.Stat(other) // zero if it has ended
		if st.PPID == pid {
			err = errors.Join(err, pinTree(other, cpu))
		}
	}
	return err
}

// allowedProcessors returns the processors that this program may use. So taskset chooses those of the nodes.
func allowedProcessors() (cpus []int, err error) {
	status, err := os.ReadFile("/proc/self/status")
	if err != nil {
		return nil, err
	}
	_, rest, _ := strings.Cut(string(status), "Cpus_allowed:")
	var mask big.Int
	if _, err := fmt.Sscanf(strings.ReplaceAll(rest, ",", ""), "%x", &mask); err != nil {
		return nil, fmt.Errorf("read Cpus_allowed: %w", err)
	}
	for cpu := range mask.BitLen() {
		if mask.Bit(cpu) == 1 {
			cpus = append(cpus, cpu)
		}
	}
	return cpus, nil
}
