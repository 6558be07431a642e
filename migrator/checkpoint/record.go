package checkpoint

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/kern"
)

// Record is what a directory knows about the runs of its job.
type Record struct {
	Command   []Text        `json:"command,omitempty"` // set by mosixctl run --checkpoint, with Directory and Period
	Inputs    string        `json:"inputs,omitempty"`  // for a job of a queue: a digest of its inputs; earlier releases have none
	Directory Text          `json:"directory,omitempty"`
	Period    time.Duration `json:"period_ns,omitempty"`
	Last      Instance      `json:"last,omitzero"`        // the process that was last started from the directory
	Others    []Instance    `json:"others,omitempty"`     // the descendants with which it was started
	Status    *int          `json:"status,omitempty"`     // the exit status, once the job has finished
	Node      id.Node       `json:"node,omitempty"`       // where the job has last run; earlier releases have none
	Claimed   int64         `json:"claimed_ns,omitempty"` // the ctime of the file of its Claim

	StartedUnixMS int64  `json:"started_unix_ms,omitempty"` // of the last restart
	Stopped       int    `json:"stopped,omitempty"`         // the version at which the job was ended, if it has not run since
	Crowded       []Text `json:"crowded,omitempty"`         // files to which others have appended since the version CrowdedAt
	CrowdedAt     int    `json:"crowded_at,omitempty"`
	Folder        Text   `json:"folder,omitempty"`  // each further checkpoint saves this directory too
	Scratch       []Text `json:"scratch,omitempty"` // of the version that was restarted
	Heir          Text   `json:"heir,omitempty"`    // the directory that gets the status of the rehomed job
	Rehomed       bool   `json:"rehomed,omitempty"` // its checkpoint is removed when the job has succeeded
	Foreign       []Text `json:"foreign,omitempty"` // names in the Workdir that others have changed before the last restart
	Retry         *Retry `json:"retry,omitempty"`
}

// Retry says that a job has failed soon after a restart, perhaps because it has found files of its crashed run.
type Retry struct {
	Version      int    `json:"version"` // that was restarted
	FailedUnixMS int64  `json:"failed_unix_ms"`
	Leftovers    []Text `json:"leftovers"` // the user was told that the next restart moves these away
}

// IsFinal reports whether an exit status means that a job has reached its end. With the other ones, a shell
// or mosixctl run says that a program was not started, or that a signal has killed it.
func IsFinal(status int) bool { return status < 125 || status == 128 || status > 128+abi.NSig }

// Record returns the record of the directory, which may be empty.
func (d *Dir) Record() (r Record, err error) {
	b, err := d.readFile(recordName, maxUnsummed)
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err == nil {
		err = json.Unmarshal(b, &r)
	}
	if err != nil {
		return r, fmt.Errorf("%s is damaged: %w", filepath.Join(d.Path, recordName), err)
	}
	if root, err := os.OpenRoot(string(r.Heir)); err == nil { // there is usually none
		defer root.Close()
		d = &Dir{root: root}
	}
	// Only the supervisor of a periodic job knows whether a signal has caused a failure.
	if s, ok := d.detachedStatus(); ok && r.Status == nil && s.Exited() && IsFinal(s.ExitStatus()) && (r.Period == 0 || s == 0) {
		r.Status = new(s.ExitStatus())
	}
	return r, nil
}

// RecordOf returns the record of the directory at path. It does not wait for other commands.
func RecordOf(path string) (Record, error) {
	root, err := os.OpenRoot(path)
	if err != nil {
		return Record{}, err
	}
	defer root.Close()
	return (&Dir{Path: path, root: root}).Record()
}

// OpenStatus opens the file to which the parent of a detached job appends its wait statuses.
func (d *Dir) OpenStatus() (*os.File, error) {
	return d.root.OpenFile(statusName, os.O_WRONLY|os.O_APPEND|os.O_CREATE|syscall.O_NONBLOCK, 0o600)
}

func (d *Dir) detachedStatus() (status syscall.WaitStatus, ok bool) {
	f, size, err := d.openFile(statusName)
	if err != nil {
		return 0, false
	}
	defer f.Close()
	err = binary.Read(io.NewSectionReader(f, max(size-4, 0), 4), binary.LittleEndian, &status)
	return status, err == nil && !status.Stopped()
}

// Begin records a new run of the job, and forgets how the last one has ended.
func (d *Dir) Begin(r Record) error {
	if f, err := d.root.OpenFile(statusName, os.O_WRONLY|os.O_TRUNC|syscall.O_NONBLOCK, 0); err == nil { // it is usually missing
		f.Close()
	}
	r.StartedUnixMS, r.Heir = time.Now().UnixMilli(), ""
	return d.SetRecord(r)
}

// Change applies change to the record.
func (d *Dir) Change(change func(*Record)) error {
	r, err := d.Record()
	if err != nil {
		return err
	}
	change(&r)
	return d.SetRecord(r)
}

// noteEnd sets the mtime of the lock, and marks that by an atime of 0. It makes no file, because the user may be
// removing the directory.
func (d *Dir) noteEnd() error { return d.root.Chtimes(lockName, time.Unix(0, 0), time.Now()) }

// Ended returns a time after which the job of m has written nothing, or zero. That is when its watcher has seen
// its end, or when this machine, the node here, has booted.
func (d *Dir) Ended(m *Manifest, here id.Node) time.Time {
	const stragglers = 200 * time.Millisecond // the watcher does not know the youngest children
	r, _ := d.Record()                        // a restart reports a damaged one
	alive := time.UnixMilli(max(r.StartedUnixMS, m.SavedUnixMS))
	if st, err := d.root.Stat(lockName); err == nil && st.Sys().(*syscall.Stat_t).Atim.Sec == 0 && st.ModTime().After(alive) {
		return st.ModTime().Add(stragglers)
	}
	boot := time.Now().Add(-time.Duration(kern.Now(kern.ClockBoottime)))
	if m.Node == here && r.StartedUnixMS < m.SavedUnixMS && boot.After(alive) {
		return boot.Add(2 * time.Second) // the clock of the hardware counts whole seconds
	}
	return time.Time{}
}

// SetRecord replaces the record.
func (d *Dir) SetRecord(r Record) error {
	b, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return d.writeFile(recordName, append(b, '\n'))
}
