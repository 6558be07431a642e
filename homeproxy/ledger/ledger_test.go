package ledger

import (
	"bytes"
	"fmt"
	"maps"
	"reflect"
	"syscall"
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
	return Descriptor{Type: o.kind, File: File{Inode: o.inode}, Position: o.at, Size: int64(len(w.files[o.inode])), Writes: o.inode != 1}
}

func (w *world) undo(steps []Step) {
	for _, s := range steps {
		w.do(s.Nr, int32(s.Args[0]), int64(s.Args[1]), nil)
	}
}

func (w *world) Watched(_ int32, e Event) bool  { return w.watched&e != 0 }
func (w *world) SetsAtime(int32) bool           { return w.unread }
func (w *world) Alone(int32) bool               { return !w.shared }
func (w *world) Unlocks(int32, Descriptor) bool { return w.locked }
func (*world) Idle(int32, bool) bool            { return false }

func (*world) Locate(c Call) string {
	_, path, _ := homeproxy.Named(c.Request)
	return string(path)
}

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

// call makes a call. It returns false for an effect.
func (h *home) call(r homeproxy.Request) bool {
	h.seq++
	c := Call{TID: 7, Seq: h.seq, Request: r}
	v := h.Sort(c, h.w)
	if v.Action == Probe {
		v = h.SortProbed(c, Descriptor{Type: Disk, File: File{Inode: []uint64{1, result}[c.fd()%2]}, Watched: h.w.watched&OpenEvents(r) != 0}, h.w)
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
}

// restart replaces the ledger by that of a new agent.
func (h *home) restart(t *rapid.T) {
	h.Ledger = New()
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
		h := &home{Ledger: New(), w: newWorld()}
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
		h.w.undo(h.Undo())
		if !maps.Equal(h.w.files, seen) {
			t.Fatalf("others could read %v, and the takeover leaves %v", seen, h.w.files)
		}
		for _, w := range []*world{h.w, atCopy} {
			maps.DeleteFunc(w.files, func(_ uint64, text string) bool { return text == "" })
		}
		if !reflect.DeepEqual(h.w, atCopy) {
			t.Fatalf("after the takeover: %+v\nat the copy: %+v", h.w, atCopy)
		}
	})
}

func named(nr uint32, path string, flags uint64) homeproxy.Request {
	return homeproxy.Request{Nr: nr, Args: [6]uint64{1: 8, 2: flags}, In: []homeproxy.Blob{{Addr: 8, Data: []byte(path)}}}
}

func TestWhatNeedsACopy(t *testing.T) {
	futex := func(op uint64) homeproxy.Request { return homeproxy.Request{Nr: abi.SysFutex, Args: [6]uint64{8, op}} }
	open := named(abi.SysOpenat, "/file", syscall.O_WRONLY)
	for _, c := range []struct {
		name   string
		shared bool
		calls  []homeproxy.Request // only the last one needs a copy
	}{
		{"a write to a file", false, []homeproxy.Request{request(abi.SysWrite, log, "x")}},
		{"a write to a file that it has just opened", false, []homeproxy.Request{open, request(abi.SysWrite, 5, "x")}},
		{"a write to a pipe", false, []homeproxy.Request{request(abi.SysWrite, pipe, "x")}},
		{"a line on a terminal", false, []homeproxy.Request{request(abi.SysWrite, terminal, "x")}},
		{"a write to a socket", false, []homeproxy.Request{request(abi.SysWrite, socket, "x")}},
		{"a truncation", false, []homeproxy.Request{request(abi.SysFtruncate, log, "")}},
		{"an open that truncates", false, []homeproxy.Request{open, named(abi.SysOpenat, "/file", syscall.O_WRONLY|syscall.O_TRUNC)}},
		{"a read of a pipe", false, []homeproxy.Request{request(abi.SysRead, input, ""), request(abi.SysRead, pipe, "")}},
		{"a shared position", true, []homeproxy.Request{request(abi.SysRead, input, "")}},
		{"the close of a descriptor of the copy", false, []homeproxy.Request{open, request(abi.SysClose, 5, ""), request(abi.SysClose, input, "")}},
		{"a futex wake", false, []homeproxy.Request{futex(1)}},
		{"a futex wait, which consumes a wake", false, []homeproxy.Request{futex(0)}},
		{"fsync", false, []homeproxy.Request{request(abi.SysFsync, log, "")}},
	} {
		h := &home{Ledger: New(), w: newWorld()}
		h.w.shared = c.shared
		for i, r := range c.calls {
			if passes := h.call(r); passes != (i < len(c.calls)-1) {
				t.Errorf("%s: call %d passes without a copy: %v", c.name, i, passes)
			}
		}
	}
}

