package order

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/mem"
)

const leader, mostThreads = id.HomePID(1), 3

// The signals. All but sigAwaited have handlers, and only sigDirected and sigPoke have SA_RESTART.
const (
	sigCore     = abi.SIGBUS  // dumps core on a host
	sigOneShot  = abi.SIGTSTP // has SA_RESETHAND
	sigSecond   = 32          // for thread 2
	sigProd     = 33          // from thread to thread
	sigProcess  = 34
	sigDirected = 35
	sigPoke     = 36 // like sigProd
	sigTimer    = 37
	sigAwaited  = 38 // blocked, for rt_sigtimedwait
	sigRead     = 39 // blocked, for a signalfd
	sigOwn      = 40 // plus the TID of the only thread that does not block it
	signals     = sigOwn + mostThreads + 1
)

func maskOf(tid id.HomePID) uint64 {
	return (abi.SigBit(signals) - abi.SigBit(sigAwaited)) &^ abi.SigBit(sigOwn+int(tid))
}

var le = binary.LittleEndian

// infoOf returns the nth signal sig.
func infoOf(sig, code, n int) (si abi.Siginfo) {
	si[0], si[24] = byte(sig), byte(n)
	le.PutUint32(si[8:], uint32(code))
	return si
}

// Each thread has its own descriptors: one of these numbers, plus its TID.
const (
	fdSocket = (iota + 1) * (mostThreads + 1)
	fdTimed  // a socket with SO_RCVTIMEO
	fdLog
	fdOther // a second log
	fdPipe
	fdInput
	fdWatched // for thread 2, another process gets its IN_CLOSE_WRITE; for thread 3, its IN_OPEN
	fdMapped
	fdFeed  // a pipe with one reader
	fdAlias // a duplicate of fdInput or fdSecond
	fdSecond
	fdCounter // an eventfd; all threads use the one without a TID
	fdEpoll   // watches it
	descriptors
)

func kindOf(fd uint64) uint64 { return fd - fd%(mostThreads+1) }

// resolve returns the descriptor whose open file fd has.
func resolve(fd uint64, second [mostThreads + 1]bool) uint64 {
	if tid := fd - fdAlias; kindOf(fd) == fdAlias && second[tid] {
		return fdSecond + tid
	} else if kindOf(fd) == fdAlias {
		return fdInput + tid
	}
	return fd
}

// counts reports whether t is in a call on the eventfd.
func (t *task) counts() bool { return t.regs.RDI == fdCounter && t.at == returning }

// memory is the memory of the program. It has what the program believes that it has done.
type memory struct {
	pages         pageSet
	streams       [descriptors]string // written, or read
	open          [descriptors]bool   // or mapped
	handled       [signals]int
	got           [signals][256]bool
	latest        [mostThreads + 1][signals]byte
	kills         [mostThreads + 1]int
	prods, epipes int
	worked        [mostThreads + 1]uint64 // world.nonce when each thread has last computed
	second        [mostThreads + 1]bool   // where fdAlias leads
	added, taken  uint64                  // sums for fdCounter
	wrong         *Violation              // see process.sees
}

// pageSet has the used part of each thread's page.
type pageSet [mostThreads + 1][pageUsed]byte

// Offsets in the page of a thread.
const (
	atData, dataSize = 0, 3
	atTime           = 16
	atSet            = 32
	atMask           = 40
	atPath           = 48
	atCount          = 56
	pageUsed         = 64
)

func pageOf(tid id.HomePID) uint64 { return uint64(tid) << 20 }

func (m *memory) at(a mem.Addr) []byte { return m.pages[a>>20][a&0xfff:] }

func (m *memory) ReadMemory(a mem.Addr, b []byte) (int, error) {
	clear(b[copy(b, m.at(a)):])
	return len(b), nil
}

func (m *memory) WriteMemory(a mem.Addr, b []byte) (int, error) { return copy(m.at(a), b), nil }

// op is a system call of the program. In args, own stands for the TID, and page for the thread's page.
type op struct {
	nr     uint64
	args   [6]uint64
	blocks bool // until a peer acts
}

