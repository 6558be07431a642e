// Package save is the agent's part of a checkpoint: it copies a job of the shell into a
// checkpoint.Stream. Its one invariant: the stream gets only memory that the asker could read with a debugger.
package save

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"slices"
	"syscall"
	"time"

	"mosix/internal/abi"
	"mosix/internal/cgroup"
	"mosix/internal/fault"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/stub"
	"mosix/internal/tracer"
	"mosix/migrator/checkpoint"
	"mosix/migrator/eligible"
	"mosix/migrator/snapshot"
	"mosix/node/ferry"
	"mosix/node/shelljob"
)

// Fault points, in the order in which a checkpoint passes them.
var (
	atRound  = fault.Register("checkpoint-after-round")
	atFreeze = fault.Register("checkpoint-after-freeze")
	atSent   = fault.Register("checkpoint-after-job")
	atKilled = fault.Register("checkpoint-after-kill")
)

// Options are what a checkpoint needs from the agent.
type Options struct {
	Node   id.Node
	Code   *stub.Code
	Log    *slog.Logger
	Groups *cgroup.Scope
	Asker  eligible.Asker
	Reach  eligible.Reach
	Client int // the PID of the asker's mosixctl; 0: it is on another node
	// Copies says that the asker copies the files that the job rewrites, if the agent keeps the job frozen for that.
	Copies bool
	Hold   bool // it also copies other files

	IsAway func(id.Process) bool
	// Keep brings a process home, and keeps the balancer from it until release is called.
	Keep func(id.Process) (release func(), err error)
	Used func(id.Process, *image.Process) // adds to the image the CPU time used on other nodes
	// Killing is called before Save kills the job, with its processes.
	Killing func([]id.Process)
}

// Precopy ends after mostRounds, or after a round that is small, or more than half of the one before.
const (
	mostRounds = 8
	smallRound = 2 << 20
)

// saver takes one checkpoint.
type saver struct {
	Options
	roots    []int // see shelljob.Roots
	sink     *sink
	copier   snapshot.Copier
	members  []*member // after the freeze: each comes after its parent
	spaces   int       // how many members there have been
	outside  *outside
	site     *site // set by describe
	releases map[id.Process]func()
}

// Save sends the job of process root. With stop, it kills the job when the other end has stored it. Otherwise,
// and after an error, the job runs on.
func Save(o Options, root id.Process, stop bool, conn io.ReadWriter) error {
	s := &saver{Options: o, sink: newSink(conn), releases: map[id.Process]func(){}}
	defer func() {
		for _, release := range s.releases {
			release()
		}
	}()
	err := s.gather(root)
	if err == nil {
		err = tracer.Run(func() error { return s.run(stop) })
	}
	if r, ok := errors.AsType[*ferry.RefusedError](err); ok {
		err = &checkpoint.Failure{Text: fmt.Sprintf("process %d cannot be saved", root.PID), Refusals: r.Refusals}
	} else if (errors.Is(err, fs.ErrNotExist) || errors.Is(err, errReplaced)) && isEnding(int(root.PID)) { // its files in /proc and its memory have gone
		err = tracer.ErrGone
	}
	if err != nil {
		_ = s.sink.Fail(err) // the other end may have gone
	}
	return err
}

func refuse(rs ...image.Refusal) error {
	if len(rs) == 0 {
		return nil
	}
	return &ferry.RefusedError{Refusals: rs}
}

// gather checks the job, and brings it home. A process that was away is checked again.
func (s *saver) gather(root id.Process) error {
	// Wait for another checkpoint of the job. check would refuse its userfaultfd and its tracer.
	if denied, err := eligible.Rights(procfs.Default, int(root.PID), s.Asker); err == nil && len(denied) == 0 && !s.IsAway(root) {
		if err := s.keep(root); err != nil {
			return err
		}
	}
	for again := true; again; {
		s.roots = shelljob.Roots(int(root.PID), s.Client)
		rs, outside, err := check(s.Options, s.roots)
		if s.outside, again = outside, false; err != nil || len(rs) > 0 {
			return errors.Join(err, refuse(rs...))
		}
		for _, pid := range shelljob.Processes(s.roots) {
			if p, st, err := s.identify(pid); err == nil && st.State != 'Z' && s.releases[p] == nil {
				again = again || s.IsAway(p)
				if err := s.keep(p); err != nil && !isEnding(pid) {
					return err
				}
			}
		}
	}
	if s.releases[root] == nil {
		return tracer.ErrGone
	}
	return nil
}

