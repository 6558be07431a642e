package thaw

import (
	"bytes"
	"cmp"
	"debug/elf"
	"errors"
	"fmt"
	"slices"
	"syscall"

	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/stub"
	"mosix/internal/tracer"
)

// Successor is a new, stopped process that will continue a saved one. It has a region. None of its methods
// needs a privilege.
type Successor struct {
	P     *tracer.Process
	Image *image.Process
	// Threads has the threads in the order of the image.
	Threads []*tracer.Thread
	// Files has the process's descriptor of each object that the image maps, until LayOut has returned.
	// ReadOnly has those for the shared areas that mprotect must not make writable.
	Files, ReadOnly map[image.Object]int
	// Inherited has whole areas that the process has from its parent already. Stale has the pages that it must lack there.
	Inherited, Stale []mem.Range
	Rings            []RingArea
}

// RingArea is a mapping of the io_uring with the descriptor FD.
type RingArea struct {
	mem.Range
	Offset uint64
	FD     int
}

// mapRings maps the rings into the empty process. The kernel accepts no address for them, so each gets the only gap.
func (s *Successor) mapRings() error {
	const lowest = 64 << 10 // the usual vm.mmap_min_addr; calls below it may fail
	l, keep := s.P.Leader(), []mem.Range{}
	var fill []stub.Call
	for at := mem.Addr(mem.PageSize); at < lowest; at += mem.PageSize {
		fill = append(fill, mapCall(image.Area{Range: mem.Range{Start: at, End: at + mem.PageSize}}, 0))
	}
	for _, r := range mem.Subtract([]mem.Range{{Start: lowest, End: topOfMemory}}, []mem.Range{s.P.Region.Range()}) {
		fill = append(fill, mapCall(image.Area{Range: r}, 0))
	}
	if _, err := l.Batch(fill); err != nil {
		return err
	}
	for _, a := range s.Rings {
		out, err := l.MustBatch("the memory of an io_uring", []stub.Call{tracer.NewCall(abi.SysMunmap, uint64(a.Start), a.Len()),
			tracer.NewCall(abi.SysMmap, 0, a.Len(), abi.ProtRead|abi.ProtWrite, abi.MapShared, uint64(a.FD), a.Offset)})
		if err != nil || mem.Addr(out[1]) != a.Start {
			return cmp.Or(err, fmt.Errorf("cannot map an io_uring at %v again; see ulimit -v", a.Range))
		}
		keep = append(keep, a.Range)
	}
	return unmapAll(l, keep)
}

// LayOut replaces the memory of the process by the areas of the image, without their private pages. v is
// the vDSO of the saved process. foreign says that it is that of another kernel.
func (s *Successor) LayOut(v VDSO, foreign bool) error {
	l := s.P.Leader()
	if err := cmp.Or(v.Check(), unmapAll(l, s.Inherited)); err != nil {
		return err
	}
	if len(s.Rings) > 0 {
		if err := s.mapRings(); err != nil {
			return err
		}
	}
	const mergeable = 12
	var calls, advice []stub.Call
	for _, r := range s.Stale {
		calls = append(calls, tracer.NewCall(abi.SysMadvise, uint64(r.Start), r.Len(), syscall.MADV_DONTNEED))
	}
	for _, a := range s.Image.Areas {
		if len(mem.Within(s.Inherited, a.Range)) > 0 {
			continue
		}
		if a.Advice.Has(image.Mergeable) {
			advice = append(advice, tracer.NewCall(abi.SysMadvise, uint64(a.Start), a.Len(), mergeable))
		}
		c := mapCall(a, a.Prot)
		if a.File {
			c.Args[3], c.Args[4], c.Args[5] = c.Args[3]&^abi.MapAnonymous, uint64(s.Files[a.Object]), a.Offset
		}
		if a.Fixed() {
			c.Args[4] = uint64(s.ReadOnly[a.Object])
		}
		if a.Shared {
			c.Args[3] ^= abi.MapPrivate | abi.MapShared
		}
		if a.Advice.Has(image.Droppable) && !a.File {
			again := c
			again.Args[3] ^= abi.MapPrivate | abi.MapDroppable
			advice = append(advice, again)
		}
		calls, advice = append(calls, c), append(advice, adviceCalls(a.Range, image.AdviceKnown, a.Advice)...)
	}
	if calls = append(calls, tracer.NewCall(abi.SysPrctl, abi.PrSetTHPDisable)); s.Image.NoHuge {
		calls[len(calls)-1].Args[1] = 1
	}
	if _, err := l.MustBatch("the areas of its memory", portions(calls)); err != nil {
		return err
	}
	if _, err := l.Batch(advice); err != nil { // advice that this kernel lacks has no visible effect
		return err
	}
	if foreign {
		return s.bridgeVDSO(v)
	}
	if _, err := l.MustCall("map the vDSO", abi.SysArchPrctl, abi.ArchMapVDSO64, uint64(v.Data)); err != nil {
		return err
	}
	own, err := ownVDSO()
	if err == nil && !bytes.Equal(own, v.Code) { // it has the timeouts of interrupted calls, and the hook for CPU time
		_, err = s.P.WriteMemory(v.At, v.Code)
	}
	return err
}

