package checkpoint

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"syscall"
	"time"

	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/sharers"
	"mosix/internal/tracer"
)

// Several machines may share a directory, and each sees only its own processes. So the file claimName has a
// shared flock while the job runs. The file server frees that lock when the job's machine has crashed.

// releaseTime is how long a lock may outlast its job.
const releaseTime = 2 * time.Second

// RunningError says that the job of a directory runs.
type RunningError struct {
	Dir  string
	Node id.Node
}

func (e *RunningError) Error() string {
	return fmt.Sprintf("the job in %s still runs on %s; end it there, or wait until it has ended", e.Dir, cmp.Or(e.Node, "another node"))
}

// Instances returns the processes that were last started from the directory or saved in it, and their node.
func (d *Dir) Instances() (all []Instance, node id.Node, err error) {
	r, err := d.Record()
	versions, err2 := d.Versions()
	if err = cmp.Or(err, err2); err != nil || r.Status != nil {
		return nil, r.Node, err
	}
	all = append([]Instance{r.Last}, r.Others...)
	if len(versions) > 0 {
		if m, err := d.Manifest(slices.Max(versions)); err == nil { // a restart reports a damaged one
			for _, p := range m.Processes {
				all = append(all, p.Origin)
			}
			r.Node = cmp.Or(r.Node, m.Node) // an earlier release records no node
		}
	}
	return slices.DeleteFunc(all, func(i Instance) bool { return i.PID == 0 }), r.Node, nil
}

// Claim is a lock that tells other machines that the job of a directory runs.
type Claim struct {
	*os.File
	// Shared says that the job has a claim already, because it runs on this machine.
	Shared bool
}

