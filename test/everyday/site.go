package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"mosix/internal/cgroup"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
)

const (
	inputFile = "input.tar"
	prelude   = `set -e -o pipefail
export SCALE=%g
PATH=/usr/bin:$PATH:/usr/local/go/bin
scaled() { awk "BEGIN { n = int($1 * $SCALE + 0.5); print (n < 1 ? 1 : n) }"; }
as_root() { :; }
`
)

// site is a new lab for one run of a job, whose home is n1.
type site struct {
	*cluster.Cluster
	ctx    context.Context
	script string
	nodes  []lab.NodeStatus
}

// inLab calls use with a new lab from start. Unlike those of cluster.Up, its agents read no file of faults.
func (b *bench) inLab(ctx context.Context, j job, start func(lab.Options) (*lab.Lab, error), o lab.Options, use func(site) error) (err error) {
	bin, err := cluster.Programs()
	if err != nil {
		return err
	}
	o.Name, o.Mosixctl, o.Cancel = fmt.Sprintf("everyday-%d", os.Getpid()), filepath.Join(bin, "mosixctl"), ctx.Done()
	l, err := start(o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, l.Down()) }()
	status, err := l.Status()
	if err != nil {
		return err
	}
	s := site{&cluster.Cluster{Lab: l}, ctx, fmt.Sprintf(prelude, b.scale) + j.text + "\n", status.Nodes}
	setup := s.shell("as_root")
	setup.As = cluster.Root
	if _, err := setup.Output(); err != nil {
		return err
	}
	return use(s)
}

// shell returns a command that knows the functions of the job.
func (s site) shell(line string) *lab.Cmd {
	return s.CommandContext(s.ctx, "n1", cluster.User1, "bash", "-c", s.script+line)
}

func (s site) unpack(dir string) error {
	input, err := os.Open(filepath.Join(dir, inputFile))
	if err != nil {
		return err
	}
	defer input.Close()
	tar := s.shell("tar x")
	tar.Stdin = input
	_, err = tar.Output()
	return err
}

// work runs the job on a terminal, for at most limit. A job that fails is no error, but has no Sum.
func (s site) work(limit time.Duration) (o outcome, screen []byte, err error) {
	ctx, cancel := context.WithTimeout(s.ctx, limit)
	defer cancel()
	s.ctx = ctx
	cmd := s.shell("work; exit")
	cmd.TTY, cmd.Rows, cmd.Cols = true, 24, 80
	before, began := s.jobTime(), time.Now()
	if err := cmd.Start(); err != nil {
		return o, nil, err
	}
	defer cmd.Terminal.Close()
	shown := make(chan []byte, 1)
	go func() {
		text, _ := io.ReadAll(cmd.Terminal) // a terminal ends with EIO
		shown <- text
	}()
	speed := watchSpeed(ctx)
	failed := cmd.Wait()
	o.Wall, o.CPU = time.Since(began).Seconds(), s.jobTime()-before
	o.Speed, err = speed()
	if err != nil {
		return o, nil, err
	}

	select {
	case screen = <-shown:
	case <-time.After(time.Second): // an orphan keeps the terminal open
	}
	var result []byte
	if failed == nil {
		result, failed = s.shell("result").Output()
	}
	if failed != nil || len(result) == 0 {
		return o, fmt.Appendf(screen, "\nno result: %v\n", failed), nil
	}
	o.Sum = fmt.Sprintf("%x", sha256.Sum256(result))
	return o, screen, nil
}

// cpuSeconds returns the CPU time of a process, and that of the children for which it has waited.
func cpuSeconds(pid string) (own, children float64) {
	text, _ := os.ReadFile("/proc/" + pid + "/stat") // the time of an ended process counts for its parent
	var ticks [4]float64
	if fields := strings.Fields(string(text[bytes.LastIndexByte(text, ')')+1:])); len(fields) >= 15 {
		for i := range ticks {
			ticks[i], _ = strconv.ParseFloat(fields[11+i], 64) // the kernel writes numbers
		}
	}
	return (ticks[0] + ticks[1]) / 100, (ticks[2] + ticks[3]) / 100
}

// jobTime returns the CPU seconds of all programs of n1 so far.
func (s site) jobTime() float64 {
	_, sum := cpuSeconds(strconv.Itoa(s.nodes[0].InitPID))
	for _, pid := range s.programs() {
		own, children := cpuSeconds(pid)
		sum += own + children
	}
	return sum
}