const own, page = 1 << 32, 1 << 33

var ops = map[string]op{
	"ask":       {nr: syscall.SYS_GETPPID},
	"send":      {abi.SysSendto, [6]uint64{fdSocket + own, page, dataSize}, true},
	"receive":   {abi.SysRead, [6]uint64{fdSocket + own, page, dataSize}, true}, // SO_RCVLOWAT is dataSize
	"timed":     {abi.SysRead, [6]uint64{fdTimed + own, page, 1}, true},
	"semop":     {syscall.SYS_SEMOP, [6]uint64{fdSocket + own, page, 1}, true},
	"sleep":     {abi.SysClockNanosleep, [6]uint64{1, 0, page + atTime}, true},
	"ppoll":     {abi.SysPpoll, [6]uint64{3: page + atMask, 4: 8}, true},
	"nap":       {abi.SysNanosleep, [6]uint64{page + atTime, 3: page}, true}, // its registers fit a futex wait
	"sigwait":   {abi.SysRtSigtimedwait, [6]uint64{page + atSet, 3: 8}, true},
	"sigtimed":  {abi.SysRtSigtimedwait, [6]uint64{page + atSet, 0, page + atTime, 8}, true},
	"log":       {nr: abi.SysWrite, args: [6]uint64{fdLog + own, page, dataSize}},
	"other":     {nr: abi.SysWrite, args: [6]uint64{fdOther + own, page, dataSize}},
	"pipe":      {nr: abi.SysWrite, args: [6]uint64{fdPipe + own, page, dataSize}},
	"input":     {nr: abi.SysRead, args: [6]uint64{fdInput + own, page, dataSize}},
	"feed":      {nr: abi.SysRead, args: [6]uint64{fdFeed + own, page, dataSize}},
	"alias":     {nr: abi.SysRead, args: [6]uint64{fdAlias + own, page, dataSize}},
	"redirect":  {nr: abi.SysDup3, args: [6]uint64{fdSecond + own, fdAlias + own}},
	"restore":   {nr: abi.SysDup3, args: [6]uint64{fdInput + own, fdAlias + own}},
	"wake":      {nr: abi.SysWrite, args: [6]uint64{fdCounter, page + atCount, 8}},
	"drain":     {nr: abi.SysRead, args: [6]uint64{fdCounter, page + atCount, 8}},
	"events":    {abi.SysEpollWait, [6]uint64{fdEpoll, page, 1, own - 1}, true},
	"open":      {nr: syscall.SYS_OPEN, args: [6]uint64{page + atPath, syscall.O_WRONLY}},
	"replace":   {nr: syscall.SYS_OPEN, args: [6]uint64{page + atPath, syscall.O_WRONLY | syscall.O_TRUNC}},
	"truncate":  {nr: abi.SysFtruncate, args: [6]uint64{fdLog + own}},
	"close":     {nr: abi.SysClose, args: [6]uint64{fdWatched + own}},
	"remap":     {nr: abi.SysMmap, args: [6]uint64{0, mem.PageSize, abi.ProtRead, abi.MapPrivate, fdMapped + own}}, // after munmap
	"kill":      {nr: abi.SysKill, args: [6]uint64{uint64(leader), sigOwn + own}},
	"killgroup": {nr: abi.SysKill, args: [6]uint64{0, sigOwn + own}},
	"poke":      {nr: abi.SysTgkill, args: [6]uint64{uint64(leader), uint64(leader), sigPoke}},
	"prod":      {nr: abi.SysTgkill, args: [6]uint64{uint64(leader), uint64(leader), sigProd}},
	"tell":      {nr: abi.SysRtSigqueueinfo, args: [6]uint64{uint64(leader), sigRead, page}},
	"overruns":  {nr: syscall.SYS_TIMER_GETOVERRUN},
	"view":      {nr: syscall.SYS_GETSID}, // stands for homeend.OnlyAtHome
	"load":      {nr: syscall.SYS_UMASK},  // stands for homeend.Harmless
	"touch":     {nr: touchNr},
	"swap":      {nr: abi.SysRtSigaction, args: [6]uint64{sigProcess, page, 0, 8}},
	"disarm":    {nr: abi.SysRtSigaction, args: [6]uint64{abi.SIGTERM, page, 0, 8}},
	"fork":      {nr: abi.SysFork},
	"thread2":   {nr: abi.SysClone, args: [6]uint64{syscall.CLONE_THREAD, 2}},
	"thread3":   {nr: abi.SysClone, args: [6]uint64{syscall.CLONE_THREAD, 3}},
	"exit":      {nr: abi.SysExit},
	"quit":      {nr: abi.SysExitGroup},
	"abort":     {nr: abi.SysTkill},
}

