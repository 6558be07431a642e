package save

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"syscall"

	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/tracer"
	"mosix/migrator/eligible"
	"mosix/migrator/freeze"
	"mosix/migrator/pages"
	"mosix/migrator/snapshot"
	"mosix/migrator/thaw"
	"mosix/node/ferry"
)

// member is a living process of the job, for as long as it runs one program.
type member struct {
	*ferry.Holder
	s      *saver
	id     id.Process
	space  int
	copy   *snapshot.Member
	view   snapshot.Adviser
	owner  uint32 // of its files in /proc, when its rights were checked
	frozen bool
	shared bool         // it had its parent's memory just before it was opened, as after vfork
	rings  []image.Area // set by Capture; their content is in Job.Rings

	stoppedBy int // the signal that has stopped it, or 0; set when the whole job is frozen
}

var errReplaced = errors.New("it has executed another program, or changed its rights; try again")

// add opens a process, if the asker may read it.
func (s *saver) add(p id.Process) (*member, error) {
	shared := hasParentsMemory(int(p.PID))
	h, err := ferry.NewHolder(int(p.PID), s.Code, s.Log.With("process", p))
	if err != nil {
		return nil, err
	}
	s.spaces++
	m := &member{Holder: h, s: s, id: p, space: s.spaces, shared: shared}
	m.owner, _, err = procfs.Default.Owner(h.P.PID)
	if err = cmp.Or(err, m.checkRights()); err == nil {
		m.copy, err = s.copier.Add(m, h.P, true)
	}
	if err != nil {
		m.close()
		return nil, err
	}
	m.copy.Pages.Bound, m.copy.StopsAll = true, true
	s.members = append(s.members, m)
	return m, nil
}

func (m *member) close() { m.P.Close() }

func (m *member) checkRights() error {
	rs, err := eligible.Rights(procfs.Default, m.P.PID, m.s.Asker)
	if start, _ := freeze.StartTime(m.P.PID); err != nil || start != m.id.Start {
		return fmt.Errorf("process %d: %w", m.P.PID, tracer.ErrGone)
	}
	return refuse(rs...)
}

// isReplaced reports whether the process has left the memory that P has opened. After vfork, the parent
// wakes before the child's execve has replaced that memory, and the memory lives on in the parent.
func (m *member) isReplaced() bool {
	return m.P.IsReplaced() || m.shared && !hasParentsMemory(m.P.PID)
}

// stillReadable is called between reading something from the process and sending it. The kernel gives the
// files in /proc to root when a process gains rights.
func (m *member) stillReadable() error {
	if m.frozen {
		return nil
	}
	if owner, _, err := procfs.Default.Owner(m.P.PID); err != nil || owner != m.owner || m.isReplaced() {
		return errReplaced
	}
	return nil
}

// track starts to track the pages that the process writes. Where that is impossible, the cut sends all pages.
func (m *member) track() error {
	l, err := m.StopLeader()
	if err == nil {
		err = cmp.Or(m.Stop(), m.stillReadable(), m.checkRights())
	}
	if err == nil && !pages.ReadsDirectly(m.P.PID) && l.Allows(abi.SysUserfaultfd) {
		_ = m.copy.Track(l)
	}
	return errors.Join(err, m.Resume())
}

// freeze stops all threads, and maps the region.
func (m *member) freeze() error {
	pid := m.P.PID
	if m.isReplaced() {
		return errReplaced
	}
	err := m.Freeze(true)
	switch {
	case err != nil:
		return err
	case m.isReplaced():
		return errReplaced
	case m.P.Leader() == nil:
		return tracer.ErrGone
	}
	if err := m.checkRights(); err != nil {
		return err
	}
	if hasParentsMemory(pid) || kern.Dispatches(pid) {
		return fmt.Errorf("process %d shares the memory of its parent, or handles its own system calls", pid)
	}
	if err := m.Plant(0); err != nil {
		return err
	}
	if err := m.CheckModes(); err != nil {
		return err
	}
	m.frozen = true
	return thaw.PlantCounts(m.P, true)
}

func hasParentsMemory(pid int) bool {
	st, _ := procfs.Default.Stat(pid)        // zero if the process has ended
	same, _ := kern.SameMemory(pid, st.PPID) // false if one of them has ended
	return same
}

// Areas implements snapshot.Subject.
func (m *member) Areas() ([]image.Area, error) {
	as, _, err := freeze.Areas(m.P)
	if err != nil {
		return nil, err
	}
	as = slices.DeleteFunc(m.view.Advise(as, m.P.PID, mem.Range{}, false, true), image.Area.IsRing)
	return as, refuse(judgeAreas(m.P.PID, as)...)
}

// Capture implements snapshot.Subject.
func (m *member) Capture() (image.Process, error) {
	img, err := freeze.Capture(m.P, func(tid int) id.HomePID { return id.HomePID(tid) }, m.Continues, nil)
	if err != nil {
		return img, err
	}
	img.Stopped = m.stoppedBy != 0
	img.Areas = m.view.Advise(img.Areas, m.P.PID, m.P.Region.Range(), true, true)
	m.rings = slices.DeleteFunc(slices.Clone(img.Areas), func(a image.Area) bool { return !a.IsRing() })
	img.Areas = slices.DeleteFunc(img.Areas, image.Area.IsRing)
	m.s.Used(m.id, &img)
	for i := range img.Threads {
		img.Threads[i].CPUs = kern.Pinned(int(img.Threads[i].TID))
	}
	m.ShiftDeadlines(&img)
	return img, cmp.Or(refuse(judgeAreas(m.P.PID, img.Areas)...), m.view.Check())
}

// doomed returns an error if a signal waits that ends the process as soon as it runs. Such a
// checkpoint would replace a good one, and each restart would end at once.
func doomed(pid int, p *image.Process) error {
	for _, sig := range []syscall.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM} {
		takes := func(t image.Thread) bool { return t.Mask&(1<<(sig-1)) == 0 }
		if p.Pends(int(sig)) && p.Actions[sig].Handler == abi.SigDfl && slices.ContainsFunc(p.Threads, takes) {
			return fmt.Errorf("process %d is about to end by signal %d (%v)", pid, sig, sig)
		}
	}
	return nil
}
