package guest

import (
	"sync/atomic"

	"mosix/homeproxy"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/stub"
)

// localLog stores the local file for the next agent, at stub.LocalFileOff of the guest's region.
// The guest can write there, so the agent checks each value.
type localLog []byte

// Indexes of the 64-bit words in a localLog.
const (
	localState  = iota // the file's position plus 1; 0: there is no local file
	localNotif         // ID of the notification whose answer has set localState
	localBefore        // localState before that answer
	localTID
	localFD
	localFlags
	localStatSize
	localPathSize
)

// Offsets of the other parts of a localLog.
const (
	localStatOff    = 128
	localPathOff    = 512
	localContentOff = 2 * mem.PageSize
	localLogSize    = localContentOff + homeproxy.MaxLocalFile
)

const _ = uint(stub.SlotsOff - stub.LocalFileOff - localLogSize) // compiles only if the log ends before the slots

// localClosed stands for the position of a file that is no longer local.
const localClosed = -1

func (g *Guest) localLog() localLog { return localLog(g.Region.B[stub.LocalFileOff:][:localLogSize]) }

func (l localLog) set(i int, v uint64) { atomic.StoreUint64(kern.Long(l, 8*i), v) }
func (l localLog) get(i int) uint64    { return atomic.LoadUint64(kern.Long(l, 8*i)) }
func (l localLog) content() []byte     { return l[localContentOff:] }

// open describes f. The description is valid after the first move.
func (l localLog) open(f *localFile) {
	l.set(localTID, uint64(f.tid))
	l.set(localFD, uint64(f.FD))
	l.set(localFlags, uint64(f.Flags))
	l.set(localStatSize, uint64(copy(l[localStatOff:localPathOff], f.Attributes())))
	l.set(localPathSize, uint64(copy(l[localPathOff:localContentOff], f.Path)))
}

// move sets the position, just before the thread gets the answer to notification nid. It records
// the old position, so that the next agent can undo the change.
func (l localLog) move(nid uint64, at int64) {
	l.set(localNotif, 0)
	l.set(localBefore, l.get(localState))
	l.set(localNotif, nid)
	l.set(localState, uint64(at+1))
}

// read returns the local file, or nil. waits reports whether a thread still waits for the answer to
// a notification; the move for that answer is undone.
func (l localLog) read(waits func(nid uint64) bool) *localFile {
	if nid := l.get(localNotif); nid != 0 && waits(nid) {
		l.set(localState, l.get(localBefore))
	}
	at := int64(l.get(localState)) - 1
	is := homeproxy.NewOpenFile(&homeproxy.File{Stat: l[localStatOff:][:min(l.get(localStatSize), localPathOff-localStatOff)]})
	if at < 0 || is == nil || is.Size() > homeproxy.MaxLocalFile {
		return nil
	}
	return &localFile{tid: id.HomePID(l.get(localTID)), adopted: true, LocalFile: homeproxy.LocalFile{
		OpenFile: is, FD: int32(l.get(localFD)), Flags: uint32(l.get(localFlags)), At: at, Content: l.content()[:is.Size()],
		Path: string(l[localPathOff:][:min(l.get(localPathSize), localContentOff-localPathOff)]),
	}}
}
