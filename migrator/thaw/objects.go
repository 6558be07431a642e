package thaw

import (
	"fmt"
	"os"

	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/stub"
	"mosix/internal/tracer"
)

// standIn is a memfd that a guest has in place of a file or other object of its home. It has the
// size of the object, and contains the parts that the process maps. The guest's areas are mapped
// from it as they were from the object. So madvise, mremap, and faults past the end of the file
// work as at home.
type standIn struct {
	fds    map[*Guest]int // the memfd's descriptor in each guest, until that guest is complete
	f      *os.File       // this agent's descriptor of the memfd
	size   uint64
	sized  bool // a File frame has set size, perhaps to 0
	sealed bool
}

// standIn returns the stand-in of o and its descriptor in the guest. It creates the stand-in if the
// family has none for o yet.
func (g *Guest) standIn(o image.Object) (*standIn, int, error) {
	l := g.P.Leader()
	s := g.objects[o]
	if s != nil {
		if fd, ok := s.fds[g]; ok {
			return s, fd, nil
		}
		for other, fd := range s.fds { // copy the descriptor from any guest that has it
			got, err := takeFD(l, other.Plan.leader(), fd)
			if err == nil {
				s.fds[g] = got
			}
			return s, got, err
		}
	}
	at, b := scratchAt(g.P, 0)
	copy(b, append([]byte(image.StandInName(o)), 0))
	const cloexecSealing = 1 | 2
	fd, err := l.MustCall("memfd_create", abi.SysMemfdCreate, at, cloexecSealing)
	if err != nil {
		return nil, 0, err
	}
	f, err := kern.PidfdGetfd(g.P.Pidfd, int(fd), image.StandInName(o))
	if err != nil {
		return nil, 0, err
	}
	s = &standIn{fds: map[*Guest]int{g: int(fd)}, f: f}
	if g.objects == nil {
		g.objects = map[image.Object]*standIn{}
	}
	g.objects[o] = s
	return s, int(fd), nil
}

// takeFD copies descriptor fd of process from into the process of the stopped thread t. Both
// processes are in the same PID namespace.
func takeFD(t *tracer.Thread, from id.HomePID, fd int) (int, error) {
	pidfd, err := t.MustCall("pidfd_open", abi.SysPidfdOpen, uint64(from), 0)
	if err != nil {
		return 0, err
	}
	got, err := t.MustCall("pidfd_getfd", abi.SysPidfdGetfd, pidfd, uint64(fd), 0)
	if err != nil {
		return 0, err
	}
	_, err = t.MustCall("close", abi.SysClose, pidfd)
	return int(got), err
}

// File sets the size of an object's stand-in, and writes a part of its content.
func (g *Guest) File(o image.Object, size, off uint64, data []byte) error {
	if size > 1<<62 || off > 1<<62 {
		return fmt.Errorf("invalid File frame for the guest of %v: a size of %d bytes, data at %d", g.Plan.Process, size, off)
	}
	s, fd, err := g.standIn(o)
	if err != nil {
		return err
	}
	if s.sealed {
		return fmt.Errorf("a file that %v has mapped was written during the move: try again later", g.Plan.Process)
	}
	if s.sized = true; size != s.size {
		if err := s.f.Truncate(int64(size)); err != nil {
			return fmt.Errorf("set the size of a file's stand-in in the guest of %v: %w", g.Plan.Process, err)
		}
		s.size = size
	}
	// The guest writes the data itself, so that the memory is charged to its cgroup.
	at, b := scratchAt(g.P, 0)
	for len(data) > 0 {
		n := copy(b[:stub.ScratchSize], data)
		put, err := g.P.Leader().MustCall("pwrite64", abi.SysPwrite64, uint64(fd), at, uint64(n), off)
		if err != nil {
			return err
		}
		if int(put) != n {
			return fmt.Errorf("no memory for the files that the guest of %v has mapped: %w", g.Plan.Process, kern.ENOMEM)
		}
		data, off = data[n:], off+uint64(n)
	}
	return nil
}