// bridgeVDSO gives the process the vDSO of this kernel at a new address. The program knows the addresses of
// the functions in v. So a copy of v stays there, whose functions jump to the new ones.
func (s *Successor) bridgeVDSO(v VDSO) error {
	l, whole := s.P.Leader(), v.whole()
	_, err := l.MustBatch("a vDSO beside the old one", []stub.Call{
		mapCall(image.Area{Range: whole}, abi.ProtRead|abi.ProtExec), tracer.NewCall(abi.SysArchPrctl, abi.ArchMapVDSO64, 0),
	})
	if err != nil {
		return err
	}
	now, err := vdsoOf(s.P)
	if err != nil {
		return err
	}
	old, err := functionsOf(v.Code)
	own, err2 := functionsOf(now.code)
	if err := cmp.Or(err, err2); err != nil {
		return err
	}
	code := slices.Clone(v.Code)
	for name, f := range old {
		const alignment, sysGetrandom = 16, 318
		patch := []byte{0x48, 0xc7, 0xc0, byte(256 - kern.ENOSYS), 0xff, 0xff, 0xff, 0xc3} // mov $-ENOSYS, %rax; ret
		if to, ok := own[name]; ok {
			patch = append(le.AppendUint64([]byte{0x48, 0xb8}, uint64(now.at.Start)+to.Value), 0xff, 0xe0) // movabs $to, %rax; jmp *%rax
		} else if name == "__vdso_getrandom" {
			patch = append(le.AppendUint32([]byte{0xb8}, sysGetrandom), 0x0f, 0x05, 0xc3) // mov $nr, %eax; syscall; ret
		}
		if f.Size < jumpSize && f.Value%alignment != 0 || f.Value > uint64(len(code)-jumpSize) {
			return fmt.Errorf("%s of the saved vDSO has no room for a jump to this kernel's; restart on the kernel that saved it", name)
		}
		copy(code[f.Value:], patch)
	}
	for aux := s.Image.Auxv; len(aux) >= 16; aux = aux[16:] {
		if le.Uint64(aux) == procfs.AtSysinfoEhdr {
			le.PutUint64(aux[8:], uint64(now.at.Start))
		}
	}
	_, err = s.P.WriteMemory(v.At, code)
	return err
}

// functionsOf returns the functions of a vDSO by name.
func functionsOf(vdso []byte) (map[string]elf.Symbol, error) {
	f, err := elf.NewFile(bytes.NewReader(vdso))
	if err != nil {
		return nil, fmt.Errorf("read the vDSO: %w", err)
	}
	syms, err := f.DynamicSymbols()
	out := map[string]elf.Symbol{}
	for _, s := range syms {
		if elf.ST_TYPE(s.Info) == elf.STT_FUNC && elf.ST_BIND(s.Info) == elf.STB_GLOBAL {
			out[s.Name] = s
		}
	}
	return out, err
}

