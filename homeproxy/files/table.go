package files

import (
	"mosix/homeproxy"
	"mosix/homeproxy/namecache"
	"mosix/internal/abi"
	"mosix/internal/id"
)

// Process is the guest that a Table serves, and its connection to home.
type Process interface {
	homeproxy.Memory
	// Random fills b with random bytes.
	Random(b []byte)
	// Shares reports whether the guest has memory in common with other processes: here on this
	// host, or at home (anchored memory).
	Shares() (here, atHome bool)
	// InFlight reports whether f is true for a request of the guest that home has not answered.
	InFlight(f func(homeproxy.Request) bool) bool
	// Serial returns the last serial number that thread tid has used.
	Serial(tid id.HomePID) id.Seq
	// Send sends owed calls home. They use the serial numbers from seq to seq+len(req.Then).
	Send(tid id.HomePID, seq id.Seq, req homeproxy.Request)
	// Ahead announces the request that thread tid will probably Send next, so that its data can travel.
	Ahead(tid id.HomePID, req homeproxy.Request)
	// Fetch asks home for a part of the file behind descriptor fd. Table.Fetched gets the answer.
	Fetch(fd int32, f namecache.Fetch)
	// ReadShared is like Fetch for a file that the host reads itself, from a shared mount.
	ReadShared(from Shared, f namecache.Fetch)
}

// Cache is the part of the host's cache that belongs to the guest's home.
type Cache interface {
	Name(view namecache.Vouch, q namecache.Question) (ret int64, out []byte, ok bool)
	PutName(v namecache.Vouch, q namecache.Question, ret int64, out []byte)
	// Content returns the key of a version of a file.
	Content(*homeproxy.File) namecache.Content
	// Blocks calls f with the blocks among which those of a content are, unless the host has no memory for it.
	Blocks(of namecache.Content, f func(*namecache.Blocks))
	PutBlocks(of namecache.Content, off int64, data []byte)
	// Shared reports whether path is on a shared mount or, if path is "", whether there is any.
	Shared(path string) bool
}

// Call is a system call of the guest.
type Call struct {
	TID  id.HomePID
	ID   uint64 // ID of the seccomp notification
	Nr   uint32
	Args [6]uint64
	// Plain says that the Table may answer: the call begins now, and no signal or stop is due.
	Plain bool
	Now   int64 // in ns
}

// Action is the Table's decision about a call.
type Action uint8

// The actions.
const (
	Forward Action = iota // the Table has no answer, and the call may begin
	Answer                // the thread must get the result at once
	Wait                  // ask again after Confirm or Fetched
)

// Table is a host's state for the files of one guest. It is not safe for concurrent use.
type Table struct {
	process Process
	cache   Cache // nil: home is out of reach, or nothing is cached
	current bool  // home is in reach, and keeps the contracts of this package
	queue   queue

	age     uint64 // incremented whenever the guest sends a call home or hears from it
	records map[int32]*record
	rooms   []*record // the records that have room
	file    *openFile // the file of the last call at home, or nil
	stat    *lastStat // the last call at home, if it was a stat
	names   names
	fetches [2]namecache.Fetches // in flight: from home, and from shared mounts
	wrote   bool                 // the last call that was sent home was a write
}

// record is the Table's knowledge of one descriptor.
type record struct {
	device [2]homeproxy.Device // for reads and for writes: a descriptor may allow only one
	asked  [2]bool             // home has reported device
	room   int                 // bytes that the host may still answer early
	until  int64               // when room expires
	// refused is the time before which home is not asked again for a description or for room.
	refused int64
	distant bool // the file on the shared mount is not home's
}

const (
	second = int64(1e9)
	// askAgain is the pause after home has declined to describe a descriptor, or has reported no
	// room for it.
	askAgain = second
	// mostRecords limits the memory that a guest with many descriptors takes.
	mostRecords = 1024
)

// New returns an empty Table. journal has JournalSize bytes, which outlive the agent.
func New(p Process, journal []byte) *Table {
	return &Table{process: p, queue: queue{journal: journal}, age: 1, records: map[int32]*record{}, names: newNames()}
}

// Connect is called when the connection to home begins or ends. current says which of
// the two. Nothing is cached until UseCache is called.
func (t *Table) Connect(current bool) {
	t.current, t.cache, t.fetches[fromHome] = current, nil, namecache.Fetches{}
	clear(t.names.views)
	t.Forget()
}

// UseCache lets the Table use c, once c has all changes that home has reported.
func (t *Table) UseCache(c Cache) {
	if t.current {
		t.cache = c
	}
}

