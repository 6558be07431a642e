package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/id"
	"mosix/internal/procfs"
	"mosix/migrator/checkpoint"
	"mosix/migrator/checkpoint/restart"
	"mosix/node/api"
)

// Version describes a checkpoint, for --json.
type Version struct {
	Version      int        `json:"version"`
	Error        string     `json:"error,omitempty"` // why it cannot be read; the other keys are then zero
	SavedUnixMS  int64      `json:"saved_unix_ms"`
	Node         id.Node    `json:"node"`
	PID          id.HomePID `json:"pid"`
	Command      string     `json:"command"`
	Processes    int        `json:"processes"`
	CPUSeconds   float64    `json:"cpu_seconds"`
	MemoryBytes  uint64     `json:"memory_bytes"`
	WrittenBytes int64      `json:"written_bytes"`
	FreezeMS     float64    `json:"freeze_ms"`
}

func describe(version int, m *checkpoint.Manifest) Version {
	first := m.Processes[0]
	v := Version{Version: version, SavedUnixMS: m.SavedUnixMS, Node: m.Node, PID: first.PID, Command: first.Image.Command,
		Processes: len(m.Processes), MemoryBytes: m.Bytes(), WrittenBytes: m.Written, FreezeMS: m.FrozenMS}
	for _, p := range m.Processes {
		if p.Zombie == nil {
			v.CPUSeconds += time.Duration(p.Image.Away.Run + p.Reaped.Run).Seconds()
		}
	}
	return v
}

// Folder is the value of --with: the real path of a directory.
type Folder string

// AddFlag adds --with to c.
func (f *Folder) AddFlag(c *cobra.Command) {
	c.Flags().Func("with", "also save the files below `DIR`, which only the job may write (default: as last time)", func(path string) (err error) {
		if path == "" || *f != "" {
			return errors.New("want one directory")
		}
		if path, err = filepath.Abs(path); err == nil {
			path, err = filepath.EvalSymlinks(path + "/")
		}
		*f = Folder(path)
		return err
	})
}

// saving says how a job is saved.
type saving struct {
	stop    bool
	keep    int                 // 0: as many as before
	with    Folder              // empty: as before
	hold    bool                // the job stands still while its temporary files are copied
	claimed bool                // the caller has the claim of the directory
	workdir *checkpoint.Workdir // set by addVersion; may be nil
	// sound returns an error if the frozen job may be ending. The version before then stays too. It may be nil.
	sound func() error
}

func (a App) checkpointCommand() *cobra.Command {
	var s saving
	c := a.JSONFlag(&cobra.Command{
		Use:        "checkpoint PROCESS DIR",
		SuggestFor: []string{"save", "dump"},
		Short:      "Save a running job, so that it can continue after a reboot",
		Long: `Save a process, the rest of its pipeline and their descendants in the directory DIR, and let them
run on. mosixctl restart continues them from there. Memory is copied while the job runs. A further
checkpoint into the same directory writes only what has changed. The earlier one stays whole until
the new one is complete.

Open files that the job rewrites are saved with it, up to 1 GiB each. A restart opens the other ones
again. If the job has something that cannot be opened again, such as a connection, it is not touched,
and the command lists all reasons. --stop rehearses the restart before it ends the job.

Files that the job has closed, or makes later, stay as a crash leaves them. If the job has a directory
of its own, name that with --with: a restart then puts the names and contents there back. Temporary
files are saved up to 1 GiB together, in case a reboot removes them.

` + processHelp + `

Exit status: 0 saved, 1 failed, 3 refused. Without status 0 the job runs on, unless the message
says otherwise.`,
		Example: "  mosixctl checkpoint 4711 ~/saved\n  mosixctl checkpoint --stop %1 ~/saved && sudo reboot\n  mosixctl checkpoint --keep 5 simulate ~/saved",
		Args:    cobra.ExactArgs(2),
		RunE: func(c *cobra.Command, args []string) error {
			if c.Flags().Changed("keep") && s.keep < 1 {
				return console.Usagef("--keep %d: want 1 or more", s.keep)
			}
			ctx, cancel := console.Interruptible(c.Context())
			defer cancel()
			pid, err := a.one(ctx, args[0])
			if err != nil {
				return err
			}
			began := time.Now()
			v, err := a.save(ctx, pid, args[1], s)
			return console.Show(a.App, v, withStatus(err), func(v Version) error {
				say(a.Out, "Saved %s with %s as checkpoint %d in %s: wrote %s in %s.", console.Count(v.Processes, "process"), console.HumanBytes(v.MemoryBytes),
					v.Version, args[1], console.HumanBytes(uint64(v.WrittenBytes)), console.HumanSeconds(time.Since(began).Seconds()))
				if s.stop {
					say(a.Out, "The job has ended. To continue it: mosixctl restart %s", args[1])
				} else {
					say(a.Out, "The job stood still for %s, and runs on.", console.HumanMS(v.FreezeMS))
				}
				return nil
			})
		},
	})
	c.Flags().BoolVar(&s.stop, "stop", false, "kill the job at the moment that the checkpoint has")
	c.Flags().IntVar(&s.keep, "keep", 0, "keep the last `N` checkpoints (default: as many as last time, at first 1)")
	s.with.AddFlag(c)
	return c
}