// opOf returns the call at which t stands. Behind its last one a thread exits.
func (w *world) opOf(t *task) op {
	if all := w.script.Threads[t.tid-1]; t.index() < len(all) {
		return ops[all[t.index()]]
	} else if t.tid == leader {
		return ops["quit"]
	}
	return ops["exit"]
}

// prepare computes up to the next call of t.
func (p *process) prepare(t *task) {
	o := p.w.opOf(t)
	for i, a := range o.args {
		o.args[i] = a%own + a/own%2*uint64(t.tid) + a/page*pageOf(t.tid)
	}
	if t.regs.SetCall(o.nr, o.args[:]...); o.nr == syscall.SYS_OPEN && p.open[fdWatched+t.tid] {
		t.regs.RAX = syscall.SYS_GETPPID
	} else if o.nr == abi.SysMmap {
		t.unmapped, p.open[o.args[4]] = t.unmapped || p.open[o.args[4]], false
	}
	b := p.pages[t.tid][:]
	t.regs.RBX, b[atTime+1], b[atPath] = prepared, 1, 'f'
	le.PutUint64(b[atSet:], abi.SigBit(sigAwaited))
	le.PutUint64(b[atCount:], 1+p.w.nonce%9)
	le.PutUint64(b[atMask:], maskOf(t.tid))
	p.compute(t)
}

// sees notes that the program sees what Linux could not have given it. That breaks a law unless the guest is killed
// before it has any effect.
func (p *process) sees(law Law, detail string) {
	if p.wrong = (&Violation{law, detail}); !p.isGuest {
		p.becomesFinal()
	}
}

func (m *memory) becomesFinal() {
	if m.wrong != nil {
		panic(m.wrong)
	}
}

// compute gives t data that no other execution has.
func (p *process) compute(t *task) {
	for i := range dataSize {
		p.w.nonce++
		p.pages[t.tid][atData+i] = 'a' + byte(p.w.nonce%26)
	}
	p.worked[t.tid] = p.w.nonce
}

// handle is the handler of all signals.
func (p *process) handle(t *task, si abi.Siginfo) {
	sig, n := si.Signo(), si[24]
	if sig == sigSecond && t.tid != 2 || sig == sigDirected && t.tid != leader {
		broken(LawSignals, "a thread gets the signal of another one")
	}
	t.wait.begun = false
	if sig == sigTimer {
		p.overruns = int64(si.Overruns())
	}
	if p.handled[sig] += 1 + int(si.Overruns()); n != 0 && p.w.keepsSignals() {
		if p.got[sig][n] || n < p.latest[t.tid][sig] {
			broken(LawSignals, fmt.Sprintf("thread %d gets signal %d number %d twice, or after a later one", t.tid, sig, n))
		}
		p.got[sig][n], p.latest[t.tid][sig] = true, n
	}
	if t.tid == leader && p.w.asleep {
		if p.w.asleep = false; sig == sigProcess && p.w.had[hostDies] == 0 && p.w.keepsSignals() {
			p.sees(LawBegins, "a handler runs, and the call that was waiting goes on")
		}
	}
	if sig != sigPoke { // which can come between two pieces of a transfer
		p.compute(t)
	}
}