func TestThreadOfTheCopyOutlivesItsExit(t *testing.T) {
	h := &home{Ledger: New(), w: newWorld()}
	exits := func(tid id.HomePID) bool {
		return h.Sort(Call{TID: tid, Request: homeproxy.Request{Nr: abi.SysExit}}, h.w).Action == Make
	}
	h.Born(9)
	if !exits(9) {
		t.Error("a thread that no copy has cannot end")
	}
	early := h.takeCut()
	if exits(8) || h.call(named(abi.SysNewfstatat, "/proc/self/task", 0)) || !h.call(named(abi.SysNewfstatat, "/file", 0)) {
		t.Error("a thread of the copy ends, shows in /proc, or delays a look at another file")
	}
	h.commit(early)
	if exits(8) {
		t.Error("a thread ends although it is in the new copy too")
	}
	h.commit(h.takeCut())
	if !exits(8) || h.HasEndedThreads() {
		t.Error("a thread that the copy lacks does not end")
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
			h := &home{Ledger: New(), w: newWorld()}
			h.w.watched = watched
			waits := !h.call(r)
			if waits != (events&watched != 0) {
				t.Errorf("events %#x, watched %#x: it waits for a copy: %t", events, watched, waits)
			}
		}
	}
}

type buffer []byte

func (b buffer) ReadMemory(a mem.Addr, p []byte) (int, error)  { return copy(p, b[a:]), nil }
func (b buffer) WriteMemory(a mem.Addr, p []byte) (int, error) { return copy(b[a:], p), nil }

func TestResumeGivesResultsAndSignals(t *testing.T) {
	const at, usr1 = 4 * mem.PageSize, 10
	l, m := New(), make(buffer, 2*at)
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
	take := Takeover{Kept: l.Kept(), Signals: l.Signals()}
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
	f.Add(Entry{Kind: Looks, Data: []byte("x")}.Encode(), Entry{Kind: Cut}.Encode())
	f.Add(Entry{Kind: Opens}.Encode(), Entry{Kind: Ended}.Encode())
	f.Add(Entry{Kind: Acts, Data: req}.Encode(), Entry{Kind: Ended, Data: homeproxy.AppendResult(nil, homeproxy.Result{})}.Encode())
	f.Fuzz(func(t *testing.T, a, b []byte) {
		l, w := New(), newWorld()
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
		take := Takeover{Steps: l.Undo(), Kept: l.Kept(), Signals: l.Signals()}
		_ = take.Resume(&image.Process{Threads: make([]image.Thread, 1)}, unreadable{})
	})
}

type unreadable struct{}

func (unreadable) ReadMemory(mem.Addr, []byte) (int, error)  { return 0, homeproxy.ErrMalformed }
func (unreadable) WriteMemory(mem.Addr, []byte) (int, error) { return 0, homeproxy.ErrMalformed }

// TestCarried: the outcomes of a call that lasts are kept once, whether the next copy is completed or not,
// and wherever an agent dies while it repeats them.
func TestCarried(t *testing.T) {
	want := []Outcome{{1, []byte("first"), []byte("piece")}, {2, []byte("second"), []byte("rest")}}
	for repeated := range len(want) + 1 {
		h := &home{Ledger: New()}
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

func (*world) Private(int32) bool  { return false }
func (*world) Twins(int32) []int32 { return nil }
