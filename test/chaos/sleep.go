package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"mosix/internal/cgroup"
	"mosix/internal/id"
	"mosix/test/wait"
)

// sleep stops a node without a warning, and lets it continue. Unlike in a real suspend, its monotonic
// clock keeps running.
func (w *world) sleep(f fault) error {
	agent, err := w.Agent(f.node)
	if err != nil || !agent.Running {
		return errors.Join(errors.New("the agent does not run"), err)
	}
	if err := errors.Join(w.Isolate(f.node, true), syscall.Kill(agent.HostPID, syscall.SIGSTOP)); err != nil {
		return err
	}
	thaw, err := w.freeze(f.node)
	f.wait()
	return errors.Join(err, thaw(), syscall.Kill(agent.HostPID, syscall.SIGCONT), w.Isolate(f.node, false))
}

// unified is where a machine with cgroup v1 mounts cgroup v2.
const unified = "/sys/fs/cgroup/unified"

// freeze stops the programs and guests of a node with the freezer of cgroup v2. SIGSTOP would show in
// the programs, and a process that the freezer of cgroup v1 holds cannot be killed. A machine without
// cgroup v2 lets them run.
func (w *world) freeze(node id.Node) (thaw func() error, err error) {
	thaw = func() error { return nil }
	n, err := w.Node(node)
	if err != nil {
		return thaw, err
	}
	if user := n.Users[0]; user.V2 {
		group := cgroup.Dir{Path: filepath.Dir(user.Path)}
		return func() error { return group.Write("cgroup.freeze", "0") }, group.Write("cgroup.freeze", "1")
	}
	root := cgroup.Dir{Path: unified}
	if _, err := os.Stat(root.Join("cgroup.procs").Path); err != nil {
		return thaw, nil
	}
	group := root.Join(fmt.Sprintf("mosix-sleep.%s.%s", w.Name(), node))
	if err := os.Mkdir(group.Path, 0o755); err != nil {
		return thaw, err
	}
	for _, p := range w.Processes(node) {
		_ = group.Write("cgroup.procs", fmt.Sprint(p.PID)) // fails if it has ended
	}
	thaw = func() error {
		err := group.Write("cgroup.freeze", "0")
		return errors.Join(err, wait.Err("an empty cgroup", func() bool {
			pids, _ := os.ReadFile(group.Join("cgroup.procs").Path)
			for _, pid := range strings.Fields(string(pids)) {
				_ = root.Write("cgroup.procs", pid)
			}
			return os.Remove(group.Path) == nil
		}))
	}
	return thaw, group.Write("cgroup.freeze", "1")
}