func (o Options) identify(pid int) (id.Process, procfs.Stat, error) {
	st, err := procfs.Default.Stat(pid)
	return id.Process{Home: o.Node, PID: id.HomePID(pid), Start: st.Start}, st, err
}

func (s *saver) keep(p id.Process) error {
	if s.releases[p] != nil {
		return nil
	}
	release, err := s.Keep(p)
	if err == nil {
		s.releases[p] = release
	}
	return err
}

func (s *saver) run(stop bool) (err error) {
	defer func() {
		err = errors.Join(err, s.release())
		s.copier.Close()
		for _, m := range s.members {
			m.close()
		}
	}()
	if err := s.precopy(); err != nil {
		return err
	}
	began := time.Now()
	s.sink.hold()
	job, err := s.cut()
	if err != nil {
		return err
	}
	if job.Held = stop || s.Hold || s.Copies && len(job.Rewritten(false)) > 0; !job.Held {
		if err := s.release(); err != nil {
			return err
		}
	}
	job.FrozenMS = float64(time.Since(began).Microseconds()) / 1000
	if err := errors.Join(s.sink.flush(), s.sink.Job(job), atSent.Hit()); err != nil || !job.Held {
		return err
	}
	if err := s.sink.AwaitDone(new(bool)); err != nil || !stop {
		return err
	}
	if slices.ContainsFunc(job.Objects, func(o checkpoint.Object) bool { return o.Use == checkpoint.Shared }) {
		s.keepMutexes()
	}
	s.kill()
	return errors.Join(atKilled.Hit(), s.sink.Done(true))
}

// precopy sends memory while the job runs. It leaves a member that causes any trouble to the cut.
func (s *saver) precopy() error {
	for _, pid := range shelljob.Processes(s.roots) {
		p, _, err := s.identify(pid)
		if err != nil || hasParentsMemory(pid) || s.releases[p] == nil {
			continue
		}
		if m, err := s.add(p); err == nil && m.track() != nil {
			s.drop(m)
		}
	}
	for round, before := 0, uint64(1<<62); round < mostRounds; round++ {
		var bytes uint64
		for _, m := range slices.Clone(s.members) {
			if !m.copy.Pages.Tracks() && round > 0 {
				continue
			}
			s.sink.members = []*member{m}
			b, err := s.copier.Only(m.copy).Round(s.sink)
			if err == nil {
				bytes += b.Bytes
				err = b.Send(s.sink)
			}
			if s.sink.broken != nil {
				return s.sink.broken
			} else if err != nil {
				s.drop(m)
			}
		}
		if err := atRound.Hit(); err != nil || bytes < smallRound || bytes > before/2 {
			return err
		}
		before = bytes
	}
	return nil
}

func (s *saver) drop(m *member) {
	s.members = slices.DeleteFunc(s.members, func(x *member) bool { return x == m })
	_ = m.Release() // fails if it has ended
	s.copier.Drop(m.copy)
	m.close()
}

// cut stops the job, sends the rest of its memory, and returns its description.
func (s *saver) cut() (*checkpoint.Job, error) {
	order, err := s.freeze()
	if err = errors.Join(err, atFreeze.Hit()); err != nil {
		return nil, err
	}
	for _, m := range s.members { // only now can none of them stop or continue another
		if m.stoppedBy, err = m.P.StopSignal(); err != nil {
			return nil, err
		}
	}
	s.sink.members = s.members
	job, err := s.describe(order)
	if err != nil {
		return nil, err
	}
	b, err := s.copier.Cut(s.sink)
	if err != nil {
		return nil, err
	}
	if err := b.Send(s.sink); err != nil {
		return nil, err
	}
	return job, s.complete(job, order, b.Images)
}

