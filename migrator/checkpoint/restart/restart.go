// Package restart continues a saved job. It runs in mosixctl, so the job gets at most the rights of that
// process, whatever the checkpoint claims. Its one invariant: until every process is complete and every
// page is checked, no file has changed and no instruction of the job has run.
package restart

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"syscall"

	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/tracer"
	"mosix/migrator/checkpoint"
	"mosix/migrator/eligible"
)

// Options say how a job is restarted.
type Options struct {
	Streams [3]*os.File // the job's new standard input, output and error
	Maps    []PathMap
	// Remedy says what the user can do about a missing file. The default names --map.
	Remedy string
	// Force accepts files that have changed, and lets root use a checkpoint that a user has saved.
	Force bool
	// MyRights accepts that the job gets rights of this process that it did not have, or may not have had.
	MyRights bool
	// Rehomed says that the job comes from another machine, whose groups have other numbers.
	Rehomed bool
	// Detach puts the job into a session of its own.
	Detach bool
	// NextPID asks the agent to make pid the number of the next process. It returns the number that would
	// have been next.
	NextPID func(pid id.HomePID) (id.HomePID, error)
	// Ready is called when the job could run, before any file is changed. An error ends the restart. It may be nil.
	Ready func() error
}

// PathMap replaces a directory or file Old by New, in all paths of a job.
type PathMap struct{ Old, New string }

// Job is a job that runs.
type Job struct {
	PID       int        // of its first process, as this process sees it
	InnerPID  id.HomePID // as the job sees it
	OwnGroup  bool       // it is not in the process group of this process
	OwnClocks bool       // it has a time namespace
	Withheld  bool       // its processes of root have got no capabilities, because its checkpoint has format 1
	Cuts      []Cut

	status *os.File
}

// Cut is a file that was cut back to its saved length.
type Cut struct {
	Path  string `json:"path"`
	Bytes int64  `json:"bytes"`
	Tail  string `json:"tail"` // the file that has these bytes
}

// Wait waits for the end of the first process.
func (j *Job) Wait() (status syscall.WaitStatus, err error) {
	defer j.status.Close()
	if err = binary.Read(j.status, binary.LittleEndian, &status); errors.Is(err, io.EOF) {
		err = errors.New("the parent of the job was killed, so its status is lost")
	}
	return status, err
}

// Start continues the job of r, a version in dir. It returns a *checkpoint.Failure with refusals if the job
// does not fit this machine or its files.
func Start(dir *checkpoint.Dir, r *checkpoint.Reader, o Options) (job *Job, err error) {
	record, err := dir.Record()
	if err != nil {
		return nil, err
	}
	g, err := newGrant(&r.Job, o)
	if err != nil {
		return nil, err
	}
	// In root's session, the job of a user could type into root's terminal with TIOCSTI.
	o.Detach = o.Detach || g.isRoot() && g.firstUID() != 0
	f := &files{Options: o, opener: newOpener(g), grant: g, r: r, running: running(&r.Job, record)}
	defer f.close()
	f.refusals = append(judge(r.Manifest), g.judge(o)...)
	if err = f.open(); err == nil && len(f.refusals) == 0 {
		job, err = start(dir, f, record, hasPIDs(&r.Job))
		if errors.Is(err, errTaken) {
			job, err = start(dir, f, record, false)
		}
	}
	if err == nil && len(f.refusals) > 0 {
		return nil, &checkpoint.Failure{Text: fmt.Sprintf("checkpoint %d in %s cannot be restarted", r.Version, dir.Path), Refusals: f.refusals}
	}
	if err != nil {
		return nil, fmt.Errorf("cannot restart checkpoint %d in %s: %w", r.Version, dir.Path, err)
	}
	return job, nil
}

// running returns the PID of a process of an earlier instance of the job that still runs, or 0.
func running(j *checkpoint.Job, record checkpoint.Record) int {
	all := append([]checkpoint.Instance{record.Last}, record.Others...)
	for i := range j.Processes {
		all = append(all, j.Processes[i].Origin)
	}
	if i := slices.IndexFunc(all, checkpoint.Instance.Runs); i >= 0 {
		return all[i].PID
	}
	return 0
}

// start builds the processes, and lets them run. here says that they get their PIDs in this PID namespace.
func start(dir *checkpoint.Dir, f *files, record checkpoint.Record, here bool) (job *Job, err error) {
	err = tracer.Run(func() (err error) {
		t := &tree{files: f, job: &f.r.Job, ownPIDs: !here}
		defer func() { t.close(err != nil) }()
		if err := t.create(); err != nil {
			return err
		}
		if err := t.restore(); err != nil {
			return err
		}
		if f.Ready != nil {
			if err := f.Ready(); err != nil {
				return err
			}
		}
		first := t.members[0].P.PID
		job = &Job{PID: first, InnerPID: t.job.Processes[0].PID, OwnGroup: f.Detach || t.leads(0), OwnClocks: t.ownClocks, Withheld: f.grant.withholds(), status: t.status}
		record.Last, record.Others, record.Status = checkpoint.InstanceOf(first), nil, nil
		for _, m := range t.members[1:] {
			record.Others = append(record.Others, checkpoint.InstanceOf(m.P.PID))
		}
		if err := dir.SetRecord(record); err != nil {
			return err
		}
		if job.Cuts, err = f.cutBack(dir); err != nil {
			return err
		}
		return t.run()
	})
	return job, err
}

// judge returns the reasons why the job does not fit this machine.
func judge(m *checkpoint.Manifest) (rs image.Refusals) {
	cpu := eligible.LocalCPU()
	if missing := append(eligible.Missing(m.CPU, cpu), eligible.Faulting(m.CPU, cpu)...); len(missing) > 0 {
		rs = append(rs, image.Refusal{What: eligible.CPUFeature, Why: "This processor lacks features that the job may use; choose another machine.", Evidence: "missing: " + strings.Join(missing, ", ")})
	}
	if wider := eligible.Wider(m.CPU, cpu); len(wider) > 0 {
		rs = append(rs, image.Refusal{What: eligible.CPUFeature, Why: "This processor has more registers than the job has room to save; choose another machine.", Evidence: "also has: " + strings.Join(wider, ", ")})
	}
	var info syscall.Sysinfo_t
	if syscall.Sysinfo(&info) == nil && m.Bytes() > (info.Totalram+info.Totalswap)*uint64(info.Unit) {
		rs = append(rs, image.Refusal{What: "memory", Why: "The job has more memory than this machine.", Evidence: fmt.Sprintf("%d MiB", m.Bytes()>>20)})
	}
	return rs
}

// hasPIDs reports whether no process of this PID namespace has a number of the job.
func hasPIDs(j *checkpoint.Job) bool {
	for i := range j.Processes {
		for _, tid := range j.Processes[i].TIDs() {
			if syscall.Kill(int(tid), 0) != syscall.ESRCH {
				return false
			}
		}
	}
	return true
}

// path returns where a path of the job is now. The longest matching PathMap applies.
func (o *Options) path(old checkpoint.Text) string {
	now, longest := string(old), -1
	for _, m := range o.Maps {
		from := strings.TrimSuffix(m.Old, "/")
		if rest, ok := strings.CutPrefix(string(old), from); ok && (rest == "" || rest[0] == '/') && len(from) > longest {
			now, longest = cmp.Or(strings.TrimSuffix(m.New, "/")+rest, "/"), len(from)
		}
	}
	return now
}