// save adds a checkpoint of process pid to the directory at path.
func (a App) save(ctx context.Context, pid id.HomePID, path string, s saving) (v Version, err error) {
	dir, err := checkpoint.Create(path)
	if err != nil {
		return v, err
	}
	defer dir.Close()
	if !s.claimed {
		c, unclaimed := a.claim(ctx, dir)
		if unclaimed != nil {
			return v, unclaimed
		}
		defer c.Close()
		defer func() {
			if err == nil && !s.stop && !c.Shared {
				a.startWatcher(dir, c)
			}
		}()
	}
	if v, err = a.addVersion(ctx, pid, dir, s); errors.Is(err, checkpoint.ErrBusy) {
		s.hold = true
		return a.addVersion(ctx, pid, dir, s)
	}
	return v, err
}

// addVersion is save for a directory that is claimed.
func (a App) addVersion(ctx context.Context, pid id.HomePID, dir *checkpoint.Dir, s saving) (v Version, err error) {
	path := dir.Path
	w, err := dir.NewVersion()
	if err != nil {
		return v, err
	}
	defer w.Abort()
	if old := w.Earlier; old != nil {
		if s.keep = cmp.Or(s.keep, old.Keep); !slices.ContainsFunc(old.Processes, func(p checkpoint.Process) bool {
			return p.Parent == checkpoint.None && int(p.PID) == procfs.Default.Inner(int(pid))
		}) {
			return v, fmt.Errorf("%s has the checkpoint of another job, process %d; name that process, or another directory", path, old.Processes[0].PID)
		}
	}
	record, _ := dir.Record() // the claim has read it
	s.with = cmp.Or(s.with, Folder(record.Folder))
	s.hold = s.hold || s.with != ""
	if record.Period > 0 && record.Inputs == "" && s.with == "" { // the jobs of a queue share their directory
		s.workdir = checkpoint.OwnWorkdir(record.Directory, int(pid))
	}
	finder := checkpoint.NewFinder(int(pid), knownScratch(pid, record))
	abs, _ := filepath.Abs(path) // without a working directory, the history lacks the path
	conn, err := a.Client().Checkpoint(ctx, api.CheckpointRequest{PID: pid, Stop: s.stop, Copies: true, Hold: s.hold, Saved: api.Saved{Dir: abs}})
	if err != nil {
		return v, err
	}
	defer conn.Close()
	stream := checkpoint.NewStream(conn)
	if s.stop {
		w.Try = func(r *checkpoint.Reader) error { return restart.Rehearse(r, localAgent{ctx, a.Client()}) }
	}
	var m *checkpoint.Manifest
	job, err := stream.Receive(finder.Before(w.Take))
	if err == nil {
		err = cmp.Or(s.complete(job, stream, w, finder), ctx.Err())
	}
	if err == nil {
		m, err = w.Commit(job, max(s.keep, 1))
	}
	if _, told := errors.AsType[*checkpoint.Failure](err); told {
		return v, err
	} else if err != nil {
		return v, fmt.Errorf("process %d is not saved, and runs on: %w", pid, cmp.Or(context.Cause(ctx), err))
	}
	if s.with != Folder(record.Folder) {
		if err := dir.Change(func(r *checkpoint.Record) { r.Folder = checkpoint.Text(s.with) }); err != nil {
			return v, err
		}
	}
	if w.Earlier == nil && !restart.MayShiftClocks(localAgent{ctx, a.Client()}) {
		a.warn("After a reboot, this job needs namespaces, which this mosixctl cannot get; see mosixctl restart --help.")
	}
	if !s.claimed { // most periodic checkpoints are never restarted
		a.warn(restart.Unavoidable(&m.Job)...)
	}
	for _, omitted := range m.Omitted {
		if s.stop || w.Earlier == nil || !slices.Contains(w.Earlier.Omitted, omitted) {
			a.Complain(fmt.Errorf("the temporary %s is not saved, so the job may miss it after a reboot: %s", omitted, checkpoint.WhyOmitted))
		}
	}
	if s.stop {
		if err := end(stream); err != nil {
			return v, fmt.Errorf("process %d is saved in %s, but may still run: %w", pid, path, err)
		}
		_ = dir.Change(func(r *checkpoint.Record) { r.Stopped = w.Version }) // without this mark, a restart treats the job as crashed
		if i := slices.IndexFunc(m.Files, m.IsContested); i >= 0 {
			a.warn(fmt.Sprintf("Another process writes %s too, so the restart may need --force.", m.Files[i].Path))
		}
	} else if file := m.Uncopied(); file != "" && (w.Earlier == nil || w.Earlier.Uncopied() != file) {
		a.Complain(fmt.Errorf("%s is too large or unreadable, and is not saved: a restart refuses the job once it has rewritten that file", file))
	}
	return describe(w.Version, m), nil
}