// complete ends the call of t with the result ret. handlers are the signals that t handles on its way back.
func (p *process) complete(t *task, ret int64, handlers []abi.Siginfo) {
	w, o, fd := p.w, p.w.opOf(t), resolve(t.regs.RDI, p.second)
	what := func() string { return fmt.Sprintf("call %d of thread %d returns %d", t.index()+1, t.tid, ret) }
	w.asleep = w.asleep && t.tid != leader
	if t.wait.homeward && p.isGuest {
		p.sees(LawFinal, "the guest runs on with a result for home")
	}
	t.wait, t.succeeded = timedWait{}, ret >= 0
	switch t.regs.RBX = 0; {
	case ret == -abi.EINTR && !w.unprotectedDeath && (len(handlers) == 0 || !o.blocks):
		p.sees(LawInterrupts, what())
	case ret == -abi.EINTR:
		t.regs.RIP -= callSize
		return // the program tries again
	case ret == -int64(syscall.EPIPE):
		p.epipes++
	case ret == -abi.EAGAIN && (kindOf(fd) == fdTimed || fd == fdCounter), ret == -int64(syscall.EBADF) && !p.open[fd], ret == -int64(syscall.EIO) && w.had[skipsSerial] > 0:
	case o.nr == syscall.SYS_SEMOP && w.things.removed && ret < 0:
	case ret < 0:
		broken(LawOnce, what())
	case fd == fdCounter && o.nr == abi.SysWrite:
		p.added += le.Uint64(p.pages[t.tid][atCount:])
	case fd == fdCounter:
		p.taken += le.Uint64(p.pages[t.tid][atCount:])
	case fd == fdEpoll && ret > 0 && p.added == 0 && w.things.count == 0 && !p.isGuest && !slices.ContainsFunc(p.tasks, (*task).counts) && w.had[skipsSerial] == 0:
		p.sees(LawFinal, what()+", but no thread has caused an event")
	case o.nr == abi.SysDup3:
		p.second[t.tid] = kindOf(fd) == fdSecond
	case o.nr == abi.SysSendto, o.nr == abi.SysRead, o.nr == abi.SysWrite, o.nr == syscall.SYS_SEMOP:
		if uint64(ret) < t.regs.RDX && len(handlers) == 0 && w.had[stops] == 0 && (w.keepsSignals() || w.things.sent == [signals]int{}) {
			p.sees(LawTransfers, what())
		}
		p.streams[fd] += string(p.pages[t.tid][:ret])
		p.checkStream(fd, kindOf(fd) <= fdTimed)
		p.checkWritten(fd)
	case t.regs.OrigRAX == syscall.SYS_OPEN:
		p.open[ret] = true
		if o.args[1]&syscall.O_TRUNC != 0 {
			p.streams[ret] += truncation
		}
	case o.nr == abi.SysFtruncate:
		p.streams[fd] += truncation
		p.checkWritten(fd)
	case o.nr == abi.SysClose:
		p.open[fd] = false
	case o.nr == abi.SysMmap:
		p.open[t.regs.R8] = true
	case o.nr == abi.SysRtSigtimedwait:
		p.handled[sigAwaited]++
	case o.nr == abi.SysTgkill && o.args[2] == sigProd:
		p.prods++
		p.checkProd()
	case o.nr == abi.SysKill:
		sig := sigOwn + int(t.tid)
		p.kills[t.tid]++
		if p.handled[sig] < p.kills[t.tid] && !slices.ContainsFunc(handlers, func(si abi.Siginfo) bool { return si.Signo() == sig }) && w.keepsSignals() {
			p.sees(LawSignalFirst, what()+" before its handler has run")
		}
	}
	t.regs.RIP += callSize
}

// checkStream compares what the program has done to fd with what the world has seen. Unless all is set, the
// world may be behind.
func (p *process) checkStream(fd uint64, all bool) {
	x, mine := &p.w.things, p.streams[fd]
	if kindOf(fd) == fdPipe && x.broken || x.failed[fd] || p.w.native == nil && p.w.stay.store.taking {
		return
	}
	theirs := x.streams[fd]
	for p.w.had[homeDies] > 0 && strings.Contains(mine+" "+theirs, truncation+truncation) { // one open may truncate twice
		mine = strings.ReplaceAll(mine, truncation+truncation, truncation)
		theirs = strings.ReplaceAll(theirs, truncation+truncation, truncation)
	}
	if !strings.HasPrefix(mine, theirs) || all && mine != theirs {
		broken(LawOnce, fmt.Sprintf("descriptor %d has transferred %q, but the program knows of %q", fd, theirs, mine))
	}
}

