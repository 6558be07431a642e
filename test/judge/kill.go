package judge

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
)

// killGuest kills the guest of p on its host. It returns false if the guest has left.
func killGuest(c *cluster.Cluster, p api.Process) bool {
	const kill = `kill -9 $(grep -slP '^NSpid:\t\d+\t%d$' /proc/[0-9]*/status | cut -d/ -f3)`
	_, err := c.Shell(p.Where, cluster.Root, fmt.Sprintf(kill, p.PID))
	return err == nil
}

// serveKill kills the guest of pid if it has a copy. It answers with a file in the player's directory.
func serveKill(c *cluster.Cluster, as lab.As, pid int) (killed bool, err error) {
	p, lookErr := c.Process(home, pid)
	killed = lookErr == nil && p.Protected() && killGuest(c, p)
	answer := "spared"
	if killed {
		answer = "killed"
	}
	_, err = c.Shell(home, as, ": >"+answer)
	return killed, errors.Join(lookErr, err)
}

// playerOutput collects the trace. The player cannot reach a host, so it prints "#kill-guest PID".
type playerOutput struct {
	kill func(pid int) (killed bool, err error) // serves such a line

	trace   strings.Builder
	pending []byte // an unfinished line
	killed  int
	err     error
}

func (o *playerOutput) Write(data []byte) (int, error) {
	o.pending = append(o.pending, data...)
	end := bytes.LastIndexByte(o.pending, '\n') + 1
	for line := range strings.Lines(string(o.pending[:end])) {
		if err := o.take(line); err != nil {
			o.err = errors.Join(o.err, err)
		}
	}
	o.pending = o.pending[end:]
	return len(data), nil
}

func (o *playerOutput) take(line string) error {
	if !strings.HasPrefix(line, "#kill-guest ") {
		o.trace.WriteString(line)
		return nil
	}
	pid, err := strconv.Atoi(word(line, 1))
	if err != nil {
		return err
	}
	killed, err := o.kill(pid)
	if killed {
		o.killed++
	}
	return err
}