// Call decides a call of the guest. Every call must pass here before it has any effect.
func (t *Table) Call(c Call) (Action, int64) {
	if c.Plain {
		if do, ret := t.write(c); do != Forward {
			return do, ret
		}
	}
	if c.Plain && !t.queue.Sending() {
		if do, ret := t.useFile(c); do != Forward {
			return do, ret
		}
	}
	if !t.Drain(c.TID) {
		t.queue.awaited = true
		return Wait, 0
	}
	if c.Plain {
		for _, answer := range [...]func(Call) (int64, bool){t.useDevice, t.repeatStat, t.useName} {
			if ret, ok := answer(c); ok {
				return Answer, ret
			}
		}
	}
	return Forward, 0
}

// Ticket connects the result of a forwarded call with the state of the Table at its start.
type Ticket struct {
	tid id.HomePID
	age uint64
}

// Sent is called just before a call of thread tid goes home. It adds the Table's questions to req.
func (t *Table) Sent(tid id.HomePID, req *homeproxy.Request, now int64) Ticket {
	writes := homeproxy.IsWrite(req.Nr)
	t.forgetMoment()
	if !writes {
		t.dropRooms()
	}
	if fd, one := homeproxy.Replaced(req.Nr, req.Args); one {
		delete(t.records, fd)
	} else if replacesAny(req.Nr) || len(t.records) > mostRecords {
		t.dropRooms()
		clear(t.records)
	}
	t.names.sent(*req)
	r := t.records[int32(req.Args[0])]
	asks := t.current && (r == nil || now >= r.refused)
	req.Device = usesDevice(req.Nr) && (r == nil || !r.asked[direction(req.Nr)])
	req.Room = asks && writes && t.wrote
	opens := homeproxy.OpensToRead(req.Nr, req.Args) || homeproxy.OpensToWrite(req.Nr, req.Args)
	req.File = t.cache != nil && (opens || asks && homeproxy.UsesFile(req.Nr, req.Args))
	req.Position, req.Shared = req.File, req.File && t.cache.Shared("")
	t.wrote = writes
	return Ticket{tid, t.age}
}

// Result learns from home's result for req. The call must no longer count as in flight.
func (t *Table) Result(k Ticket, req homeproxy.Request, res homeproxy.Result, now int64) {
	// If anything has happened since the call was sent, its result may be older than that.
	fresh := k.age == t.age && !res.AtHome && !res.Homeward
	t.forgetMoment()
	if res.Room == 0 {
		t.dropRooms()
	}
	t.learnName(k.tid, req, res, fresh)
	if !fresh || res.Ret < 0 {
		return
	}
	t.learnStat(k.tid, req, res, now)
	fd := int32(req.Args[0])
	if homeproxy.Opens(req.Nr) {
		fd = int32(res.Ret)
	}
	if !req.Device && !req.Room && !req.File || t.process.InFlight(func(r homeproxy.Request) bool { return disturbs(r, fd) }) {
		return
	}
	r := t.records[fd]
	if r == nil {
		r = &record{}
		t.records[fd] = r
	}
	if req.Device {
		r.learnDevice(req.Nr, res.Device)
	}
	// A file that home does not describe at its open may still have room.
	if req.Room && !t.learnRoom(r, res, now) || req.File && !t.learnFile(fd, r, req, res, now) && !homeproxy.OpensToWrite(req.Nr, req.Args) {
		r.refused = now + askAgain
	}
}

// Forget ends all knowledge that holds only until the guest hears from home. It is called for
// every signal, and for results that do not pass Result or Confirm.
func (t *Table) Forget() {
	t.forgetMoment()
	t.dropRooms()
}

// EndThread forgets a thread, whose TID a new thread may get.
func (t *Table) EndThread(tid id.HomePID) {
	delete(t.names.views, tid)
	t.Forget()
}

// forgetMoment forgets the attributes and the content that came with the last result.
func (t *Table) forgetMoment() {
	t.age++
	t.file, t.stat = nil, nil
}

// hearsOnlyHome reports whether all news from other processes reach the guest through home.
func (t *Table) hearsOnlyHome() bool {
	here, _ := t.process.Shares()
	return !here
}

// replacesAny reports whether a call may replace any descriptor, or let another thread do so.
func replacesAny(nr uint32) bool {
	return nr == abi.SysCloseRange || nr == abi.SysClone || nr == abi.SysUnshare
}

// disturbs reports whether the call r may change what descriptor fd is, or how it may be used.
func disturbs(r homeproxy.Request, fd int32) bool {
	switch r.Nr {
	case abi.SysMmap, abi.SysSetrlimit, abi.SysPrlimit:
		return true
	}
	replaced, one := homeproxy.Replaced(r.Nr, r.Args)
	return one && replaced == fd || replacesAny(r.Nr) || homeproxy.Concerns(r.Nr, r.Args, fd)
}
