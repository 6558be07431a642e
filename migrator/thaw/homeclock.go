package thaw

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"

	"mosix/internal/abi"
	"mosix/internal/fault"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/tracer"
)

// Home's kernel does not know the CPU time that a process has used on other nodes, and offers no
// way to add it. So the CPU-time clocks of the process would jump back when it comes home. Programs
// read these clocks through the vDSO, which makes the system call clock_gettime in one place. That
// call is replaced by a jump to a hook in the unused end of the vDSO. The hook adds the CPU time
// used on other nodes. A forked child inherits the hook, which adds nothing because the child's PID
// differs. For getrusage, times and /proc see counts.go.

// cpuHook has two offsets in this kernel's vDSO: site is the system call clock_gettime, and pad is
// the unused end. room is the size of the unused end, in bytes.
type cpuHook struct {
	site, pad, room int
	ask             []byte // the kernel's code at site
}

var errNoHook = errors.New("this kernel's vDSO reads CPU time in an unknown way, or has no room for the code that corrects it")

var ownHook = sync.OnceValues(func() (h cpuHook, err error) {
	b, err := ownVDSO()
	if err != nil {
		return h, err
	}
	return findHook(b)
})

// UnknownVDSO is a fault point for tests. When armed with an error, it makes CheckCPUClock fail.
var UnknownVDSO = fault.Register("unknown-vdso")

// CheckCPUClock returns an error if no hook fits the vDSO of this kernel.
func CheckCPUClock() error {
	_, err := ownHook()
	return errors.Join(err, UnknownVDSO.Hit())
}

func findHook(vdso []byte) (h cpuHook, err error) {
	h.site, h.ask = findClockCall(vdso)
	if h.ask == nil {
		return h, errNoHook
	}
	h.pad = (len(bytes.TrimRight(vdso, "\x00")) + 31) &^ 15
	h.room = len(vdso) - h.pad - tracer.SpareBytes
	if h.room < hookCodeSize+3*hookEntrySize {
		return h, errNoHook
	}
	return h, nil
}

const (
	hookCodeSize  = 192
	hookEntrySize = 16 // PID or TID, unused, seconds, nanoseconds
)

// hookThreads is a table of threads for the hook. An entry with the TID 0 ends it.
type hookThreads struct {
	at     mem.Addr
	stride uint32 // distance between two entries, in bytes
}

// threadsIn returns the table in the vDSO that begins at base. It has room for a few threads only,
// so it serves just processes without a page of counts.
func (h cpuHook) threadsIn(base mem.Addr) hookThreads {
	return hookThreads{at: base + mem.Addr(h.pad+hookCodeSize+hookEntrySize), stride: hookEntrySize}
}

