package ledger

import (
	"bytes"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/mem"
)

// world is a model of the descriptors and files of a shadow.
type world struct {
	fds     map[int32]opened
	files   map[uint64]string
	shared  bool  // other processes share the positions
	locked  bool  // the process has locks on all files
	watched Event // other processes watch all files for these events
	unread  bool  // a read sets the atime of any file
}

type opened struct {
	kind  Type
	inode uint64
	at    int64
}

// Descriptors of a new world.
const input, log, pipe, terminal, socket = 0, 1, 2, 3, 4

// result is the inode of the file that an openat with an odd first argument opens for appending.
const result = 6

func newWorld() *world {
	return &world{files: map[uint64]string{1: "0123456789"},
		fds: map[int32]opened{input: {Disk, 1, 0}, log: {Disk, 2, 0}, pipe: {Pipe, 3, 0}, terminal: {Terminal, 4, 0}, socket: {Other, 5, 0}}}
}

func (w *world) clone() *world {
	return &world{maps.Clone(w.fds), maps.Clone(w.files), w.shared, w.locked, w.watched, w.unread}
}

func (w *world) Describe(fd int32) Descriptor {
	o, ok := w.fds[fd]
	if !ok {
		return Descriptor{Type: Closed}
	}
	return Descriptor{Type: o.kind, File: File{Inode: o.inode}, Position: o.at, Size: int64(len(w.files[o.inode])), Writes: o.inode != 1, Appending: o.inode == result}
}

// A file's path is its inode.
func (w *world) Find(path []byte) Descriptor {
	return Descriptor{File: File{Inode: uint64(path[0])}, Size: int64(len(w.files[uint64(path[0])]))}
}

func (w *world) undo(u Undo) {
	for _, s := range u.Steps {
		if s.Data != nil {
			w.files[uint64(s.Data[0])] = w.files[uint64(s.Data[0])][:s.Args[1]]
		} else {
			w.do(s.Nr, int32(s.Args[0]), int64(s.Args[1]), nil)
		}
	}
}

func (w *world) Watched(_ int32, e Event) bool  { return w.watched&e != 0 }
func (w *world) SetsAtime(int32) bool           { return w.unread }
func (w *world) Watches() bool                  { return false }
func (w *world) Alone(int32) bool               { return !w.shared }
func (*world) Room(int32, Descriptor) int       { return 4 * mem.PageSize }
func (*world) RoomAtEnd(int32, Descriptor) int  { return 20 }
func (w *world) Unlocks(int32, Descriptor) bool { return w.locked }
func (*world) Idle(int32, bool) bool            { return false }
func (*world) Now(int) int64                    { return 1 }
func (*world) MayTruncate(int32) bool           { return true }

func (*world) Locate(_ int32, _ Descriptor, name []byte) []byte { return name }

// do makes a call.
func (w *world) do(nr uint64, fd int32, n int64, data []byte) int64 {

	o, ok := w.fds[fd]
	switch text := w.files[o.inode]; {
	case nr == abi.SysOpenat:
		inode := []uint64{1, result}[fd%2]
		for fd = 0; w.fds[fd].inode != 0; fd++ {
		}
		w.fds[fd] = opened{Disk, inode, 0}
		return int64(fd)
	case !ok:
		return -9
	case nr == abi.SysClose:
		delete(w.fds, fd)
		return 0
	case nr == abi.SysFtruncate:
		w.files[o.inode] = text[:n]
	case nr == abi.SysLseek:
		o.at = n
	case nr == abi.SysRead && o.kind == Disk:
		o.at = max(o.at, min(o.at+2, int64(len(text))))
	case nr == abi.SysWrite && o.inode != 1:
		if o.inode == result {
			o.at = int64(len(text))
		}
		text += string(make([]byte, max(0, int(o.at)+len(data)-len(text))))
		w.files[o.inode] = text[:o.at] + string(data) + text[int(o.at)+len(data):]
		o.at += int64(len(data))
	}
	w.fds[fd] = o
	return int64(len(data))
}