// checkWritten is called when a call on fd returns. Only a guest without a copy may be ahead of the world.
func (p *process) checkWritten(fd uint64) {
	if p.isGuest && p.w.stay.store.IsValid() && len(p.w.things.streams[fd]) < len(p.streams[fd]) && !p.w.things.failed[fd] {
		p.sees(LawWritten, fmt.Sprintf("descriptor %d has transferred %q, but the program knows of %q", fd, p.w.things.streams[fd], p.streams[fd]))
	}
}

// checkEnd checks a process that has nothing left to do.
func (p *process) checkEnd() {
	p.becomesFinal()
	x := &p.w.things
	for fd := range uint64(descriptors) {
		if p.checkStream(fd, true); p.open[fd] != x.open[fd] && (p.open[fd] || kindOf(fd) != fdMapped) && p.w.had[skipsSerial] == 0 {
			broken(LawOnce, fmt.Sprintf("descriptor %d is open or mapped for only one of program and kernel", fd))
		}
	}
	if p.added-p.taken != x.count || p.second != x.second {
		broken(LawOnce, "program and kernel disagree on the eventfd, or on a dup3")
	}
	if p.handled[abi.SIGPIPE] > p.epipes && p.w.keepsSignals() {
		broken(LawSignals, "there is a SIGPIPE without a failed write")
	}
}

// checkSignals checks a process that rests: it must have got each signal once.
func (p *process) checkSignals() {
	got, pending := p.handled, p.pending
	if p.isGuest {
		pending = slices.Concat(pending, p.w.stay.pending)
	}
	for _, si := range pending {
		if sig := si.Signo(); sig == sigAwaited || sig == sigRead {
			got[sig] += 1 + int(si.Overruns())
		}
	}
	for sig := sigProcess; sig < signals && p.w.keepsSignals(); sig++ {
		if sent := p.w.things.sent[sig]; sig != sigPoke && got[sig] != sent {
			broken(LawSignals, fmt.Sprintf("signal %d was sent %d times, and has arrived %d times", sig, sent, got[sig]))
		}
	}
	for _, sig := range []int{abi.SIGTERM, sigCore, sigOneShot} { // these merge
		if sent := p.w.things.sent[sig]; p.w.keepsSignals() && (got[sig] > sent || sent > 0 && got[sig] == 0) {
			broken(LawSignals, fmt.Sprintf("signal %d was sent %d times, and has arrived %d times", sig, sent, got[sig]))
		}
	}
	if p.task(2) != nil && p.w.onlyFaults(signalsSecond, copies) && got[sigSecond] != p.w.things.sent[sigSecond] {
		broken(LawSignals, "a signal for thread 2 is lost")
	}
	if got[sigProd] != p.prods && !slices.ContainsFunc(p.tasks, func(t *task) bool { return p.w.opOf(t).nr == abi.SysTgkill }) {
		broken(LawSignals, fmt.Sprintf("threads have sent %d signals, and %d have arrived", p.prods, got[sigProd]))
	}
	for _, t := range p.tasks {
		if p.hasSignal(t) && p.w.keepsSignals() {
			broken(LawEnds, fmt.Sprintf("thread %d waits although it has a signal", t.tid))
		}
	}
}

// calls reports whether the program has one of these calls.
func (w *world) calls(names ...string) bool {
	return w.hasCall(func(name string) bool { return slices.Contains(names, name) })
}

// callsOnly reports whether it has no others.
func (w *world) callsOnly(names ...string) bool {
	return !w.hasCall(func(name string) bool { return !slices.Contains(names, name) })
}

func (w *world) hasCall(is func(name string) bool) bool {
	return slices.ContainsFunc(w.script.Threads[:], func(names []string) bool { return slices.ContainsFunc(names, is) })
}