// complete adds the files to a job that the agent has sent, and lets it run on unless it is to end.
func (s saving) complete(j *checkpoint.Job, agent *checkpoint.Stream, w *checkpoint.Writer, finder *checkpoint.Finder) error {
	began := time.Now()
	err := j.AddCopies(false, w.Take)
	if err == nil && s.with != "" {
		err = j.AddFolder(string(s.with), w.Take)
	}
	if err == nil {
		err = finder.AddTo(j, w.Take)
		if err == nil && s.workdir != nil {
			err = j.AddWorkdir(s.workdir)
		}
	}
	if err == nil && j.Held && !s.stop {
		err = agent.Done(true)
		j.FrozenMS = max(j.FrozenMS+time.Since(began).Seconds()*1000, float64(time.Now().UnixMilli()-j.SavedUnixMS))
	}
	if err == nil {
		err = j.Seal()
	}
	if err == nil {
		err = j.AddSpares(w.Take)
	}
	if err == nil && s.sound != nil {
		w.Spare, err = 1, s.sound()
	}
	return err
}

// end makes the agent kill the job that it has sent.
func end(agent *checkpoint.Stream) error {
	if err := agent.Done(true); err != nil {
		return err
	}
	return agent.AwaitDone(new(bool))
}

// Versions is the output of mosixctl checkpoints --json.
type Versions struct {
	Versions []Version `json:"versions"`
	Status   *int      `json:"status,omitempty"` // the exit status, if the job has finished
}

func (a App) checkpointsCommand() *cobra.Command {
	var watcher bool
	c := a.JSONFlag(&cobra.Command{
		Use:   "checkpoints DIR",
		Short: "List the checkpoints in a directory",
		Long:  "List the checkpoints in DIR, the oldest first. WRITTEN is what each has added to the directory.",
		Args:  cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			if watcher {
				return watch(args[0])
			}
			all, err := list(args[0])
			return console.Show(a.App, all, err, a.printVersions)
		},
	})
	c.Flags().BoolVar(&watcher, watchFlag, false, "keep the lock of descriptor 3 until the job has ended (used by mosixctl)")
	c.Flags().Lookup(watchFlag).Hidden = true
	return c
}

func list(path string) (all Versions, err error) {
	dir, err := checkpoint.Open(path)
	if err != nil {
		return all, err
	}
	defer dir.Close()
	versions, err := dir.Versions()
	record, err2 := dir.Record()
	all = Versions{[]Version{}, record.Status}
	for _, n := range versions {
		r, err := dir.Read(n)
		if err != nil {
			all.Versions = append(all.Versions, Version{Version: n, Error: err.Error()})
			continue
		}
		all.Versions = append(all.Versions, describe(n, r.Manifest))
		r.Close()
	}
	return all, cmp.Or(err, err2)
}

func (a App) printVersions(all Versions) error {
	t := console.Table{Columns: []console.Column{{Title: "VERSION", Right: true}, {Title: "SAVED"}, {Title: "NODE"}, {Title: "PID", Right: true},
		{Title: "PROCESSES", Right: true}, {Title: "CPU", Right: true}, {Title: "MEMORY", Right: true}, {Title: "WRITTEN", Right: true}, {Title: "COMMAND"}}}
	for _, v := range all.Versions {
		if v.Error != "" {
			t.Add(strconv.Itoa(v.Version), "-", "-", "-", "-", "-", "-", "-", v.Error)
			continue
		}
		t.Add(strconv.Itoa(v.Version), time.UnixMilli(v.SavedUnixMS).Format(time.DateTime), string(v.Node), fmt.Sprint(v.PID), strconv.Itoa(v.Processes),
			console.HumanCPU(v.CPUSeconds), console.HumanBytes(v.MemoryBytes), console.HumanBytes(uint64(v.WrittenBytes)), v.Command)
	}
	if err := t.Print(a.Out, a.Width); err != nil || all.Status == nil {
		return err
	}
	say(a.Out, "The job has finished with status %d.", *all.Status)
	return nil
}