func request(nr uint32, fd int32, data string) homeproxy.Request {
	r := homeproxy.Request{Nr: nr, Args: [6]uint64{uint64(fd)}}
	switch nr {
	case abi.SysWrite:
		r.Args[1], r.Args[2], r.In = mem.PageSize, uint64(len(data)), []homeproxy.Blob{{Addr: mem.PageSize, Data: []byte(data)}}
	case abi.SysLseek:
		r.Args[1] = uint64(len(data))
	}
	return r
}

// home drives a Ledger as a shadow does.
type home struct {
	*Ledger
	w       *world
	journal [][]byte
	cut     int64
	seq     id.Seq
}

func (h *home) add(all ...Entry) {
	for _, e := range all {
		e.At = int64(len(h.journal)) + 1
		h.journal = append(h.journal, e.Encode())
		h.Add(e)
	}
}

// call makes or holds a call. It returns false for an effect.
func (h *home) call(r homeproxy.Request) bool {
	h.seq++
	c := Call{TID: 7, Seq: h.seq, Request: r}
	v := h.Sort(c, h.w)
	if v.Action == Probe {
		v = h.SortProbed(c, Descriptor{Type: Disk, File: File{Inode: []uint64{1, result}[c.fd()%2]}, Watched: h.w.watched&OpenEvents(r) != 0})
	}
	if h.add(v.Entries...); v.Action == Make {
		ret := h.w.do(uint64(r.Nr), c.fd(), int64(r.Args[1]), r.Input(mem.PageSize))
		if _, open := h.Awaits(c.TID); open {
			h.add(Entry{Kind: Ended, TID: c.TID, Seq: c.Seq, N: ret})
		}
	}
	return v.Action != Effect
}

func (h *home) takeCut() int64 {
	h.add(Entry{Kind: Cut})
	return int64(len(h.journal))
}

func (h *home) commit(cut int64) {
	h.cut = cut
	h.Commit(cut)
	for e, due := h.Due(); due; e, due = h.Due() {
		h.w.do(uint64(e.Nr), e.FD, e.N, e.Data)
		h.add(Entry{Kind: Made, Size: e.At, N: -1})
	}
}

// restart replaces the ledger by that of a new agent.
func (h *home) restart(t *rapid.T) {
	h.Ledger = New(h.strict)
	for _, b := range h.journal {
		e, err := Decode(b)
		if err != nil {
			t.Fatal(err)
		}
		h.Add(e)
	}
	h.Commit(h.cut)
}

// Whatever the order of calls, cuts, commits and restarts, a takeover leaves the files and descriptors
// as an undisturbed process had them at the cut of the last complete copy. It changes no file for that.
func TestTakeoverReturnsToTheCopy(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		h := &home{Ledger: New(rapid.Bool().Draw(t, "strict")), w: newWorld()}
		plain := newWorld()
		atCopy, atCut, cut := plain.clone(), (*world)(nil), int64(0)
		commit := func() {
			if atCut != nil {
				h.commit(cut)
				atCopy, atCut = atCut, nil
			}
		}
		for i := range rapid.IntRange(0, 40).Draw(t, "steps") {
			switch rapid.IntRange(0, 11).Draw(t, "step") {
			case 0:
				cut, atCut = h.takeCut(), plain.clone()
			case 1:
				commit()
			case 2:
				h.restart(t)
			default:
				nr := rapid.SampledFrom([]uint32{abi.SysWrite, abi.SysWrite, abi.SysRead, abi.SysLseek, abi.SysOpenat, abi.SysClose, abi.SysFtruncate}).Draw(t, "call")
				fd := rapid.Int32Range(0, 6).Draw(t, "fd")
				if nr == abi.SysLseek && plain.fds[fd].kind != Disk || nr == abi.SysFtruncate && plain.fds[fd].inode == 1 {
					continue
				}
				r := request(nr, fd, fmt.Sprint("<", i, ">"))
				do := func(w *world) { w.do(uint64(nr), fd, int64(r.Args[1]), r.Input(mem.PageSize)) }
				if h.call(r) {
					do(plain)
					continue
				}
				cut, atCut = h.takeCut(), plain.clone()
				commit()
				do(h.w)
				do(plain)
				do(atCopy) // its result is kept
			}
		}
		seen := maps.Clone(h.w.files)
		if h.w.undo(h.Undo(h.w)); !maps.Equal(h.w.files, seen) {
			t.Fatalf("others could read %v, and the takeover leaves %v", seen, h.w.files)
		}
		if !h.strict { // lines on a terminal stay
			for _, w := range []*world{h.w, atCopy} {
				delete(w.files, 4)
				delete(w.fds, terminal)
			}
		}
		for _, w := range []*world{h.w, atCopy} {
			maps.DeleteFunc(w.files, func(_ uint64, text string) bool { return text == "" })
		}
		if !reflect.DeepEqual(h.w, atCopy) {
			t.Fatalf("after the takeover: %+v\nat the copy: %+v", h.w, atCopy)
		}
	})
}

