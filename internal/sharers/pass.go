package sharers

import (
	"cmp"
	"slices"
	"sync"

	"mosix/internal/image"
	"mosix/internal/procfs"
)

// search is a Query in progress.
type search struct {
	Query
	Result
	byFile   map[File][]int // indexes of Targets
	byObject map[image.Object][]int
	done     chan struct{}
}

func newSearch(q Query) *search {
	q.FS = cmp.Or(q.FS, procfs.Default)
	s := &search{Query: q, byFile: map[File][]int{}, byObject: map[image.Object][]int{}, done: make(chan struct{})}
	s.Uses = make([][]Use, len(q.Targets))
	for i, t := range q.Targets {
		if t.File != (File{}) {
			s.byFile[t.File] = append(s.byFile[t.File], i)
		}
		if t.Mapped != (image.Object{}) {
			s.byObject[t.Mapped] = append(s.byObject[t.Mapped], i)
		}
	}
	return s
}

func (s *search) add(target int, u Use) {
	if !slices.Contains(s.Uses[target], u) {
		s.Uses[target] = append(s.Uses[target], u)
	}
}

// noteUnread counts a process that could not be read, unless err is nil.
func (s *search) noteUnread(err error) {
	if err == nil || s.Permitted && isDenied(err) {
		return
	}
	s.Unread++
	s.Err = cmp.Or(s.Err, err)
}

// line gathers the searches that arrive during a pass, and serves them all by the next one.
type line struct {
	pass func(procfs.FS, []*search)

	mu      sync.Mutex
	waiting []*search
	running bool
}

// To read mappings takes a lock of their process, which can take long. Other searches do not wait for that.
var withMappings, withoutMappings = newLine(), newLine()

// serve returns when s has its result.
func (l *line) serve(s *search) {
	l.mu.Lock()
	l.waiting = append(l.waiting, s)
	if !l.running {
		l.running = true
		go l.run()
	}
	l.mu.Unlock()
	<-s.done
}

func (l *line) run() {
	for all := l.take(); len(all) > 0; all = l.take() {
		l.pass(procfs.Default, all)
		for _, s := range all {
			close(s.done)
		}
	}
}

func (l *line) take() []*search {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := l.waiting
	l.waiting = nil
	l.running = len(all) > 0
	return all
}

// runPass reads each process once for all searches.
func runPass(fs procfs.FS, all []*search) {
	passOver(fs, all, func(process) bool { return false })
}

// passOver is runPass without the processes for which lacks returns true.
func passOver(fs procfs.FS, all []*search, lacks func(process) bool) {
	err := eachProcess(fs, func(p process) {
		if !lacks(p) {
			p.serve(all)
		}
	})
	for _, s := range all {
		s.Err = cmp.Or(s.Err, err)
	}
}

// serve adds the uses of p. It reads the descriptors first, because a process may map a file and then close it.
func (p process) serve(all []*search) {
	var ofFiles, ofObjects []*search
	for _, s := range all {
		if slices.Contains(s.Skip, p.pid) {
			continue
		}
		if len(s.byFile) > 0 {
			ofFiles = append(ofFiles, s)
		}
		if len(s.byObject) > 0 {
			ofObjects = append(ofObjects, s)
		}
	}
	filesErr := p.searchDescriptors(ofFiles)
	objectsErr := p.searchMappings(ofObjects)
	for _, s := range all {
		if filesErr != nil && slices.Contains(ofFiles, s) {
			s.noteUnread(filesErr)
		} else if slices.Contains(ofObjects, s) {
			s.noteUnread(objectsErr)
		}
	}
}
