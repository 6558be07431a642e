package files

import (
	"reflect"
	"testing"

	"mosix/homeproxy"
	"mosix/homeproxy/namecache"
	"mosix/internal/abi"
	"mosix/internal/id"
)

// script drives a Table by hand.
type script struct {
	*Table
	p   *process
	now int64
}

func newScript() *script {
	p := newProcess()
	copy(p.memory[1024:], "/name\x00")
	return &script{Table: connected(p, make([]byte, JournalSize)), p: p}
}

const path = buffer + 1024

// home forwards a call, which gets the result res.
func (s *script) home(res homeproxy.Result, nr uint32, args ...uint64) {
	req := homeproxy.Request{Nr: nr, In: []homeproxy.Blob{{Addr: path, Data: []byte("/name\x00")}}}
	copy(req.Args[:], args)
	k := s.Sent(thread, &req, s.now)
	s.Result(k, req, res, s.now)
}

// answers reports whether the host answers a call.
func (s *script) answers(nr uint32, args ...uint64) bool {
	c := Call{TID: thread, Nr: nr, Plain: true, Now: s.now}
	copy(c.Args[:], args)
	do, _ := s.Call(c)
	return do == Answer
}

var (
	missing   = homeproxy.Result{Ret: -enoent, Vouch: &namecache.Vouch{Root: 1, Numbers: []uint64{1}}}
	described = homeproxy.Result{File: &homeproxy.File{Stat: make([]byte, 144)}, Position: 1}
)

const sysOpen, sysStat, sysAccess, sysDup = 2, 4, 21, 32

// TestWhatEndsKnowledge: attributes and room end with everything that may tell the guest of a change.
func TestWhatEndsKnowledge(t *testing.T) {
	kinds := map[string]struct {
		learn func(*script)
		use   func(*script) bool
	}{
		"fstat": {
			func(s *script) { s.home(described, sysFstat, reading, buffer) },
			func(s *script) bool { return s.answers(sysFstat, reading, buffer) },
		},
		"stat": {
			func(s *script) {
				s.home(homeproxy.Result{Out: []homeproxy.Blob{{Data: make([]byte, 144)}}}, sysStat, path, buffer)
			},
			func(s *script) bool { return s.answers(sysStat, path, buffer) },
		},
		"room": {
			func(s *script) {
				for range 2 {
					s.home(homeproxy.Result{Ret: 1, Room: 100}, abi.SysWrite, reading, buffer, 1)
				}
			},
			func(s *script) bool { return s.answers(abi.SysWrite, reading, buffer, 1) },
		},
	}
	for kind, k := range kinds {
		for event, after := range map[string]func(*script){
			"nothing":             func(*script) {},
			"a signal":            func(s *script) { s.Forget() },
			"another result":      func(s *script) { s.home(homeproxy.Result{}, getppid) },
			"a cached name":       func(s *script) { s.answers(sysAccess, path) },
			"time":                func(s *script) { s.now += 2 * second },
			"a lost connection":   func(s *script) { s.Connect(false) },
			"no connection":       func(s *script) { s.Connect(false); s.UseCache(s.p); k.learn(s) },
			"shared memory":       func(s *script) { s.Forget(); s.p.shares = true; k.learn(s) },
			"a close in flight":   func(s *script) { s.Forget(); s.p.inFlight = closing; k.learn(s) },
			"a call sent to home": func(s *script) { s.Sent(thread+1, &homeproxy.Request{Nr: getppid}, s.now) },
		} {
			s := newScript()
			s.home(missing, sysAccess, path)
			s.p.names["/name"] = -enoent
			k.learn(s)
			if after(s); event != "a cached name" {
				clear(s.p.names)
			} else if kind == "stat" {
				continue // the cache would answer that path too
			}
			if got, want := k.use(s), event == "nothing" || event == "a close in flight" && kind == "stat"; got != want {
				t.Errorf("%s after %s: answered %v, want %v", kind, event, got, want)
			}
		}
	}
}

