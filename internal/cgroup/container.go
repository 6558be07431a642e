package cgroup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"
)

// vacatedTo is the group that holds the processes of a container's root group after Vacate.
const vacatedTo = "mosix.container"

// systemdMark exists if systemd manages the cgroups; see sd_booted(3).
const systemdMark = "/run/systemd/system"

// Vacate lets the root d of a hierarchy enable controllers, and creates the group child below it.
//
// In v2, only the machine's root group may have both processes and controllers for its children. In
// a container, d is an ordinary group. So Vacate moves its processes to a new group below d, where the
// container's limits still apply. Restore leaves them there while child exists.
func (d Dir) Vacate(child string) error {
	if !d.isContainerRoot() {
		return d.Join(child).create()
	}
	lock, err := d.lock()
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := d.vacate(); err != nil {
		return fmt.Errorf("move the processes out of cgroup %s, which cannot enable controllers otherwise: %w", d.Path, err)
	}
	return d.Join(child).create()
}

func (d Dir) vacate() error {
	if len(d.processes()) == 0 {
		return nil
	}
	if _, err := os.Stat(systemdMark); err == nil {
		return errors.New("systemd manages them; run the command outside of this cgroup namespace")
	}
	if d.read("cgroup.type") != "domain" {
		return errors.New("the group is in threaded mode; start a new container")
	}
	leaf := d.Join(vacatedTo)
	if err := leaf.create(); err != nil {
		return err
	}
	return d.moveProcesses(leaf)
}

// Restore undoes Vacate. It does nothing while d has other groups, which may need the controllers.
func (d Dir) Restore() error {
	if !d.isContainerRoot() {
		return nil
	}
	lock, err := d.lock()
	if err != nil {
		return err
	}
	defer lock.Close()
	leaf := d.Join(vacatedTo)
	onlyOneGroup := strings.HasPrefix(d.read("cgroup.stat"), "nr_descendants 1\n")
	if !onlyOneGroup || leaf.read("cgroup.type") == "" {
		return nil
	}
	for _, controller := range strings.Fields(d.read("cgroup.subtree_control")) {
		if err := d.Write("cgroup.subtree_control", "-"+controller); err != nil {
			return err
		}
	}
	if err := leaf.moveProcesses(d); err != nil {
		return fmt.Errorf("move the processes of cgroup %s back: %w", leaf.Path, err)
	}
	return os.Remove(leaf.Path)
}

// isContainerRoot reports whether d, the root of a mount, lies below the machine's root group of v2.
// Only that group lacks cgroup.type.
func (d Dir) isContainerRoot() bool { return d.V2 && d.read("cgroup.type") != "" }

func (d Dir) processes() []string { return strings.Fields(d.read("cgroup.procs")) }

// create creates the group, unless it exists.
func (d Dir) create() error {
	if err := os.Mkdir(d.Path, 0o755); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// lock excludes Vacate and Restore in other processes, until the file is closed.
func (d Dir) lock() (*os.File, error) {
	f, err := os.Open(d.Path)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX); err != nil {
		f.Close()
		return nil, fmt.Errorf("lock cgroup %s: %w", d.Path, err)
	}
	return f, nil
}

// moveProcesses moves all processes of d to another group. It repeats that until d has no thread,
// because processes can fork, and the kernel does not move one that is exiting.
func (d Dir) moveProcesses(to Dir) error {
	const patience = 10 * time.Second
	deadline := time.Now().Add(patience)
	for d.read("cgroup.threads") != "" {
		pids := d.processes()
		if slices.Contains(pids, "0") {
			return errors.New("some are outside of this PID namespace; give the container a cgroup of its own")
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("processes %v are still there after %s", pids, patience)
		}
		for _, pid := range pids {
			if err := to.Write("cgroup.procs", pid); err != nil && !errors.Is(err, syscall.ESRCH) {
				return err
			}
		}
		time.Sleep(time.Millisecond)
	}
	return nil
}
