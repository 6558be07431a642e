// Package restart continues a saved job. It runs in mosixctl, so the job gets at most the rights of that
// process, whatever the checkpoint claims. Its one invariant: until every process is complete and every
// page is checked, no existing file has changed and no instruction of the job has run.
package restart

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/tracer"
	"mosix/migrator/checkpoint"
	"mosix/migrator/eligible"
)

// Options say how a job is restarted.
type Options struct {
	// Alone refuses the job if one of its processes has survived. That would do its work beside its copy.
	Alone bool

	Streams [3]*os.File // the job's new standard input, output and error
	Maps    []PathMap
	Node    id.Node // this one
	// Remedy says what the user can do about a missing file. The default names --map.
	Remedy string
	// Force accepts files that have changed and another vendor's processor, and lets root use a checkpoint that a user has saved.
	Force bool
	// Strict refuses the job if Job.Later would name a file, or if a temporary file is lost.
	Strict bool
	// MyRights accepts that the job gets rights of this process that it did not have, or may not have had.
	MyRights bool
	// Rehomed says that the job comes from another machine, whose groups have other numbers.
	Rehomed bool
	// Detach puts the job into a session of its own.
	Detach bool
	Agent  Agent
	// Ready is called when the job could run, before any file is changed. An error ends the restart. It may be nil.
	Ready func() error
	// Tell is called when the files are put back. It may append to standard error, also if the job
	// writes that file. It may be nil.
	Tell func(*Job)
	// Starting is called just before the job runs. It may be nil.
	Starting func(*Job)
	// Status gets the wait statuses of the first process, if the caller does not wait for them.
	Status *os.File
}

// PathMap replaces a directory or file Old by New, in all paths of a job.
type PathMap struct{ Old, New string }

// Job is a job that runs.
type Job struct {
	PID       int         // of its first process, as this process sees it
	InnerPID  id.HomePID  // as the job sees it
	Roots     []int       // the commands of its pipeline; the first is PID
	Group     int         // the process group that wants the terminal; 0: that of this process
	Detached  bool        // it is in another session
	Modes     *kern.Modes // of its terminal, or nil
	Version   int
	Cuts      []Cut
	Outputs   []string // the files that it writes
	Later     []string // files that it may have written since the checkpoint, and that stay as they are
	Leftovers []string // names that its crashed run has probably made; see checkpoint.Retry
	Warnings  []string // a sentence for each thing that is not as it was

	status *os.File
	others []*os.File // pidfds of the other roots
}

// Cut is a file that was put back to its saved state.
type Cut struct {
	Path     string `json:"path"`
	Bytes    int64  `json:"bytes"`
	Tail     string `json:"tail"`               // the file that has these bytes
	Offset   int64  `json:"offset"`             // where they were
	Replaced bool   `json:"replaced,omitempty"` // the file has saved bytes there now
	Removed  bool   `json:"removed,omitempty"`  // the checkpoint lacks the file
}