var closing = []homeproxy.Request{{Nr: abi.SysClose, Args: [6]uint64{reading}}}

// do returns the decision about a call.
func (s *script) do(nr uint32, args ...uint64) Action {
	c := Call{TID: thread, Nr: nr, Plain: true, Now: s.now}
	copy(c.Args[:], args)
	do, _ := s.Call(c)
	return do
}

// TestFullBatchTravelsAhead: the link carries the second batch while the first one is unconfirmed,
// and the third one begins as soon as that is confirmed.
func TestFullBatchTravelsAhead(t *testing.T) {
	const size = 4096
	s := newScript()
	room := homeproxy.Result{Ret: size, Room: 1 << 20}
	for range 2 {
		s.home(room, abi.SysWrite, writing, buffer, size)
	}
	for s.do(abi.SysWrite, writing, buffer, size) == Answer {
		s.Push()
	}
	if s.do(abi.SysWrite, writing, buffer, 1) != Wait || len(s.p.toHome) != 1 || len(s.p.ahead) != 1 {
		t.Fatalf("%d requests were sent and %d announced, want 1 and 1", len(s.p.toHome), len(s.p.ahead))
	}
	s.Confirm(thread, s.p.toHome[0].seq, room, s.now)
	if len(s.p.toHome) != 2 || !reflect.DeepEqual(s.p.toHome[1].req, s.p.ahead[0]) {
		t.Error("the second request is not the announced one")
	}
	if s.do(abi.SysWrite, writing, buffer, size) != Answer {
		t.Error("a write waits although a batch is empty")
	}
}

// TestOpenForWriting: the host answers the calls with which Python and stdio examine a new file.
// It does not answer a read, which the descriptor may not allow.
func TestOpenForWriting(t *testing.T) {
	const writeOnly, sysIoctl, tcgets = 1, 16, 0x5401
	s, opened := newScript(), described
	opened.Ret = writing
	s.home(opened, sysOpen, path, writeOnly)
	if !s.answers(sysFstat, writing, buffer) || !s.answers(sysIoctl, writing, tcgets, buffer) || !s.answers(abi.SysLseek, writing, 0, 1) {
		t.Error("a call goes home")
	}
	if s.answers(abi.SysRead, writing, buffer, 1) {
		t.Error("the host answers a read")
	}
	if s.home(homeproxy.Result{Ret: 1}, abi.SysWrite, writing, buffer, 1); s.answers(sysFstat, writing, buffer) {
		t.Error("the attributes outlive a write")
	}
	s.home(homeproxy.Result{Ret: writing}, sysOpen, path, writeOnly) // without a description
	for range 2 {
		s.home(homeproxy.Result{Ret: 1, Room: 100}, abi.SysWrite, writing, buffer, 1)
	}
	if !s.answers(abi.SysWrite, writing, buffer, 1) {
		t.Error("a file without a description gets no room")
	}
}

// TestLateReadWaits: after 5 ms a read waits for a fetch in flight. Without one it goes home.
func TestLateReadWaits(t *testing.T) {
	for _, path := range []string{"/local", onSharedMount} {
		t.Run(path, func(t *testing.T) { lateRead(t, path) })
	}
}

func lateRead(t *testing.T, path string) {
	s := newScript()
	file := &homeproxy.File{Stat: make([]byte, 144), Version: 1, Stable: true, Path: path}
	le.PutUint64(file.Stat[48:], namecache.BlockSize)
	s.home(homeproxy.Result{Ret: 1, File: file, Position: 2}, abi.SysRead, reading, buffer, 1)
	s.do(abi.SysRead, reading, buffer, 1) // starts the fetch
	if s.now += 2 * moment; s.do(abi.SysRead, reading, buffer, 1) != Wait {
		t.Error("the read does not wait for its data")
	}
	if s.Fetched(path == onSharedMount, make([]byte, namecache.BlockSize), s.now); !s.answers(abi.SysPread64, reading, buffer, 1) {
		t.Error("the data is not used")
	}
	if s.now += 2 * moment; s.do(abi.SysRead, reading, buffer, 1) != Forward {
		t.Error("the read does not go home")
	}
}

