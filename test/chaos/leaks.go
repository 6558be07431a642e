package main

import (
	"context"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"mosix/internal/id"
	"mosix/internal/procfs"
	"mosix/lab"
	"mosix/node/ferry"
	"mosix/test/survive"
)

var resources = []string{"processes", "descriptors", "namespaces", "cgroups", "files"}

// item is something that a node has. Its name does not depend on PIDs or inode numbers, unless only a
// leak has such a name.
type item struct {
	resource string
	node     id.Node
	name     string
}

// kept has what an agent makes on first use and then keeps, and how many of each.
var kept = map[string]int{
	"socket":             2 * (len(nodes) - 1), // connections to the other nodes
	"anon_inode:inotify": 2,                    // for mapped files, and for the audiences of output
	"loadavg":            1,
	"members":            1,
	"nodes.json":         1,
	"gains.json":         1,
	"history.json":       1,
	"programs.json":      1,
}

var (
	inode     = regexp.MustCompile(`:\[\d+\]$`)
	namespace = regexp.MustCompile(`^(cgroup|ipc|mnt|net|pid|time|user|uts):\[\d+\]$`)
)

// census counts what all nodes have.
func (w *world) census() (map[item]int, error) {
	have := map[item]int{}
	for _, n := range w.Nodes() {
		agent, err := w.Agent(n.Name)
		if err == nil && !agent.Running {
			err = w.WaitAgent(n.Name, 0) // says how it has ended
		}
		if err != nil {
			return nil, err
		}
		sampled := map[string]bool{}
		// Errors below mean that something has just gone.
		for _, p := range w.Processes(n.Name) {
			have[item{"processes", n.Name, p.Comm}]++
			links, _ := filepath.Glob(procfs.Default.Path(p.PID, "task/*/ns/*"))
			if p.PID == agent.HostPID {
				fds, _ := filepath.Glob(procfs.Default.Path(p.PID, "fd/*"))
				links = append(links, fds...)
			}
			for _, l := range links {
				if to, err := os.Readlink(l); namespace.MatchString(to) {
					have[item{"namespaces", n.Name, to}] = 1
				} else if _, gone := os.Stat(w.Path(n.Name, to)); gone == nil && (strings.HasPrefix(to, "/proc/") || strings.HasSuffix(to, ferry.EventsSuffix)) && !sampled[to] {
					sampled[to] = true // the agent keeps the files open from which it reads loads, and that of its events
				} else if err == nil && strings.Contains(l, "/fd/") {
					have[item{"descriptors", n.Name, inode.ReplaceAllString(to, "")}]++
				}
			}
		}
		for _, dir := range n.Guests {
			walk(dir, func(path string, e fs.DirEntry) {
				if e.IsDir() {
					have[item{"cgroups", n.Name, path}]++
				}
			})
		}
		root := w.Path(n.Name, "")
		for _, dir := range []string{"/run", "/tmp", "/var/tmp", "/dev/shm", "/home"} {
			walk(filepath.Join(root, dir), func(path string, e fs.DirEntry) {
				if !e.IsDir() {
					have[item{"files", n.Name, strings.TrimPrefix(path, filepath.Clean(root))}]++
				}
			})
		}
	}
	return have, nil
}

// walk visits everything below dir, except the machine's /etc, which a node also shows.
func walk(dir string, visit func(path string, e fs.DirEntry)) {
	_ = filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if strings.HasSuffix(path, lab.Root+"/etc") {
			return fs.SkipDir
		}
		if err == nil {
			visit(path, e)
		}
		return nil
	})
}

// leaks returns what the idle nodes have more than before, by resource. It gives the agents time to
// clean up.
func (w *world) leaks(ctx context.Context, before map[item]int) (map[string][]string, error) {
	for began := time.Now(); ; {
		after, err := w.census()
		if err != nil {
			return nil, err
		}
		leaks := map[string][]string{}
		for it, n := range after {
			for range n - before[it] - kept[filepath.Base(it.name)] {
				leaks[it.resource] = append(leaks[it.resource], fmt.Sprint(it.node, " ", it.name))
			}
		}
		if len(leaks) == 0 || time.Since(began) > survive.Patience || !survive.Sleep(ctx, time.Second) {
			for list := range maps.Values(leaks) {
				slices.Sort(list)
			}
			return leaks, ctx.Err()
		}
	}
}
