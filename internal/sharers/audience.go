package sharers

import (
	"os"
	"slices"
	"strconv"
	"sync"
	"time"

	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// Audience tells whether other processes may wait for the writes to a local file. One search finds those that have
// the file, and inotify reports each later one. So a file that no process opens needs no further search.
type Audience struct {
	file    kern.FileFacts
	wd      int32
	watches Watches // only examine uses it

	// audiences.mu guards these fields.
	visited  bool      // an event has come since the last Exists
	lost     bool      // the watch has ended
	asked    time.Time // for the examination that is due or under way; zero: there is none
	examined time.Time
	searched time.Time // when the last search began; zero after an event
	held     bool      // the result of that search
	watched  bool
}

const (
	// examineEvery is how often a file is compared with the watches of other processes.
	examineEvery = 2 * time.Second
	// examineTime is how long an examination may take until its file counts as read.
	examineTime = 1500 * time.Millisecond
	// heldTime is how long a process that has the file is assumed to keep it.
	heldTime = 30 * time.Second
)

// question asks for the examination of a file to which a descriptor writes.
type question struct {
	*Audience
	writer Descriptor
}

var audiences = struct {
	mu        sync.Mutex
	inotify   *kern.Inotify // nil until the first file
	byWatch   map[int32][]*Audience
	questions []question
	examining bool
	searches  allowance
}{byWatch: map[int32][]*Audience{}, searches: allowance{burst: time.Second}}

func (d Descriptor) link() string { return procfs.Default.Path(d.PID, "fd", strconv.Itoa(d.FD)) }

// Follow begins to notice the audience of the file of writer. It keeps no descriptor of the file.
func Follow(writer Descriptor) (*Audience, error) {
	f, err := kern.Handle(writer.link())
	if err != nil {
		return nil, err
	}
	defer f.Close()
	a := &Audience{watches: Watches{pid: writer.PID}}
	if a.file, err = kern.CachedOf(f); err != nil {
		return nil, err
	}
	audiences.mu.Lock()
	defer audiences.mu.Unlock()
	if audiences.inotify == nil {
		if audiences.inotify, err = kern.InotifyOpen(); err != nil {
			return nil, err
		}
	}
	if a.wd, err = audiences.inotify.Watch(f, kern.FileVisited); err != nil {
		return nil, err
	}
	audiences.inotify.News(noteVisitLocked) // earlier events are not for a
	audiences.byWatch[a.wd] = append(audiences.byWatch[a.wd], a)
	return a, nil
}

// Close ends the watch.
func (a *Audience) Close() {
	audiences.mu.Lock()
	defer audiences.mu.Unlock()
	audiences.byWatch[a.wd] = slices.DeleteFunc(audiences.byWatch[a.wd], func(x *Audience) bool { return x == a })
	if len(audiences.byWatch[a.wd]) == 0 {
		delete(audiences.byWatch, a.wd)
		audiences.inotify.Forget(a.wd)
	}
}

func noteVisitLocked(e kern.InotifyEvent) {
	for _, a := range audiences.byWatch[e.WD] {
		a.visited, a.searched = true, time.Time{}
		a.lost = a.lost || e.Mask&kern.WatchEnded != 0
	}
	if e.Mask&kern.EventsLost != 0 {
		for wd := range audiences.byWatch {
			noteVisitLocked(kern.InotifyEvent{WD: wd, Mask: kern.WatchEnded})
		}
	}
}

// IsLost reports whether a notices nothing more. Another file may have got its inode.
func (a *Audience) IsLost() bool {
	audiences.mu.Lock()
	defer audiences.mu.Unlock()
	return a.lost
}

// Exists reports whether a process has opened, read or renamed the file since the last call, or may have or watch it.
// A process that has only inherited writer, and cannot read from it, does not count. Exists never waits. It starts
// an examination whose result a later call returns, so the caller must poll.
func (a *Audience) Exists(writer Descriptor) bool {
	audiences.mu.Lock()
	defer audiences.mu.Unlock()
	audiences.inotify.News(noteVisitLocked)
	if a.visited || a.lost {
		a.visited = false
		return true
	}
	if a.asked.IsZero() && time.Since(a.examined) >= examineEvery {
		a.asked = time.Now()
		audiences.questions = append(audiences.questions, question{a, writer})
		if !audiences.examining {
			audiences.examining = true
			go examine()
		}
	}
	return a.held || a.watched || !a.asked.IsZero() && time.Since(a.asked) > examineTime
}

// examine answers questions until there are none. Those that arrive together share their searches.
func examine() {
	const gatherTime = 500 * time.Millisecond
	for {
		all, unsearched := takeQuestions()
		if len(all) == 0 {
			return
		}
		findHolders(unsearched)
		marks, _ := findMarksIfCheap(examineEvery / 2) // older ones will do
		for _, q := range all {
			q.watches.marks = marks
			_, answer := q.watches.Of(q.writer.link(), Modify|CloseWrite|CloseNoWrite)
			audiences.mu.Lock()
			q.watched, q.asked, q.examined = answer != Alone, time.Time{}, time.Now()
			audiences.mu.Unlock()
		}
		time.Sleep(gatherTime)
	}
}

// takeQuestions returns the waiting questions, and those among them that get a search.
func takeQuestions() (all, unsearched []question) {
	audiences.mu.Lock()
	defer audiences.mu.Unlock()
	all, audiences.questions = audiences.questions, nil
	audiences.examining = len(all) > 0
	now := time.Now()
	for _, q := range all {
		switch {
		case !q.searched.IsZero() && (!q.held || now.Sub(q.searched) < heldTime):
		case audiences.searches.permits(now):
			q.searched = now
			unsearched = append(unsearched, q)
		default:
			q.held = true
		}
	}
	return all, unsearched
}

// findHolders sets Audience.held.
func findHolders(all []question) {
	if len(all) == 0 {
		return
	}
	began := time.Now()
	query := Query{Skip: []int{os.Getpid()}, Rough: true} // a descriptor in a socket causes an event when it is read
	for _, q := range all {
		f := q.file
		query.Targets = append(query.Targets, Target{File: FileOf(f), Mapped: image.ObjectOf(f.DevMajor, f.DevMinor, f.Inode, false)})
	}
	found := Find(query)
	audiences.mu.Lock()
	defer audiences.mu.Unlock()
	for i, q := range all {
		_, answer := found.Answer(i, q.isAudience)
		q.held = answer != Alone
	}
	audiences.searches.spend(began, time.Now())
}

func (q question) isAudience(u Use) bool {
	if u.PID == q.writer.PID {
		return false
	}
	return u.Reads || u.Way == Mapped || u.Way == Opened && !mayShareOpenFile(q.writer, Descriptor{u.TID, u.FD})
}