// Write writes whole pages into the process. Several goroutines may call it.
func (s *Successor) Write(at mem.Addr, b []byte) error {
	if n, _ := kern.WriteVM(s.P.PID, b, mem.Range{Start: at, End: at + mem.Addr(len(b))}); n == len(b) {
		return nil
	}
	_, err := s.P.WriteMemory(at, b)
	return err
}

// Restore gives the process, whose memory is complete, the rest of the image. frozen is the time of the
// image by the clock of Thread.Until. before is the CPU time of its children up to then, beyond what
// its page of counts has. path returns a path of a file that the image maps.
func (s *Successor) Restore(frozen int64, before Children, path func(image.Object) string) error {
	m, l := s.Image, s.P.Leader()
	if err := cmp.Or(restoreProcess(l, m, asSuccessor), guard(l, m.Areas, m.Guards)); err != nil {
		return err
	}
	if at, _ := findCounts(s.P.PID, m.Areas); at != 0 {
		old, _, _ := readChildren(s.P.PID, at) // empty after an error
		before.Gone = before.Gone.Plus(old.Gone)
		for pid, u := range old.Each {
			if _, lives := before.Each[pid]; !lives {
				before.Gone = before.Gone.Plus(u)
			}
		}
	}
	_ = showUsage(s.P, m, Counts{Children: &before, files: func(a image.Area) string { // if it fails, CPU time begins at 0
		if saved := image.Find(m.Areas, a.Start); saved != nil {
			return path(saved.Object)
		}
		return ""
	}})
	for i, t := range s.Threads {
		th := &m.Threads[i]
		if th.CPUs != nil && kern.Confine(t.TID, th.CPUs) != nil { // this machine has none of these processors
			th.CPUs = nil
		}
		if err := restoreThread(t, th, asSuccessor); err != nil {
			return err
		}
		t.Regs = repeated(t.Regs)
		t.Until = th.Until
		if err := t.Again(frozen); errors.Is(err, tracer.ErrGone) { // after another error, the full timeout applies
			return err
		}
	}
	return l.QueueSignals(m.Pending, true)
}

// Register gives the threads their robust lists and clear_child_tid. Afterwards, the end of the process
// releases its mutexes in shared files. So the caller must not call it while the original can continue.
func (s *Successor) Register() error {
	for i, t := range s.Threads {
		if _, err := t.MustBatch("its robust list and clear_child_tid", exitCalls(&s.Image.Threads[i])); err != nil {
			return err
		}
	}
	return nil
}

// repeated returns the registers with which a thread repeats a sleep that only its old kernel could continue.
// If the kernel has told it the remaining time, it sleeps for that time.
func repeated(r abi.Regs) abi.Regs {
	if r.OrigRAX == abi.NoCall || int64(r.RAX) != -abi.ERestartBlock {
		return r
	}
	r.RAX = ^uint64(abi.ERestartNoHnd - 1)
	switch {
	case r.OrigRAX == abi.SysNanosleep && r.RSI != 0:
		r.RDI = r.RSI
	case r.OrigRAX == abi.SysClockNanosleep && r.R10 != 0:
		r.RDX = r.R10
	}
	return r
}

// Finish removes the region. The process continues its program when its threads are released.
func (s *Successor) Finish() error {
	for _, t := range s.Threads {
		if err := t.PutBack(); err != nil {
			return err
		}
	}
	g := s.P.Region
	defer g.Close()
	return uproot(s.P, s.Image)
}

// OwnVDSO returns the vDSO of a stopped process at home, with all that mosix has written there.
func OwnVDSO(p *tracer.Process, vvar mem.Addr) (VDSO, error) {
	v, err := VDSOOf(p.PID, vvar)
	if err != nil {
		return v, err
	}
	if v.Data == 0 {
		return v, fmt.Errorf("process %d: %w", p.PID, errNoVDSO)
	}
	v.Code = make([]byte, len(v.Code))
	_, err = p.ReadMemory(v.At, v.Code)
	return v, err
}
