package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"mosix/internal/id"
	"mosix/internal/procfs"
)

// Guests returns the PIDs on this machine of the guests of node that have arrived from their homes. They
// are the children of the keepers in the node's cgroups for guests.
func (c *Cluster) Guests(node id.Node) (pids []int, err error) {
	n, err := c.Node(node)
	if err != nil || len(n.Guests) == 0 {
		return nil, err
	}
	agent, err := c.Agent(node)
	if err != nil {
		return nil, err
	}
	files, err := filepath.Glob(filepath.Join(n.Guests[0], "*", "cgroup.procs"))
	for _, file := range files {
		b, _ := os.ReadFile(file) // the group of a guest that has just left is missing
		for word := range strings.FieldsSeq(string(b)) {
			pid, _ := strconv.Atoi(word)
			if st, err := procfs.Default.Stat(pid); err == nil && st.PPID != agent.HostPID {
				pids = append(pids, pid)
			}
		}
	}
	return pids, err
}

// Usage is what a process has used.
type Usage struct {
	State     byte   // as in /proc/PID/stat
	UserTicks uint64 // CPU time in its own code; 0 while it exits
	CPU       time.Duration
	Bytes     uint64 // resident memory
}

// Measure returns the usage of a process of this machine, or zeros if it has ended.
func Measure(pid int) Usage {
	st, err := procfs.Default.Stat(pid)
	if err != nil {
		return Usage{}
	}
	if st.Exits() {
		st.UTime = 0 // the kernel would count a share of the exit as user time
	}
	return Usage{st.State, st.UTime, st.CPU(), uint64(st.RSSPages) * uint64(os.Getpagesize())}
}

// Innermost returns the process of node at the end of the chain of first children that begins with pid.
// That is the program which a launcher such as bwrap has started.
func (c *Cluster) Innermost(node id.Node, pid int) (int, error) {
	out, err := c.Shell(node, Root, fmt.Sprintf(`p=%d; while set -- $(cat /proc/$p/task/$p/children) && [ $1 ]; do p=$1; done; echo $p`, pid))
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(out))
}

// InSandbox returns the PID on node of the process that has the PID own in the sandbox of launcher. It looks
// only along the chain of first children.
func (c *Cluster) InSandbox(node id.Node, launcher, own int) (int, error) {
	const script = `p=%d
		until grep -Eq '^NSpid:\s[0-9]+\s%d$' /proc/$p/status; do
			set -- $(cat /proc/$p/task/$p/children)
			p=${1:?the sandbox has no such process}
		done
		echo $p`
	out, err := c.Shell(node, Root, fmt.Sprintf(script, launcher, own))
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(out))
}

// KillGuests kills the keepers and guests of node, as a restart would. They are the processes in PID
// namespaces other than the node's. The death of a keeper ends its guest, which may then be gone already.
func (c *Cluster) KillGuests(node id.Node) error {
	_, err := c.Shell(node, Root, `own=$(readlink /proc/1/ns/pid); for p in /proc/[0-9]*; do ns=$(readlink $p/ns/pid) && [ "$ns" != "$own" ] && kill -KILL ${p#/proc/}; done; true`)
	return err
}