func TestWhatNeedsACopy(t *testing.T) {
	sleep := func(seconds byte) homeproxy.Request {
		return homeproxy.Request{Nr: abi.SysNanosleep, Args: [6]uint64{8}, In: []homeproxy.Blob{{Addr: 8, Data: append([]byte{seconds}, make([]byte, 15)...)}}}
	}
	futex := func(op uint64) homeproxy.Request { return homeproxy.Request{Nr: abi.SysFutex, Args: [6]uint64{8, op}} }
	stat := func(path string) homeproxy.Request {
		return homeproxy.Request{Nr: abi.SysNewfstatat, Args: [6]uint64{1: 8}, In: []homeproxy.Blob{{Addr: 8, Data: []byte(path + "\x00")}}}
	}
	const fstat = 5
	held, poll := request(abi.SysWrite, pipe, "x"), homeproxy.Request{Nr: abi.SysPoll, Args: [6]uint64{2: 100}}
	for _, c := range []struct {
		name           string
		strict, shared bool
		calls          []homeproxy.Request // only the last one needs a copy
	}{
		{"a socket", false, false, []homeproxy.Request{request(abi.SysWrite, socket, "x")}},
		{"consuming from a pipe", false, false, []homeproxy.Request{request(abi.SysRead, input, ""), request(abi.SysRead, pipe, "")}},
		{"a shared position", false, true, []homeproxy.Request{request(abi.SysRead, input, "")}},
		{"a full pipe", false, false, []homeproxy.Request{held, held, request(abi.SysWrite, pipe, string(make([]byte, 4*mem.PageSize)))}},
		{"a pipe whose pages are half full", false, false, slices.Repeat([]homeproxy.Request{request(abi.SysWrite, pipe, string(make([]byte, 2100)))}, 5)},
		{"more than a screenful", true, false, slices.Repeat([]homeproxy.Request{request(abi.SysWrite, terminal, string(make([]byte, 3000)))}, 3)},
		{"a long sleep behind output", false, false, []homeproxy.Request{sleep(9), held, sleep(0), sleep(9)}},
		{"a wait behind output", false, false, []homeproxy.Request{poll, held, poll}},
		{"a file that lacks held bytes", false, false, []homeproxy.Request{request(abi.SysWrite, log, "x"), request(fstat, input, ""), request(fstat, log, "")}},
		{"an open behind a held close", false, false, []homeproxy.Request{request(abi.SysClose, input, ""), request(abi.SysOpenat, 0, "")}},
		{"a flag behind a held write", false, false, []homeproxy.Request{request(abi.SysWrite, log, "x"), stat("/proc/self/statm"), stat("/tmp/flag")}},
		{"a position behind a held write", false, false, []homeproxy.Request{request(abi.SysWrite, log, "x"), stat("/proc/self/fdinfo/1")}},
		{"a futex wake", false, false, []homeproxy.Request{futex(1)}},
		{"a futex wait, which consumes a wake", false, false, []homeproxy.Request{futex(0)}},
		{"fsync", false, false, []homeproxy.Request{request(abi.SysWrite, log, "x"), request(abi.SysFsync, log, "")}},
	} {
		h := &home{Ledger: New(c.strict), w: newWorld()}
		h.w.shared = c.shared
		for i, r := range c.calls {
			if passes := h.call(r); passes != (i < len(c.calls)-1) {
				t.Errorf("%s: call %d passes without a copy: %v", c.name, i, passes)
			}
		}
	}
}

