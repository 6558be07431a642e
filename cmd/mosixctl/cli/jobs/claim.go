package jobs

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/migrator/checkpoint"
)

// A job can outlive the command that has started or saved it. So a watcher, a mosixctl in a session of its
// own, keeps the checkpoint.Claim until the job has ended.

const (
	watcherName = "mosix-watcher"
	watchFlag   = "watch-job" // of mosixctl checkpoints
	claimFD     = 3
)

// claim claims the job of dir for this node.
func (a App) claim(ctx context.Context, dir *checkpoint.Dir) (*checkpoint.Claim, error) {
	return dir.Claim(a.Home(ctx), func(node id.Node, all []checkpoint.Instance) bool {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		// Without an answer, the free lock shows that the node has failed.
		return node != "" && slices.ContainsFunc(all, func(i checkpoint.Instance) bool {
			at, err := a.Client().At(node).Where(ctx, id.HomePID(i.PID), "")
			return err == nil && at.Start == i.Start
		})
	})
}

// startWatcher passes a claim to a new watcher. The job runs already, so it only reports a failure.
func (a App) startWatcher(dir *checkpoint.Dir, c *checkpoint.Claim) {
	path, err := filepath.Abs(dir.Path)
	if err == nil {
		cmd := &exec.Cmd{Path: "/proc/self/exe", Args: []string{watcherName, "checkpoints", "--" + watchFlag, path}, Dir: "/",
			Env: append(os.Environ(), "GOMAXPROCS=1"), ExtraFiles: []*os.File{c.File}, SysProcAttr: &syscall.SysProcAttr{Setsid: true}}
		if err = cmd.Start(); err == nil {
			go func() { _ = cmd.Wait() }() // only reaps it
		}
	}
	if err != nil {
		a.Complain(fmt.Errorf("other nodes may not notice that the job in %s runs: %w", dir.Path, err))
	}
}

// watch is the watcher. It first closes the descriptors of the user's shell, whose readers and lockers would wait for it.
func watch(path string) error {
	signal.Ignore(syscall.SIGHUP, syscall.SIGINT, syscall.SIGTERM) // the job may survive them
	fds, err := procfs.Default.FDNumbers(os.Getpid())
	if err != nil {
		return err
	}
	for _, fd := range fds {
		if flags, err := kern.Fcntl(fd, syscall.F_GETFD, 0); fd > claimFD && err == nil && flags&syscall.FD_CLOEXEC == 0 {
			_ = syscall.Close(fd) // it has written nothing
		}
	}
	return checkpoint.AwaitEnd(path)
}

// watchedDirectories returns the directories for which this user has a watcher on this machine.
func watchedDirectories() (paths []checkpoint.Text, err error) {
	pids, err := procfs.Default.PIDs()
	for _, pid := range pids {
		if args, _ := procfs.Default.Cmdline(pid); len(args) > 0 && args[0] == watcherName { // it may have ended
			if lock, err := procfs.Default.Link(pid, "fd", fmt.Sprint(claimFD)); err == nil { // fails for other users
				paths = append(paths, checkpoint.Text(filepath.Dir(lock)))
			}
		}
	}
	return paths, err
}

// knownScratch returns the Scratch with which the job of process pid was restarted. It tries record first, and then
// those of the user's other jobs.
func knownScratch(pid id.HomePID, record checkpoint.Record) []checkpoint.Text {
	job := checkpoint.InstanceOf(int(pid))
	if record.Last == job {
		return record.Scratch
	}
	paths, _ := watchedDirectories() // a job does not run without /proc
	for _, path := range paths {
		if r, err := checkpoint.RecordOf(string(path)); err == nil && r.Last == job {
			return r.Scratch
		}
	}
	return nil
}

// inherit claims the directories of a job that has moved here for good. from is its first process on its old
// home, and heir is its directory here.
func (a App) inherit(ctx context.Context, paths []checkpoint.Text, from checkpoint.Instance, heir *checkpoint.Dir) {
	for _, path := range paths {
		dir, err := checkpoint.Open(string(path))
		if err != nil {
			continue // the two nodes do not share it
		}
		if all, _, _ := dir.Instances(); slices.Contains(all, from) { // a damaged directory starts no job
			if c, err := dir.Inherit(a.Home(ctx), heir); err == nil { // the job runs, and no command waits for this error
				a.startWatcher(dir, c)
				c.Close()
			}
		}
		dir.Close()
	}
}