// code returns the hook's machine code for offset pad of a vDSO that begins at base. The table of
// CPU times follows the code. After h.ask, it uses only registers that a system call changes, and no
// stack. So a thread that is stopped in it can restart at the site.
func (h cpuHook) code(base mem.Addr, threads hookThreads) []byte {
	var b []byte
	labels := map[string]int{}
	type jump struct {
		at int
		to string
	}
	var jumps []jump
	emit := func(c ...byte) { b = append(b, c...) }
	label := func(n string) { labels[n] = len(b) }
	jcc := func(op byte, to string) { emit(op, 0); jumps = append(jumps, jump{len(b) - 1, to}) }
	table := func(at mem.Addr) { // movabs $at, %r11
		emit(0x49, 0xbb)
		b = binary.LittleEndian.AppendUint64(b, uint64(at))
	}
	const je, jne, jns, jl, jmp = 0x74, 0x75, 0x79, 0x7c, 0xeb

	back := func() { // jmp to the instruction after the site
		emit(0xe9)
		b = binary.LittleEndian.AppendUint32(b, uint32(h.site+len(h.ask)-(h.pad+len(b)+4)))
	}
	emit(h.ask...)
	emit(0x85, 0xc0) // test %eax, %eax
	jcc(je, "known")
	label("early")
	back()
	label("known")
	emit(0x83, 0xff, 0x02) // cmp $CLOCK_PROCESS_CPUTIME_ID, %edi
	jcc(je, "process")
	emit(0x83, 0xff, 0x03) // cmp $CLOCK_THREAD_CPUTIME_ID, %edi
	jcc(je, "thread")
	emit(0x85, 0xff) // test %edi, %edi
	jcc(jns, "early")
	emit(0x89, 0xf8, 0xc1, 0xf8, 0x03, 0xf7, 0xd0) // mov %edi, %eax; sar $3, %eax; not %eax: the PID or TID
	emit(0x89, 0xf9, 0x83, 0xe1, 0x07)             // mov %edi, %ecx; and $7, %ecx: the kind of clock
	emit(0x83, 0xf9, 0x06)                         // cmp $6, %ecx
	jcc(je, "anyThread")
	emit(0x83, 0xf9, 0x02) // cmp $2, %ecx
	jcc(jne, "good")
	emit(0x85, 0xc0) // test %eax, %eax
	jcc(jne, "isProcess")
	label("process")
	emit(0xb8, 0x27, 0, 0, 0, 0x0f, 0x05) // getpid
	label("isProcess")
	table(base + mem.Addr(h.pad+hookCodeSize))
	emit(0x41, 0x3b, 0x03) // cmp (%r11), %eax
	jcc(je, "add")
	jcc(jmp, "good")
	label("anyThread")
	emit(0x85, 0xc0)
	jcc(jne, "find")
	label("thread")
	emit(0xb8, 0xba, 0, 0, 0, 0x0f, 0x05) // gettid
	label("find")
	table(threads.at)
	emit(0xb9) // mov $stride, %ecx
	b = binary.LittleEndian.AppendUint32(b, threads.stride)
	label("next")
	emit(0x41, 0x83, 0x3b, 0x00) // cmpl $0, (%r11)
	jcc(je, "good")
	emit(0x41, 0x3b, 0x03) // cmp (%r11), %eax
	jcc(je, "add")
	emit(0x49, 0x01, 0xcb) // add %rcx, %r11
	jcc(jmp, "next")
	label("add")
	emit(0x41, 0x8b, 0x43, 0x08, 0x48, 0x01, 0x06)       // mov 8(%r11), %eax; add %rax, (%rsi)
	emit(0x41, 0x8b, 0x43, 0x0c, 0x48, 0x03, 0x46, 0x08) // mov 12(%r11), %eax; add 8(%rsi), %rax
	emit(0x48, 0x3d, 0x00, 0xca, 0x9a, 0x3b)             // cmp $1000000000, %rax
	jcc(jl, "store")
	emit(0x48, 0x2d, 0x00, 0xca, 0x9a, 0x3b, 0x48, 0xff, 0x06) // sub $1000000000, %rax; incq (%rsi)
	label("store")
	emit(0x48, 0x89, 0x46, 0x08) // mov %rax, 8(%rsi)
	label("good")
	emit(0x31, 0xc0) // xor %eax, %eax
	back()
	for _, j := range jumps {
		b[j.at] = byte(int8(labels[j.to] - j.at - 1))
	}
	return b
}

// jump returns the code that replaces h.ask. Its instructions have the same boundaries.
func (h cpuHook) jump() []byte {
	b := binary.LittleEndian.AppendUint32([]byte{0xe9}, uint32(h.pad-(h.site+len(loadClockNumber))))
	b = append(b, h.ask[len(b):len(h.ask)-2]...)
	return append(b, 0x66, 0x90) // a nop in place of syscall
}

// table returns the table that follows the hook's code. It has an entry for the process, entries
// for as many threads as fit before the tracer's bytes, and a final empty entry.
func (h cpuHook) table(m *image.Process) []byte {
	var b []byte
	entry := func(n uint32, ns uint64) {
		b = binary.LittleEndian.AppendUint64(b, uint64(n))
		b = binary.LittleEndian.AppendUint32(b, uint32(ns/1e9))
		b = binary.LittleEndian.AppendUint32(b, uint32(ns%1e9))
	}
	entry(uint32(m.PID), m.Away.Run)
	room := h.room + tracer.SpareBytes - tracer.ReservedBytes - hookCodeSize
	for i := range m.Threads {
		if u := m.Threads[i].Away; u.Run > 0 && len(b)+2*hookEntrySize <= room {
			entry(uint32(m.Threads[i].TID), u.Run)
		}
	}
	return append(b, make([]byte, hookEntrySize)...)
}