func TestNoWriteOvertakesHeldOutput(t *testing.T) {
	h := &home{Ledger: New(false), w: newWorld()}
	for _, fd := range []int32{terminal, log, pipe, terminal, log} {
		h.call(request(abi.SysWrite, fd, "x"))
	}
	if f := h.w.files; f[4] != "x" || f[2] != "" || f[3] != "" {
		t.Errorf("before the copy the files are %v", f)
	}
	if h.commit(h.takeCut()); h.w.files[4] != "xx" || h.w.files[2] != "xx" || h.w.files[3] != "x" {
		t.Errorf("after the copy the files are %v", h.w.files)
	}
}

func TestNoWatchedCloseOvertakesHeldOutput(t *testing.T) {
	const fd = 5
	for _, watched := range []bool{false, true} {
		h := &home{Ledger: New(false), w: newWorld()}
		if h.call(request(abi.SysOpenat, 1, "")); watched {
			h.w.watched = InCloseWrite
		}
		h.call(request(abi.SysWrite, pipe, "x"))
		h.call(request(abi.SysClose, fd, ""))
		if _, open := h.w.fds[fd]; open != watched {
			t.Errorf("watched: %v; still open before the copy: %v", watched, open)
		}
		if h.commit(h.takeCut()); h.w.fds[fd] != (opened{}) {
			t.Errorf("watched: %v; the file is open after the copy", watched)
		}
	}
}

// A takeover cannot take an event back, and its undo of an open is a close. So such a call needs a copy first.
func TestWatchedCallsAreEffects(t *testing.T) {
	toWrite := request(abi.SysOpenat, 1, "")
	toWrite.Args[2] = 1
	for events, r := range map[Event]homeproxy.Request{
		InOpen | InCloseNoWrite: request(abi.SysOpenat, 1, ""), InOpen | InCloseWrite: toWrite, InAccess: request(abi.SysRead, input, ""),
	} {
		for _, watched := range []Event{InAccess, InCloseWrite, InCloseNoWrite, InOpen} {
			h := &home{Ledger: New(false), w: newWorld()}
			h.w.watched = watched
			waits := !h.call(r)
			if waits != (events&watched != 0) {
				t.Errorf("events %#x, watched %#x: it waits for a copy: %t", events, watched, waits)
			}
		}
	}
}

func TestWhichWritesAreHeld(t *testing.T) {
	for name, c := range map[string]struct {
		file opened
		text string
		held bool
	}{
		"an append to a disk":         {opened{Disk, 2, 0}, "", true},
		"an overwrite on a disk":      {opened{Disk, 2, 0}, "old", true},
		"an append to a server":       {opened{Served, 2, 3}, "old", true},
		"O_APPEND on a server":        {opened{Served, result, 0}, "old", true},
		"an overwrite on a server":    {opened{Served, 2, 0}, "old", false},
		"an empty file of a server":   {opened{Served, 2, 0}, "", false},
		"a file that may be of sysfs": {opened{Seekable, 2, 3}, "old", false},
	} {
		h := &home{Ledger: New(false), w: newWorld()}
		h.w.fds[log], h.w.files[c.file.inode] = c.file, c.text
		if held := h.call(request(abi.SysWrite, log, "x")); held != c.held || h.w.files[c.file.inode] != c.text {
			t.Errorf("%s: held: %t; the file has %q", name, held, h.w.files[c.file.inode])
		}
		if held := h.call(request(abi.SysClose, log, "")); held != (c.file.kind == Disk) {
			t.Errorf("%s: the close is held: %t", name, held)
		}
	}
}

// uncertain is a world whose free space is not known.
type uncertain struct{ *world }

func (uncertain) Room(int32, Descriptor) int { return 0 }

func TestCloseWaitsForWritesThatMayFail(t *testing.T) {
	h := &home{Ledger: New(false), w: newWorld()}
	h.call(request(abi.SysWrite, log, "x"))
	if v := h.Sort(Call{Seq: 9, Request: request(abi.SysClose, log, "")}, uncertain{h.w}); v.Action != Effect {
		t.Errorf("the close gets %+v", v)
	}
}

func TestCloseThatUnlocksIsNotHeld(t *testing.T) {
	for _, fd := range []int32{input, log} {
		h := &home{Ledger: New(false), w: newWorld()}
		if h.w.locked = true; h.call(request(abi.SysClose, fd, "")) {
			t.Errorf("the close of descriptor %d forces no copy", fd)
		}
	}
}

