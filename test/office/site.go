package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// site is the lab of one run.
type site struct {
	*cluster.Cluster
	settings
	ctx   context.Context
	nodes []lab.NodeStatus
}

// run measures in a new lab, and returns a line of the table.
func run(ctx context.Context, s settings) (line string, err error) {
	dir, err := os.MkdirTemp("", "mosix-office-")
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	options, err := s.build(ctx, dir)
	if err != nil {
		return "", err
	}
	l, err := lab.Up(options)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, l.Down()) }()
	status, err := l.Status()
	if err != nil {
		return "", err
	}
	o := site{&cluster.Cluster{Lab: l}, s, ctx, status.Nodes}
	if err := o.start(); err != nil {
		return "", err
	}
	line, err = o.measure()
	return line, errors.Join(err, o.save())
}

// build compiles the programs into dir, and returns the options of a lab that has them.
func (s settings) build(ctx context.Context, dir string) (o lab.Options, err error) {
	root, err := cluster.ModuleRoot()
	if err != nil {
		return o, err
	}
	bin, err := cluster.Programs()
	if err != nil {
		return o, err
	}
	o = lab.Options{Name: fmt.Sprintf("office-%d", os.Getpid()), Nodes: s.homes + s.hosts, Link: s.link, Memory: uint64(s.memory),
		Protect: s.protect, LogLevel: s.logLevel, Mosixctl: filepath.Join(bin, "mosixctl"), Mosixd: s.mosixd, Cancel: ctx.Done()}
	cores := map[id.Node]float64{}
	for i := range o.Nodes {
		cores[id.Node(fmt.Sprint("n", i+1))] = s.coresOf(i)
	}
	o.Configure = func(node id.Node, c *config.Config) { c.CPUs = cores[node] }
	tags := "standin"
	if s.link == tenth {
		o.Link, tags = "fast", "standin,tenth"
	}
	if o.Mosixd == "" {
		o.Mosixd = filepath.Join(dir, "mosixd")
		c := exec.CommandContext(ctx, "go", "build", "-C", root, "-tags", tags, "-o", o.Mosixd, "./cmd/mosixd")
		c.Env = append(os.Environ(), "CGO_ENABLED=0")
		if out, err := c.CombinedOutput(); err != nil {
			return o, fmt.Errorf("build mosixd: %w\n%s", err, out)
		}
	}
	o.Mosixd, err = filepath.Abs(o.Mosixd)
	if err != nil {
		return o, err
	}
	data := filepath.Join(root, "test/office/testdata")
	source, program := filepath.Join(data, "worker.c"), filepath.Join(dir, "worker")
	o.Bind = []string{program, program + ".so", filepath.Join(data, "pool.py")}
	return o, errors.Join(cluster.Compile(program, "-O3", source), cluster.Compile(program+".so", "-O3", "-shared", "-fPIC", source))
}

// ask runs a command as root on a node, and returns its output.
func (o site) ask(node int, line string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(o.ctx, time.Minute)
	defer cancel()
	words := strings.Fields(line)
	out, err := o.CommandContext(ctx, o.nodes[node].Name, cluster.Root, words[0], words[1:]...).Output()
	if err != nil {
		return out, fmt.Errorf("%s on %s: %w", line, o.nodes[node].Name, err)
	}
	return out, nil
}

// Commands for ask.
const (
	equalSpeed  = "mosixctl setspeed 1" // the speed that an agent measures depends on the load of this machine
	readMetrics = "curl -sS 127.0.0.1:9464/metrics"
)

// start starts the workers when the first home has measured its links.
func (o site) start() error {
	for i := range o.nodes {
		if _, err := o.ask(i, equalSpeed); err != nil {
			return err
		}
	}
	wait.Until(20*time.Second, func() bool { // the balancer also works with links that it has not measured
		var st api.Status
		err := o.Get("n1", "/v1/status", &st)
		return err == nil && !slices.ContainsFunc(st.Nodes, func(n api.Node) bool { return !n.Self && n.LinkBytesPerSecond == 0 })
	})
	for i, n := range o.nodes[:o.homes] {
		line := fmt.Sprintf("set -e; cp %[1]s/bin/worker* %[1]s/bin/pool.py .; (%s) </dev/null >/dev/null 2>errors &", lab.Root, o.command(i))
		if _, err := o.Shell(n.Name, cluster.User1, line); err != nil {
			return err
		}
	}
	return nil
}

// path returns the path on this machine of a file in a node.
func (o site) path(node int, file string) string {
	return fmt.Sprintf("/proc/%d/root%s", o.nodes[node].InitPID, file)
}

// save fills the directory of -keep.
func (o site) save() error {
	if o.keep == "" {
		return nil
	}
	dir := filepath.Join(o.keep, o.name)
	err := os.MkdirAll(dir, 0o755)
	for i, n := range o.nodes {
		write := func(suffix string, text []byte, failed error) {
			err = errors.Join(err, failed, os.WriteFile(filepath.Join(dir, string(n.Name)+"."+suffix), text, 0o644))
		}
		log, failed := os.ReadFile(n.AgentLog)
		write("log", log, failed)
		if o.ctx.Err() != nil {
			continue
		}
		lines := map[string]string{"metrics": readMetrics}
		if i < o.homes {
			lines = map[string]string{"metrics": readMetrics, "moves": "mosixctl moves --json", "events": "mosixctl events -v",
				"status": "mosixctl status", "ps": "mosixctl ps", "errors": "cat /home/user1/errors"}
		}
		for suffix, line := range lines {
			text, failed := o.ask(i, line)
			write(suffix, text, failed)
		}
	}
	return err
}