// Claim claims the job for the node here. It returns a *RunningError if the job runs on another node. runs asks
// that node, in case the file system locks only within one machine.
func (d *Dir) Claim(here id.Node, runs func(id.Node, []Instance) bool) (*Claim, error) {
	r, err := d.Record()
	all, node, err2 := d.Instances()
	if err := cmp.Or(err, err2); err != nil {
		return nil, err
	}
	c, err := d.openClaim(os.O_CREATE)
	if err != nil {
		return nil, err
	}
	patience := releaseTime
	// The caller judges a job that has finished, or that runs on this machine.
	local := r.Status != nil || cmp.Or(r.Node, here) == here && slices.ContainsFunc(all, Instance.Runs)
	if local {
		patience = 0
	}
	c.Shared, err = c.isHeld(patience)
	original := r.Claimed == c.made() || r.Claimed == 0 && r.Period > 0 // a copy of the directory is free
	if err == nil && !local && (c.Shared || original && node != here && runs(node, all)) {
		err = &RunningError{d.Path, node}
	}
	if err == nil {
		err = d.take(c, r, here)
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// Inherit claims the job for the node here, to which it has moved for good. heir is its new directory.
func (d *Dir) Inherit(here id.Node, heir *Dir) (*Claim, error) {
	r, err := d.Record()
	now, err2 := heir.Record()
	if err := cmp.Or(err, err2); err != nil {
		return nil, err
	}
	r.Node, r.Last, r.Others, r.StartedUnixMS, r.Heir = "", now.Last, now.Others, now.StartedUnixMS, Text(heir.Path)
	c, err := d.openClaim(os.O_CREATE)
	if err == nil {
		if err = d.take(c, r, here); err != nil {
			c.Close()
		}
	}
	return c, err
}

func (d *Dir) openClaim(flags int) (*Claim, error) {
	f, err := d.root.OpenFile(claimName, os.O_RDWR|flags, 0o600)
	return &Claim{File: f}, err
}

func (d *Dir) take(c *Claim, r Record, here id.Node) error {
	if err := syscall.Flock(int(c.Fd()), syscall.LOCK_SH); err != nil {
		return &fs.PathError{Op: "flock", Path: c.Name(), Err: err}
	}
	if r.Node == here && r.Claimed == c.made() {
		return nil
	}
	r.Node, r.Claimed = here, c.made()
	return d.SetRecord(r)
}

// made returns the ctime of the file, which no copy of it has.
func (c *Claim) made() int64 {
	st, err := c.Stat()
	if err != nil {
		return -1
	}
	return st.Sys().(*syscall.Stat_t).Ctim.Nano()
}

// isHeld reports whether another claim lasts longer than patience. If not, c has an exclusive lock.
func (c *Claim) isHeld(patience time.Duration) (bool, error) {
	for began := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		switch err := syscall.Flock(int(c.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); {
		case err == nil:
			return false, nil
		case err != syscall.EWOULDBLOCK:
			return false, &fs.PathError{Op: "flock", Path: c.Name(), Err: err}
		case time.Since(began) >= patience:
			return true, nil
		}
	}
}

// checkIdle returns a *RunningError if the job has a claim, unless only its orphans on this machine are left.
func (d *Dir) checkIdle() error {
	c, err := d.openClaim(0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer c.Close()
	r, _ := d.Record()            // the command that uses the directory reports errors
	all, node, _ := d.Instances() // likewise
	if r.Status != nil || !r.Last.Runs() && slices.ContainsFunc(all, Instance.Runs) {
		return nil
	}
	held, err := c.isHeld(releaseTime)
	if held {
		return &RunningError{d.Path, node}
	}
	return err
}

// CheckIdle returns a *RunningError if the job of the directory at path runs on any machine.
func CheckIdle(path string) error {
	d, err := Open(path)
	if err != nil {
		return nil // the command that uses the directory reports errors
	}
	defer d.Close()
	return d.checkIdle()
}

// AwaitEnd returns when the job of the directory at path has finished or has no process on this machine, or
// when the directory is removed. It does not lock the directory: a command that has that lock may wait for it.
func AwaitEnd(path string) (err error) {
	d := &Dir{Path: path}
	if d.root, err = os.OpenRoot(path); err != nil {
		return err
	}
	defer d.Close()
	for {
		all, _, err := d.Instances()
		first := slices.IndexFunc(all, Instance.Runs)
		if err != nil {
			return err
		} else if first < 0 && d.hasOrphans(all) {
			return d.pruneRehomed()
		} else if first < 0 {
			return cmp.Or(d.noteEnd(), d.pruneRehomed())
		}
		if err := d.await(all[first]); err != nil {
			return err
		}
	}
}

// hasOrphans reports whether a process that is younger than the ended job may have one of its outputs open.
// One that was killed with the job does not count, however late it ends.
func (d *Dir) hasOrphans(job []Instance) bool {
	if len(job) == 0 {
		return false
	}
	r, err := d.Read(0)
	if err != nil {
		return false
	}
	defer r.Close()
	q := sharers.Query{Permitted: true}
	for _, f := range r.Files {
		if f.Kind == Regular && f.Writes() {
			q.Targets = append(q.Targets, sharers.Target{File: sharers.FileAt(string(f.Path))})
		}
	}
	isOrphan := func(u sharers.Use) bool {
		killed, _ := tracer.CheckKilled(u.TID) // in doubt, it lives
		return !killed && InstanceOf(u.PID).Start > job[0].Start
	}
	found := sharers.Find(q)
	for i := range q.Targets {
		_, answer := found.Answer(i, isOrphan)
		if answer != sharers.Alone {
			return true
		}
	}
	return false
}

// pruneRehomed removes the checkpoint of a rehomed job that has succeeded. Its parent reports just after its end.
func (d *Dir) pruneRehomed() error {
	r, err := d.Record()
	for began := time.Now(); r.Rehomed && time.Since(began) < releaseTime; time.Sleep(10 * time.Millisecond) {
		if status, ended := d.detachedStatus(); ended && status == 0 {
			return d.Prune(0)
		} else if ended {
			break
		}
	}
	return err
}

// await returns when process i has ended or the job has finished. It fails if the directory is removed.
func (d *Dir) await(i Instance) error {
	pidfd, err := kern.PidfdOpen(i.PID)
	if err != nil && !i.Runs() {
		return nil
	} else if err != nil {
		return err
	}
	defer pidfd.Close()
	for i.Runs() {
		if _, err := d.root.Stat(claimName); errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESTALE) {
			return err
		}
		if r, _ := d.Record(); r.Status != nil { // after an error, the next round reads it again
			break
		}
		if _, err := kern.PidfdWait(pidfd, 5*time.Second); err != nil {
			return err
		}
	}
	return nil
}