// TestAnswerToASignalIsHeld: the sender may wait for that line, and a takeover would merge its next signal.
func TestAnswerToASignalIsHeld(t *testing.T) {
	for copies := range 2 { // after a copy the signal may still be pending
		h := &home{Ledger: New(false), w: newWorld()}
		if h.add(Entry{Kind: Signal, Seq: 1}); !h.WantsCopy() {
			t.Error("a signal asks for no copy")
		}
		for range copies {
			h.commit(h.takeCut())
		}
		if h.call(request(abi.SysWrite, terminal, "a")); h.w.files[4] != "" {
			t.Errorf("after %d copies the answer appears at once", copies)
		}
		h.commit(h.takeCut())
		if h.call(request(abi.SysWrite, terminal, "b")); h.w.files[4] != "ab" || h.WantsCopy() {
			t.Errorf("later the terminal has %q; a copy is wanted: %t", h.w.files[4], h.WantsCopy())
		}
	}
}

type buffer []byte

func (b buffer) ReadMemory(a mem.Addr, p []byte) (int, error)  { return copy(p, b[a:]), nil }
func (b buffer) WriteMemory(a mem.Addr, p []byte) (int, error) { return copy(b[a:], p), nil }

func TestResumeGivesResultsAndSignals(t *testing.T) {
	const at, usr1 = 4 * mem.PageSize, 10
	l, m := New(false), make(buffer, 2*at)
	var p image.Process
	for i, ret := range []int64{2, -abi.ERestartSys} {
		th := image.Thread{TID: id.HomePID(7 + i)}
		th.Regs.OrigRAX, th.Regs.RAX, th.Regs.RSI, th.Regs.RDX = abi.SysRead, ^uint64(abi.ERestartNoInt-1), at, 8
		res := homeproxy.Result{Ret: ret}
		if ret > 0 {
			res.Out = []homeproxy.Blob{{Addr: at, Data: []byte("hi")}}
		}
		l.Add(Entry{Kind: Acts, TID: th.TID, Seq: 1, Data: homeproxy.AppendRequest(nil, homeproxy.Request{Nr: abi.SysRead, Args: th.Regs.Args()})})
		l.Add(Entry{Kind: Ended, TID: th.TID, Seq: 1, N: ret, Data: homeproxy.AppendResult(nil, res)})
		p.Threads = append(p.Threads, th)
	}
	l.Add(Entry{Kind: Signal, Seq: 1, Data: []byte{usr1}})
	l.Add(Entry{Kind: Signal, Seq: 2, Data: []byte{usr1 + 2}})
	l.Add(Entry{At: 5, Kind: Cut})
	for _, e := range l.Unheard(1) { // the copy of this cut never arrives
		l.Add(e)
	}
	take := Takeover{Kept: l.Kept()}
	take.Signals, take.Returned = l.Signals()
	if err := take.Resume(&p, m); err != nil {
		t.Fatal(err)
	}
	if done, repeats := p.Threads[0].Regs.RAX, int64(p.Threads[1].Regs.RAX); done != 2 || repeats != -abi.ERestartSys || !bytes.HasPrefix(m[at:], []byte("hi\x00")) {
		t.Errorf("the calls return %d and %d, and the buffer has %q", done, repeats, m[at:][:4])
	}
	if len(p.Pending) != 2 || p.Pending[0].Signo() != usr1 || p.Pending[1].Signo() != usr1+2 {
		t.Errorf("%d signals are pending, want each of the two once", len(p.Pending))
	}
}