// freeze stops each process before it looks for its children. It returns the PIDs, including zombies.
func (s *saver) freeze() (order []int, err error) {
	order = slices.Clone(s.roots)
	for i := 0; i < len(order); i++ {
		pid := order[i]
		if len(order) > checkpoint.MaxProcesses {
			return nil, refuse(tooMany)
		}
		err := s.freezeOne(pid)
		switch {
		case err == nil:
			order = append(order, procfs.Default.AllChildren(pid)...)
		case i == 0 || !hasEnded(pid):
			return nil, err
		case !exists(pid) || slices.Contains(s.roots, pid): // its shell reaps an ended command
			order, i = slices.Delete(order, i, i+1), i-1
		}
		if i == len(order)-1 {
			order = append(order, lateChildren(order)...)
		}
	}
	for _, m := range slices.Clone(s.members) {
		if !m.frozen {
			s.drop(m)
		}
	}
	return order, nil
}

// lateChildren returns the children that frozen processes have got since: as a subreaper, or by CLONE_PARENT.
func lateChildren(frozen []int) (late []int) {
	for _, pid := range frozen {
		late = append(late, slices.DeleteFunc(procfs.Default.AllChildren(pid), func(child int) bool { return slices.Contains(frozen, child) })...)
	}
	return late
}

func exists(pid int) bool { return syscall.Kill(pid, 0) == nil }

// hasEnded reports whether a process has ended. It waits for one that is ending.
func hasEnded(pid int) bool {
	for began := time.Now(); time.Since(began) < tracer.StopTime; time.Sleep(time.Millisecond) {
		st, err := procfs.Default.Stat(pid)
		if err != nil || st.State == 'Z' && st.Threads == 1 {
			_, _, _ = kern.Wait(pid, kern.WNoHang) // if it was traced, only this lets its parent see the end
			return true
		}
		if !tracer.IsKilled(pid) {
			break
		}
		tracer.ReapThreads(pid)
	}
	return false
}

// freezeOne stops a process. It copies one that has executed another program from the beginning.
func (s *saver) freezeOne(pid int) (err error) {
	p, _, err := s.identify(pid)
	if err == nil {
		err = s.keep(p)
	}
	for try := 0; err == nil; try++ {
		var m *member
		if i := slices.IndexFunc(s.members, func(m *member) bool { return m.id == p }); i >= 0 {
			m = s.members[i]
		} else if m, err = s.add(p); err != nil {
			break
		}
		if err = m.freeze(); try < 3 && err != nil && m.isReplaced() && !hasEnded(pid) {
			s.drop(m)
			err = nil
			continue
		}
		break
	}
	return err
}

// release lets the job run on.
func (s *saver) release() (err error) {
	for _, m := range s.members {
		if e := m.Release(); !errors.Is(e, tracer.ErrGone) {
			err = errors.Join(err, e)
		}
	}
	return err
}

// keepMutexes removes the robust lists of the frozen job. Otherwise its end would mark the mutexes that it
// holds in shared files, and a restart would find these files changed.
func (s *saver) keepMutexes() {
	const headSize = 24 // of struct robust_list_head
	for _, m := range s.members {
		for _, t := range m.P.Held() {
			_, _ = t.Call(abi.SysSetRobustList, 0, headSize) // after a failure, restart --force puts the file back
		}
	}
}

// kill ends the frozen job.
func (s *saver) kill() {
	var job []id.Process
	for _, m := range s.members {
		job = append(job, m.id)
	}
	s.Killing(job)
	for _, m := range s.members {
		_ = kern.Kill(m.P.PID, int(syscall.SIGKILL)) // the PID of a traced process is not reused
	}
	for _, m := range s.members {
		m.P.AwaitEnd()
		m.P.Region.Close()
		m.P.Region = nil
	}
}
