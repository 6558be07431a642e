package shadow

import (
	"time"

	"mosix/homeproxy/homeend"
	"mosix/homeproxy/ledger"
	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/sharers"
)

// readers notices when another process begins to wait for held calls that have got homeend.Later.
type readers struct {
	files  map[ledger.File]followed
	inputs map[ledger.File]int32 // the descriptors of pipes with held reads
	polls  bool                  // a timer runs
}

// followed is a file that has had held calls. It stays followed after a copy, which saves a search.
type followed struct {
	*sharers.Audience
	writer sharers.Descriptor // of its last held call
}

const (
	readersEvery = 500 * time.Millisecond
	// mostFollowed limits the inotify watches for one process.
	mostFollowed = 32
)

func newReaders() readers {
	return readers{files: map[ledger.File]followed{}, inputs: map[ledger.File]int32{}}
}

// UrgencyOf implements homeend.Process. A file on a server can have readers on other machines.
func (k *kernel) UrgencyOf(e ledger.Entry) homeend.Urgency {
	switch {
	case e.Nr == abi.SysExit:
		return homeend.Later
	case e.IsInput():
		k.readers.inputs[e.File] = e.FD
	case e.Type == ledger.Pipe && k.isCollected(e.FD):
		return homeend.Whenever
	case e.Type != ledger.Disk || !k.follow(e):
		return homeend.Soon
	}
	k.pollReadersSoon()
	return homeend.Later
}

func (k *kernel) isCollected(fd int32) bool {
	f, err := kern.Cached(k.path(fd))
	return err == nil && f.IsCollectedPipe()
}

// follow reports whether readers of the file of the held call e will be noticed.
func (k *kernel) follow(e ledger.Entry) bool {
	r := &k.readers
	f, known := r.files[e.File]
	f.writer = sharers.Descriptor{PID: k.s.PID, FD: int(e.FD)}
	if !known {
		if len(r.files) >= mostFollowed {
			r.forget(func(file ledger.File) bool { return !k.s.machine.HoldsFor(file) })
		}
		if len(r.files) >= mostFollowed {
			return false
		}
		var err error
		if f.Audience, err = sharers.Follow(f.writer); err != nil {
			return false
		}
	}
	r.files[e.File] = f
	return true
}

// forget stops following the files that which selects.
func (r *readers) forget(which func(ledger.File) bool) {
	for file, f := range r.files {
		if which(file) {
			f.Close()
			delete(r.files, file)
		}
	}
}

func (r *readers) close() { r.forget(func(ledger.File) bool { return true }) }

func (k *kernel) pollReadersSoon() {
	if !k.readers.polls {
		k.readers.polls = true
		k.After(readersEvery, k.pollReaders)
	}
}

// pollReaders repeats while calls are held.
func (k *kernel) pollReaders() {
	r, m := &k.readers, k.s.machine
	r.polls = false
	if k.s.closed || k.s.ended || len(k.heldSince) == 0 {
		clear(r.inputs)
		return
	}
	k.pollReadersSoon()
	if m.Urgency() != homeend.Later || time.Since(k.heldSince[0].at) < readersEvery/2 { // frequent copies need no search
		return
	}
	for pipe, fd := range r.inputs {
		if !m.HoldsFor(pipe) {
			delete(r.inputs, pipe)
		} else if k.mayBlockWriter(fd) {
			m.Awaited(pipe)
		}
	}
	for file, f := range r.files {
		lost := f.IsLost()
		if lost {
			f.Close()
			delete(r.files, file)
		}
		if m.HoldsFor(file) && (lost || f.Exists(f.writer)) {
			m.Awaited(file)
		}
	}
}

// mayBlockWriter reports whether the pipe fd has a writer, and may be full.
func (k *kernel) mayBlockWriter(fd int32) bool {
	f, err := kern.PidfdGetfd(k.s.pidfd, int(fd), "descriptor of a shadow")
	if err != nil {
		return true
	}
	defer f.Close()
	return !kern.HungUp(f) && ledger.PipeRoom(kern.PipeFill(f)) == 0
}