// A process can write to its own journal.
func FuzzEntries(f *testing.F) {
	req := homeproxy.AppendRequest(nil, homeproxy.Request{Nr: abi.SysWritev, Args: [6]uint64{1, 8, 1}, In: []homeproxy.Blob{{Addr: 8, Data: make([]byte, 16)}}})
	f.Add(Entry{Kind: Held, Data: []byte("x")}.Encode(), Entry{Kind: Made, N: 1}.Encode())
	f.Add(Entry{Kind: Appends, N: 3}.Encode(), Entry{Kind: Ended}.Encode())
	f.Add(Entry{Kind: Acts, Data: req}.Encode(), Entry{Kind: Ended, Data: homeproxy.AppendResult(nil, homeproxy.Result{})}.Encode())
	f.Fuzz(func(t *testing.T, a, b []byte) {
		l, w := New(false), newWorld()
		for _, record := range [][]byte{a, b} {
			e, err := Decode(record)
			if err != nil {
				return
			}
			if again, err := Decode(e.Encode()); err != nil || !reflect.DeepEqual(again.Encode(), e.Encode()) {
				t.Fatalf("%+v is encoded as %+v: %v", e, again, err)
			}
			l.Add(e)
			if r, err := homeproxy.ParseRequest(e.Data); err == nil {
				l.Sort(Call{Request: r}, w)
			}
		}
		take := Takeover{Undo: l.Undo(w), Kept: l.Kept()}
		take.Signals, take.Returned = l.Signals()
		_ = take.Resume(&image.Process{Threads: make([]image.Thread, 1)}, unreadable{})
	})
}

type unreadable struct{}

func (unreadable) ReadMemory(mem.Addr, []byte) (int, error)  { return 0, homeproxy.ErrMalformed }
func (unreadable) WriteMemory(mem.Addr, []byte) (int, error) { return 0, homeproxy.ErrMalformed }

func TestNoMmapOvertakesHeldMunmap(t *testing.T) {
	h := &home{Ledger: New(false), w: newWorld()}
	mmap := Call{Request: homeproxy.Request{Nr: abi.SysMmap}}
	if !h.call(homeproxy.Request{Nr: abi.SysMunmap}) || !h.Disturbs(mmap) {
		t.Error("an mmap may pass a munmap that would remove its mapping")
	}
	if h.commit(h.takeCut()); h.Disturbs(mmap) {
		t.Error("an mmap still waits after the munmap")
	}
}

// TestCarried: the outcomes of a call that lasts are kept once, whether the next copy is completed or not,
// and wherever an agent dies while it repeats them.
func TestCarried(t *testing.T) {
	want := []Outcome{{1, []byte("first"), []byte("piece")}, {2, []byte("second"), []byte("rest")}}
	for repeated := range len(want) + 1 {
		h := &home{Ledger: New(false)}
		h.add(Entry{Kind: Acts, TID: 7, Seq: 1, Data: want[0].Request}, Entry{Kind: Ended, TID: 7, Seq: 1, Data: want[0].Result},
			Entry{Kind: Acts, TID: 7, Seq: 2, Data: want[1].Request})
		if _, ok := h.Carried([]id.HomePID{7, 8}); ok || !h.Lasts(7, 2) || h.Lasts(7, 1) || h.Lasts(8, 2) {
			t.Fatal("only call 2 of thread 7 lasts")
		}
		carried, _ := h.Carried([]id.HomePID{7})
		cut := h.takeCut()
		if h.add(carried[:repeated]...); repeated == len(carried) {
			h.commit(cut)
		}
		if began, ok := h.Awaits(7); !ok || began.Seq != 2 {
			t.Fatalf("after %d entries, the result of %+v is awaited", repeated, began)
		}
		h.add(Entry{Kind: Ended, TID: 7, Seq: 2, Data: want[1].Result})
		if got := h.Kept()[7]; !reflect.DeepEqual(got, want) {
			t.Errorf("after %d entries, %v are kept", repeated, got)
		}
	}
}

func (*world) Peek(int32, int, int) Peeked { return Peeked{} }
func (*world) Private(int32) bool          { return false }
func (*world) Twins(int32) []int32         { return nil }

// A line that announces a new handler must not appear before a copy has that handler.
func TestLineAfterNewHandler(t *testing.T) {
	h := &home{Ledger: New(false), w: newWorld()}
	h.add(h.SortSwap().Entries...)
	if h.call(request(abi.SysWrite, terminal, "x")); h.w.files[4] != "" {
		t.Error("the line appears before the copy")
	}
	h.commit(h.takeCut())
	if h.call(request(abi.SysWrite, terminal, "y")); h.w.files[4] != "xy" {
		t.Errorf("after the copy the terminal has %q", h.w.files[4])
	}
}