// showAway makes a process that is about to run at home see the CPU time that it has used on other
// nodes.
func showAway(p *tracer.Process, m *image.Process, children *Children) error {
	if n := procfs.NumbersOf(p.PID); n != nil {
		inner := image.Family{Members: []image.Process{*m}}
		inner.Renumber(n.Inner)
		m = &inner.Members[0]
	}
	return showUsage(p, m, Counts{Children: children})
}

// showUsage does the work of showAway. m has the numbers that the process itself sees.
func showUsage(p *tracer.Process, m *image.Process, c Counts) error {
	c.Process, c.Threads = m.Away, map[int]image.Usage{}
	for i := range m.Threads {
		if u := m.Threads[i].Away; u != (image.Usage{}) {
			c.Threads[int(m.Threads[i].TID)] = u
		}
	}
	page, err := showCounts(p, c)
	return errors.Join(err, showClock(p, m, page))
}

// showClock installs the hook in the vDSO, so that the CPU-time clocks include the time used on
// other nodes. page is the address of the page of counts, or 0.
func showClock(p *tracer.Process, m *image.Process, page mem.Addr) error {
	h, err := ownHook()
	if err != nil {
		return err
	}
	r, _, err := findVDSO(p.PID, "[vdso]")
	if err != nil {
		return err
	}
	now := make([]byte, len(h.ask))
	if _, err := kern.ReadVM(p.PID, now, mem.Range{Start: r.Start + mem.Addr(h.site), End: r.Start + mem.Addr(h.site+len(now))}); err != nil {
		return err
	}
	jump := h.jump()
	if !bytes.Equal(now, h.ask) && !bytes.Equal(now, jump) {
		return fmt.Errorf("process %d has changed its vDSO", p.PID)
	}
	threads := h.threadsIn(r.Start)
	if page != 0 {
		threads = threadsOfCounts(page)
	}
	code := make([]byte, hookCodeSize)
	copy(code, h.code(r.Start, threads))
	if _, err := p.WriteMemory(r.Start+mem.Addr(h.pad), append(code, h.table(m)...)); err != nil {
		return err
	}
	if _, err := p.WriteMemory(r.Start+mem.Addr(h.site), jump); err != nil {
		return err
	}
	for i := range m.Threads {
		h.beginAgain(&m.Threads[i].Regs, r.Start)
	}
	return nil
}

// beginAgain restarts a thread at the site if it is in the code of the hook, or in the replaced
// instructions.
func (h cpuHook) beginAgain(r *abi.Regs, vdso mem.Addr) {
	if again, in := h.again(vdso, r.RIP); in {
		r.RIP, r.OrigRAX = again, abi.NoCall
	}
}

// again returns the restart address for a thread that was stopped at rip. in is false if the thread
// needs no restart. vdso is the address of the process's vDSO.
func (h cpuHook) again(vdso mem.Addr, rip uint64) (again uint64, in bool) {
	at := int(mem.Addr(rip) - vdso)
	in = mem.Addr(rip) >= vdso && (at > h.site && at < h.site+len(h.ask) || at >= h.pad && at < h.pad+hookCodeSize)
	return uint64(vdso) + uint64(h.site), in
}

// RewindCPUClock restarts stopped threads that are in the code of the hook, because the process is
// about to leave home.
func RewindCPUClock(p *tracer.Process) error {
	h, err := ownHook()
	if err != nil {
		return nil // no hook fits this vDSO, so no process has one
	}
	r, _, err := findVDSO(p.PID, "[vdso]")
	if errors.Is(err, errNoVDSO) {
		return nil
	}
	if err != nil {
		return err
	}
	now := make([]byte, len(h.ask))
	if n, err := p.ReadMemory(r.Start+mem.Addr(h.site), now); err != nil || n < len(now) || bytes.Equal(now, h.ask) {
		return err // if err is nil, the vDSO has no hook
	}
	return startAgain(p, func(rip uint64) (uint64, bool) { return h.again(r.Start, rip) })
}

// fillHook writes the code of the hook into a guest's vDSO too, with an empty table and without the
// jump to it. A signal handler that is still running may have interrupted the hook at home, and
// will return into it.
func fillHook(p *tracer.Process, vdso foundVDSO) error {
	h, err := findHook(vdso.code)
	if err != nil {
		return nil // no hook fits this vDSO, so no process has one
	}
	_, err = p.WriteMemory(vdso.at.Start+mem.Addr(h.pad), h.code(vdso.at.Start, h.threadsIn(vdso.at.Start)))
	return err
}