// mapCall returns the call that maps area a in the guest, in place of existing mappings. The
// protection lets the agent write pages. A shared read-only file mapping is private at first;
// leaveObjects maps it shared when its content is complete.
func (g *Guest) mapCall(a image.Area) (stub.Call, error) {
	if !a.File {
		return mapCall(a, writableProt(a)), nil
	}
	s, fd, err := g.standIn(a.Object)
	if err != nil {
		return stub.Call{}, err
	}
	if !s.sized { // the source did not know the size yet
		if err := g.File(a.Object, a.Offset+a.Len(), 0, nil); err != nil {
			return stub.Call{}, err
		}
	}
	flags, prot := uint64(abi.MapPrivate|abi.MapFixed), uint64(writableProt(a))
	if a.Advice.Has(image.NoReserve) {
		flags |= abi.MapNoReserve
	}
	switch {
	case a.Fixed():
		prot = uint64(a.Prot)
	case a.Shared:
		flags ^= abi.MapPrivate | abi.MapShared
	}
	return tracer.NewCall(abi.SysMmap, uint64(a.Start), a.Len(), prot, flags, uint64(fd), a.Offset), nil
}

// layoutCalls returns the calls that change the guest's areas to want. Memory that can be kept is
// not mapped again.
func (g *Guest) layoutCalls(want []image.Area) ([]stub.Call, error) {
	calls := unmapCalls(g.areas, want)
	for _, p := range pieces(g.areas, want) {
		switch {
		case !p.stays():
			c, err := g.mapCall(p.Area)
			if err != nil {
				return nil, err
			}
			calls = append(calls, c)
		case p.cur.Prot != p.Prot && p.Fixed():
			calls = append(calls, tracer.NewCall(abi.SysMprotect, uint64(p.Start), p.Len(), uint64(p.Prot)))
		case p.cur.Prot != p.Prot:
			calls = append(calls, tracer.NewCall(abi.SysMprotect, uint64(p.Start), p.Len(), uint64(writableProt(p.Area))))
		}
	}
	return portions(calls), nil
}

// leaveObjects completes the areas. It maps the shared read-only file mappings from their
// stand-ins, which are sealed against writing. It applies the process's advice and memory locks,
// and closes all descriptors of the guest.
func (g *Guest) leaveObjects(l *tracer.Thread) error {
	var calls, advice, locks []stub.Call
	for _, a := range g.areas {
		if a.Fixed() {
			s := g.objects[a.Object]
			if !s.sealed {
				if err := kern.SealWrites(s.f); err != nil {
					return err
				}
				s.sealed = true
			}
			calls = append(calls, tracer.NewCall(abi.SysMmap, uint64(a.Start), a.Len(), uint64(a.Prot), abi.MapShared|abi.MapFixed, uint64(s.fds[g]), a.Offset))
		}
		if a.Advice.Has(image.Locked) {
			const onFault = 1
			locks = append(locks, tracer.NewCall(abi.SysMlock2, uint64(a.Start), a.Len(), onFault))
		}
		advice = append(advice, adviceCalls(a.Range, image.AdviceKnown|a.Advice&image.Locked, a.Advice)...)
	}
	calls = append(calls, tracer.NewCall(abi.SysCloseRange, 0, uint64(^uint32(0)), 0))
	if _, err := l.MustBatch("stand-ins for files", calls); err != nil {
		return err
	}
	if _, err := l.MustBatch("mlock2 of the memory that the process has locked", locks); err != nil {
		return err
	}
	_, err := l.Batch(advice) // madvise may fail: unknown advice has no visible effect
	return err
}

func (n *Den) closeObjects() {
	for _, s := range n.objects {
		s.f.Close()
	}
	n.objects = nil
}

// inObject returns the file offsets that r, a part of area a, maps.
func inObject(a image.Area, r mem.Range) mem.Range {
	off := mem.Addr(a.At(r).Offset)
	return mem.Range{Start: off, End: off + mem.Addr(r.Len())}
}