func (s site) agentTimes() (seconds []float64) {
	for _, n := range s.nodes {
		own, _ := cpuSeconds(strconv.Itoa(n.Agent.HostPID))
		seconds = append(seconds, own)
	}
	return seconds
}

// chargeAgents puts each agent below the cgroup that has the quota of its node.
func (s site) chargeAgents() error {
	for _, n := range s.nodes {
		group := cgroup.Dir{Path: filepath.Join(filepath.Dir(n.Users[0].Path), "agent")}
		if err := errors.Join(os.Mkdir(group.Path, 0o755), allowRealTime(group), group.Write("cgroup.procs", strconv.Itoa(n.Agent.HostPID))); err != nil {
			return err
		}
	}
	return nil
}

// allowRealTime lets the agent in group boost threads, as it can in the other setups and with cgroup v2.
// With v1, a new group has no real-time budget. It takes one from its node, and that from its lab.
func allowRealTime(group cgroup.Dir) error {
	const file, micros = "cpu.rt_runtime_us", 250_000
	if _, err := os.Stat(group.Join(file).Path); err != nil {
		return nil
	}
	return errors.Join(group.Join("../..").Write(file, strconv.Itoa(quotas.nodes*micros)), group.Join("..").Write(file, strconv.Itoa(micros)), group.Write(file, strconv.Itoa(micros)))
}

// killHost waits for the time after, and then kills a host on which a guest runs. The host starts again,
// as after a reboot. The result ends the waiting, and returns an error of the kill.
func (s site) killHost(after time.Duration) (end func() error) {
	ctx, cancel := context.WithCancel(s.ctx)
	done := make(chan error, 1)
	go func() {
		defer close(done)
		for turn := int(after); ; turn, after = turn+1, 200*time.Millisecond {
			select {
			case <-ctx.Done():
				return
			case <-time.After(after):
			}
			var ps api.Processes
			if err := s.Get("n1", "/v1/processes", &ps); err != nil {
				done <- err
				return
			}
			if away := slices.DeleteFunc(ps.Processes, func(p api.Process) bool { return p.State != api.ProcessAway }); len(away) > 0 {
				host := away[turn%len(away)].Where
				_, agent := s.AgentKill(host)
				guests := s.KillGuests(host)
				_, start := s.AgentStart(host)
				done <- errors.Join(agent, guests, start, s.WaitAgent(host, time.Minute))
				return
			}
		}
	}()
	return func() error { cancel(); return <-done }
}

// collect adds the counters of the agents to o, and saves their logs and metrics in dir.
func (s site) collect(o *outcome, screen []byte, dir string) error {
	err := os.MkdirAll(dir, 0o755)
	save := func(name string, text []byte, failed error) {
		err = errors.Join(err, failed, os.WriteFile(filepath.Join(dir, name), text, 0o644))
	}
	save("terminal", screen, nil)
	events, failed := s.Command("n1", cluster.Root, "mosixctl", "events", "-v").Output()
	save("events", events, failed)
	for _, n := range s.nodes {
		log, failed := os.ReadFile(n.AgentLog)
		save(string(n.Name)+".log", log, failed)
		metrics, failed := s.Command(n.Name, cluster.Root, "curl", "-sS", "127.0.0.1:9464/metrics").Output()
		save(string(n.Name)+".metrics", metrics, failed)
		o.away += sumOf(metrics, "mosix_borrowed_cpu_seconds_total")
		o.moves += sumOf(metrics, `direction="out",result="moved"}`)
		o.forced += sumOf(metrics, `mosix_copy_stop_seconds_count{kind="forced"}`)
		o.copied += sumOf(metrics, "mosix_copy_bytes_total")
		o.takeovers += sumOf(metrics, "mosix_takeovers_total")
	}
	return err
}

// sumOf adds the samples whose names and labels contain part.
func sumOf(metrics []byte, part string) (sum float64) {
	for line := range strings.SplitSeq(string(metrics), "\n") {
		if value, err := strconv.ParseFloat(line[strings.LastIndexByte(line, ' ')+1:], 64); err == nil && strings.Contains(line, part) {
			sum += value
		}
	}
	return sum
}