// TestOpenNeedsFreeDescriptor: without one, open fails with EMFILE, whatever its path is.
func TestOpenNeedsFreeDescriptor(t *testing.T) {
	s := newScript()
	for i, x := range []struct {
		do   func()
		want bool
	}{
		{func() { s.home(missing, sysOpen, path) }, true},
		{func() { s.home(homeproxy.Result{Ret: 9}, sysOpen, path) }, false},
		{func() { s.home(homeproxy.Result{}, abi.SysRead, 9); s.home(homeproxy.Result{}, abi.SysClose, 9) }, true},
		{func() { s.home(homeproxy.Result{Ret: 9}, sysDup, 0) }, false},
		{func() { s.home(homeproxy.Result{}, abi.SysClose, 100) }, false}, // it may be above the limit
	} {
		if x.do(); s.answers(sysOpen, path) != x.want {
			t.Errorf("step %d: the host answers: %v", i, !x.want)
		}
	}
}

// TestDevices: the host serves a device in the direction that home has tried, until it is replaced.
func TestDevices(t *testing.T) {
	s := newScript()
	s.home(homeproxy.Result{Ret: 1, Device: homeproxy.ZeroDevice}, abi.SysRead, 5, buffer, 1)
	s.home(homeproxy.Result{Ret: 1, Device: homeproxy.RandomDevice}, abi.SysWrite, 6, buffer, 1)
	s.p.memory[9] = 1
	if !s.answers(abi.SysRead, 5, buffer, 10) || s.p.memory[9] != 0 {
		t.Error("the host does not read /dev/zero")
	}
	if s.answers(abi.SysWrite, 5, buffer, 1) || s.answers(abi.SysWrite, 6, buffer, 1) || s.answers(abi.SysRead, 5, 1, 1) || s.answers(abi.SysRead, 5, 1<<63, 0) {
		t.Error("the host answers a call that only home's kernel can judge")
	}
	if s.home(homeproxy.Result{Ret: 5}, abi.SysDup2, 0, 5); s.answers(abi.SysRead, 5, buffer, 1) {
		t.Error("the host reads a device that was replaced")
	}
}

// FuzzRecover: a guest can write anything into its journal.
func FuzzRecover(f *testing.F) {
	valid := make([]byte, JournalSize)
	j := journal(valid)
	j.put(0, 0, Owed{Nr: abi.SysLseek, FD: 2}, 0)
	copy(j.put(1, 0, Owed{Nr: abi.SysPwrite64, FD: 1}, 2), "ab")
	j.put(1, entrySize(2), Owed{Nr: abi.SysClose, FD: 1}, 0)
	j.commit(state{next: entrySize(0), sent: entrySize(2) + entrySize(0), caller: thread, seq: 1, writer: thread})
	f.Add(valid[:stateOff+2*stateSize], valid[batchOff:][:256], valid[batchOff+batchSize:][:256], int64(1))
	f.Fuzz(func(t *testing.T, head, first, second []byte, ret int64) {
		j, p := make([]byte, JournalSize), newProcess()
		copy(j, head)
		copy(j[batchOff:], first)
		copy(j[batchOff+batchSize:], second)
		table := connected(p, j)
		if _, _, ok := table.Recover(func(id.HomePID) bool { return true }); !ok {
			return
		}
		table.Resume()
		for range 10 {
			table.Drain(thread)
			tid, seq := table.InFlight()
			table.Confirm(tid, seq, homeproxy.Result{Ret: ret}, 0)
		}
		for _, x := range p.toHome {
			if !homeproxy.MayOwe(x.req.Nr) {
				t.Fatalf("call %d was sent home", x.req.Nr)
			}
		}
	})
}
