package sharers

import (
	"cmp"
	"errors"
	"os"
	"slices"

	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// process is a process that a search visits.
type process struct {
	fs   procfs.FS
	live bool // fs is no recording
	pid  int
}

// walk visits each process once, over several listings of /proc.
type walk struct {
	fs   procfs.FS
	seen map[int]bool
}

func newWalk(fs procfs.FS) walk { return walk{fs, map[int]bool{}} }

// visitNew lists the processes, and visits those that earlier lists lacked.
func (w walk) visitNew(visit func(process)) error {
	live := w.fs.Live()
	pids, err := w.fs.PIDs()
	for _, pid := range pids {
		if !w.seen[pid] {
			w.seen[pid] = true
			visit(process{w.fs, live, pid})
		}
	}
	return err
}

// eachProcess visits all processes. It lists them twice, because a process may fork and then close its file.
func eachProcess(fs procfs.FS, visit func(process)) error {
	w := newWalk(fs)
	if err := w.visitNew(visit); err != nil {
		return err
	}
	return w.visitNew(visit)
}

func isGone(err error) bool {
	return errors.Is(err, os.ErrNotExist) || errors.Is(err, procfs.ErrGone) || kern.IsGone(err)
}

func isDenied(err error) bool { return errors.Is(err, os.ErrPermission) }

// unlessHarmless returns the error of reading thread tid, if that thread may hide something. If not even
// root may read PID 1, it is the supervisor of a container. The files of an exiting thread belong to root.
func (p process) unlessHarmless(tid int, err error) error {
	if err == nil || isGone(err) || p.pid == 1 && isDenied(err) && os.Geteuid() == 0 {
		return nil
	}
	st, statErr := p.fs.TaskStat(p.pid, tid)
	if isGone(statErr) || st.Exits() || st.Flags&procfs.FlagKthread != 0 {
		return nil
	}
	return err
}

// laterThreads returns the threads of p other than the first.
func (p process) laterThreads() ([]int, error) {
	tids, err := p.fs.Tasks(p.pid)
	return slices.DeleteFunc(tids, func(tid int) bool { return tid == p.pid }), p.unlessHarmless(p.pid, err)
}

// eachTable calls read for one thread of each table of descriptors. read reports whether it has seen
// descriptors. If not, the thread may have ended, and another one takes its place.
func (p process) eachTable(read func(tid int) (bool, error)) error {
	var readers []int
	var failure error
	try := func(tid int) {
		seen, err := read(tid)
		failure = cmp.Or(failure, p.unlessHarmless(tid, err))
		if seen {
			readers = append(readers, tid)
		}
	}
	try(p.pid)
	if failure != nil || !p.live {
		return failure
	}
	tids, err := p.laterThreads()
	for _, tid := range tids {
		known := slices.ContainsFunc(readers, func(reader int) bool {
			same, err := kern.SameDescriptors(reader, tid)
			return same || err != nil && !kern.IsGone(err) // without kcmp, one table is assumed
		})
		if !known {
			try(tid)
		}
	}
	return cmp.Or(failure, err)
}

// Part returns the other processes that share a part of process pid, such as its table of descriptors.
// same compares pid with a thread, as kern.SameDescriptors does. That is quick, so Part waits for no pass.
func Part(pid int, same func(pid, tid int) (bool, error)) (others []int, _ Answer) {
	var failure error
	err := eachProcess(procfs.Default, func(p process) {
		if p.pid == pid {
			return
		}
		tids := []int{p.pid}
		if _, err := os.Readlink(p.fs.Path(p.pid, "root")); isGone(err) { // the first thread has ended
			tids, err = p.laterThreads()
			failure = cmp.Or(failure, err)
		}
		for _, tid := range tids {
			shares, err := same(pid, tid)
			failure = cmp.Or(failure, p.unlessHarmless(tid, err))
			if shares {
				others = append(others, p.pid)
				return
			}
		}
	})
	switch {
	case len(others) > 0:
		return others, Shared
	case err != nil, failure != nil:
		return nil, Unknown
	}
	return nil, Alone
}
