package sharers

import (
	"os"
	"slices"
	"strconv"

	"mosix/internal/kern"
)

// entry is a descriptor in a table.
type entry struct {
	fd     int
	file   File
	socket bool
	owner  int // of the file
}

// reading is one look at the table of descriptors of a thread.
type reading struct {
	process
	tid      int
	searches []*search

	numbers []int
	changed bool    // a descriptor may have moved to a place that the reading had passed
	sockets bool    // the table has some
	hidden  []queue // sockets whose descriptors could not all be examined
}

// searchDescriptors adds the descriptors of p to the searches. It reads a table again that has changed.
func (p process) searchDescriptors(all []*search) error {
	const tries = 3
	if len(all) == 0 {
		return nil
	}
	return p.eachTable(func(tid int) (bool, error) {
		used, _ := kern.UsedTime(p.pid) // zero if it has ended
		for try := 1; ; try++ {
			r := reading{process: p, tid: tid, searches: all}
			if err := r.read(); err != nil {
				return false, err
			}
			if try == 1 && r.sockets { // it may have received a descriptor under a number that it had before
				now, _ := kern.UsedTime(p.pid) // likewise
				r.changed = r.changed || now != used
			}
			if !r.changed || try == tries {
				r.reportHidden()
				return len(r.numbers) > 0, nil
			}
		}
	})
}

func (r *reading) read() error {
	dir, err := kern.OpenPlain(r.fs.Path(r.tid, "fd"), os.O_RDONLY)
	if err != nil {
		return err
	}
	defer dir.Close()
	r.numbers, err = r.fs.FDNumbers(r.tid)
	if err != nil {
		return err
	}
	for _, fd := range r.numbers {
		if err := r.examine(dir, fd); isGone(err) {
			r.changed = true
		} else if err != nil {
			return err
		}
	}
	if !r.sockets {
		return nil
	}
	now, err := r.fs.FDNumbers(r.tid) // a descriptor may have left its socket before the look at that
	r.changed = r.changed || !slices.Equal(now, r.numbers)
	return err
}

// examine adds the uses of descriptor fd. dir is the directory fd of the thread.
func (r *reading) examine(dir *os.File, fd int) error {
	e, err := r.entry(dir, fd)
	if err != nil {
		return err
	}
	found := matchesOf(r.searches, e.file, Descriptor{r.tid, fd})
	if len(found) == 0 && !e.socket {
		return nil
	}
	info, err := r.fs.FDInfo(r.tid, fd)
	if err != nil {
		return err
	}
	for _, m := range found {
		m.search.add(m.target, Use{Way: Opened, PID: r.pid, TID: r.tid, FD: fd, Reads: info.Readable(), Writes: info.Writable()})
	}
	r.sockets = r.sockets || e.socket
	if info.InFlight > 0 {
		return r.examineQueue(e, int(info.InFlight))
	}
	return nil
}

func (r *reading) entry(dir *os.File, fd int) (entry, error) {
	if r.live {
		if facts, err := kern.CachedIn(dir, strconv.Itoa(fd)); err == nil {
			return entry{fd: fd, file: FileOf(facts), socket: facts.IsSocket(), owner: int(facts.UID)}, nil
		}
	}
	name, err := r.fs.Link(r.tid, "fd", strconv.Itoa(fd))
	return entry{fd: fd, file: FileNamed(name)}, err
}

// match names a target of a search.
type match struct {
	search *search
	target int
}

// matchesOf returns the targets that d, a descriptor of file, is a use of. It changes no search.
func matchesOf(all []*search, file File, d Descriptor) (found []match) {
	for _, s := range all {
		for _, i := range s.byFile[file] {
			open := s.Targets[i].Open
			if open == (Descriptor{}) || mayShareOpenFile(open, d) {
				found = append(found, match{s, i})
			}
		}
	}
	return found
}

// mayShareOpenFile is also true if other has just been closed. The next look at it then notices the change.
func mayShareOpenFile(own, other Descriptor) bool {
	same, err := kern.CompareOpenFiles(own.PID, own.FD, other.PID, other.FD)
	return same || err != nil
}