// Wait waits for the end of the pipeline, and returns the status of its last command. It calls stopped whenever a
// signal stops the pipeline.
func (j *Job) Wait(stopped func(syscall.Signal)) (status syscall.WaitStatus, err error) {
	defer j.status.Close()
	for {
		if err = binary.Read(j.status, binary.LittleEndian, &status); err != nil {
			return 0, errors.New("the parent of the job was killed, so its status is lost")
		} else if !status.Stopped() {
			break
		}
		stopped(status.StopSignal())
	}
	for i, other := range j.others { // the parent does not report their stops
		for ended, looks := false, 0; !ended && err == nil; {
			ended, err = kern.PidfdWait(other, 200*time.Millisecond)
			if st, _ := procfs.Default.Stat(j.Roots[i+1]); st.State != 'T' { // zero if it has ended
				looks = 0
			} else if looks++; looks%3 == 0 { // after a SIGCONT, the first look may be too early
				stopped(syscall.SIGTSTP)
			}
		}
		other.Close()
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
	f, err := newFiles(r, o)
	if err != nil {
		return nil, err
	}
	defer f.close()
	f.record, f.running, f.ended = record, running(&r.Job, record), dir.Ended(r.Manifest, o.Node)
	if f.running != 0 && o.Alone {
		return nil, fmt.Errorf("the job in %s still runs, as process %d; end that first", dir.Path, f.running)
	}
	f.refusals = append(judge(r.Manifest, o.Force), f.grant.judge(o)...)
	if len(f.refusals) == 0 { // open makes missing files
		if err = f.openScratch(); err == nil {
			err = f.open()
		}
		if err == nil {
			err = f.planWorkdir()
		}
		f.judgeClosed()
	}
	if err == nil && len(f.refusals) == 0 {
		job, err = start(dir, f.firstTry(!hasPIDs(&r.Job)))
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
	began := time.Now()
	for _, p := range all {
		for p.Runs() && tracer.IsKilled(p.PID) && time.Since(began) < tracer.StopTime { // kill -9 returns before the end
			time.Sleep(10 * time.Millisecond)
		}
		if p.Runs() {
			return p.PID
		}
	}
	return 0
}

// firstTry returns the tree that a restart tries first.
func (f *files) firstTry(ownPIDs bool) tree {
	return tree{files: f, job: &f.r.Job, ownPIDs: ownPIDs, byOpener: !f.grant.isRoot()}
}

// start builds the processes as plan says, and lets them run.
func start(dir *checkpoint.Dir, plan tree) (job *Job, err error) {
	err = buildAnd(plan, func(t *tree) (err error) {
		if t.Ready != nil {
			if err := t.Ready(); err != nil {
				return err
			}
		}
		job, err = t.launch(dir)
		return err
	})
	return job, err
}

// buildAnd builds the processes as plan says, and passes them to use. It tries again with other namespaces if that
// helps. It kills the processes after an error, and those of a rehearsal.
func buildAnd(plan tree, use func(*tree) error) error {
	t := plan
	err := tracer.Run(func() (err error) {
		defer func() { t.close(err != nil || t.rehearsal) }()
		if err := t.build(); err != nil {
			return err
		}
		return use(&t)
	})
	switch {
	case errors.Is(err, errTaken) && !plan.rehearsal:
		plan.lostRaces++
		plan.ownPIDs = plan.lostRaces > mostRaces || !awaitPIDs(plan.job)
	case errors.Is(err, errNoNamespace) && plan.byOpener: // a user namespace comes second, because it hides the other users
		plan.byOpener, plan.noOpener = false, err
	case errors.Is(err, errNoNamespace) && !plan.mayLeap:
		plan.mayLeap = true
	default:
		return err
	}
	return buildAnd(plan, use)
}

// launch records the complete job, puts its files back, and lets it run.
func (t *tree) launch(dir *checkpoint.Dir) (job *Job, err error) {
	if err := t.finish(); err != nil {
		return nil, err
	}
	first, r := &t.job.Processes[0], t.record
	job = &Job{Version: t.r.Version, Later: t.later, Leftovers: t.leftovers, PID: t.members[0].P.PID, InnerPID: first.PID, Detached: t.Detach, status: t.status}
	if terminal := t.job.Terminal; terminal != nil {
		job.Modes, first = &terminal.Modes, &t.job.Processes[terminal.Foreground]
	}
	if first.Group != checkpoint.None {
		job.Group = t.members[first.Group].P.PID
	}
	r.Last, r.Others, r.Status, r.Stopped, job.Roots = checkpoint.InstanceOf(job.PID), nil, nil, 0, []int{job.PID}
	for i, m := range t.members[1:] {
		if r.Others = append(r.Others, checkpoint.InstanceOf(m.P.PID)); t.job.Processes[i+1].Parent == checkpoint.None {
			pidfd, err := kern.PidfdOpen(m.P.PID)
			if err != nil {
				return nil, err
			}
			job.Roots, job.others = append(job.Roots, m.P.PID), append(job.others, pidfd)
		}
	}
	for _, x := range t.job.Files {
		if x.Kind == checkpoint.Regular && x.Writes() {
			job.Outputs = append(job.Outputs, t.path(x.Path))
		}
	}
	r.Rehomed = r.Rehomed || t.Rehomed && len(job.Roots) == 1 // the status of a pipeline hides the failure of a producer
	if r.Folder = ""; t.job.Folder != nil {
		path, err := filepath.EvalSymlinks(t.path(t.job.Folder.Path))
		if r.Folder = checkpoint.Text(path); err != nil {
			return nil, err
		}
	}
	if r.Scratch = t.scratchNow(); len(t.crowded) > 0 {
		r.Crowded, r.CrowdedAt = t.crowded, t.r.Version
	}
	if err := dir.Begin(r); err != nil {
		return nil, err
	}
	if job.Cuts, err = t.rewindAll(dir); err != nil {
		return nil, err
	}
	t.undo = nil
	job.Warnings = t.allWarnings()
	if err := t.tell(job); err != nil {
		return nil, err
	}
	if closeAll(&t.all); t.Starting != nil { // the job may close a pipe at once, and expect its end
		t.Starting(job)
	}
	return job, t.run()
}

// judge returns the reasons why the job does not fit this machine.
func judge(m *checkpoint.Manifest, force bool) (rs image.Refusals) {
	cpu := eligible.LocalCPU()
	if missing := append(eligible.Missing(m.CPU, cpu), eligible.Faulting(m.CPU, cpu)...); len(missing) > 0 {
		rs = append(rs, image.Refusal{What: eligible.CPUFeature, Why: "This processor lacks features that the job may use; choose another machine.", Evidence: "missing: " + strings.Join(missing, ", ")})
	}
	if wider := eligible.Wider(m.CPU, cpu); len(wider) > 0 {
		rs = append(rs, image.Refusal{What: eligible.CPUFeature, Why: "This processor has more registers than the job has room to save; choose another machine.", Evidence: "also has: " + strings.Join(wider, ", ")})
	}
	if m.CPU.Vendor != "" && m.CPU.Vendor != cpu.Vendor && !m.AnyVendor && !force {
		rs = append(rs, image.Refusal{What: eligible.CPUFeature, Evidence: "saved on " + m.CPU.Model,
			Why: "This processor is of another vendor, and can compute other last bits; choose another machine, or use restart --force."})
	}
	var info syscall.Sysinfo_t
	if syscall.Sysinfo(&info) == nil && m.Bytes() > (info.Totalram+info.Totalswap)*uint64(info.Unit) {
		rs = append(rs, image.Refusal{What: "memory", Why: "The job has more memory than this machine.", Evidence: fmt.Sprintf("%d MiB", m.Bytes()>>20)})
	}
	return rs
}

// Any new task of the machine can take the PID that the agent has made the next one. Most end soon, and a job
// notices a namespace. So a restart tries again mostRaces times.
const mostRaces = 4

// awaitPIDs is hasPIDs, but waits for the end of such a task.
func awaitPIDs(j *checkpoint.Job) bool {
	for began := time.Now(); !hasPIDs(j); time.Sleep(10 * time.Millisecond) {
		if time.Since(began) > 2*time.Second {
			return false
		}
	}
	return true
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
