package libc

import (
	"bytes"
	"iter"
	"slices"

	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/mem"
	"mosix/internal/procfs"
)

// Site is an instruction near a system call that reports CPU time. A jump replaces it, and only it. So a thread
// that returns there from a system call or a signal handler never lands in the middle of the jump.
type Site struct {
	Kind     Kind
	At, Next mem.Addr // Next is where the detour continues
	Code     string   // the original bytes
}

// Kind says which instruction a Site is.
type Kind uint8

const (
	// Getrusage and Times are the MOVL $nr, AX before SYSCALL. The detour makes the system call.
	Getrusage Kind = iota
	Times
	// AfterWait, AfterRead and AfterPread are the CMPQ after SYSCALL. So threads that are already waiting
	// reach the jump too, and no thread waits in code that pthread_cancel cannot unwind.
	AfterWait
	AfterRead
	AfterPread
	// BeforeCancellable is the CALL in __syscall_cancel, which all cancellable calls pass since glibc 2.41.
	// Behind that CALL, the number of the call is at 8(SP) and at 40(SP). 16(SP) is unused.
	BeforeCancellable
	// AfterCancellable is the CMPQ in that function. The former 16(SP) is now in CX, and the former 40(SP)
	// at 16(SP). R10 still has the fourth argument.
	AfterCancellable
)

const (
	jumpSize       = 5
	opCall, opJump = 0xe8, 0xe9

	compare, compareLess = "\x48\x3d\x00\xf0\xff\xff", "\x48\x3d\x01\xf0\xff\xff" // CMPQ AX, $-4096 or $-4095
)

func branch(op byte, from, to mem.Addr) []byte {
	return le.AppendUint32([]byte{op}, uint32(to-from-jumpSize))
}

func jump(from, to mem.Addr) []byte { return branch(opJump, from, to) }

// op returns the opcode that leads from the site to its detour. A CALL stays a CALL.
func (s Site) op() byte {
	if s.Kind == BeforeCancellable {
		return opCall
	}
	return opJump
}

// Jump returns the instruction that jumps from the site to an address.
func (s Site) Jump(to mem.Addr) []byte { return branch(s.op(), s.At, to) }

// LeadsTo returns the target of the code that the site has now, or 0 if that is no jump.
func (s Site) LeadsTo(now []byte) mem.Addr {
	if now[0] != s.op() {
		return 0
	}
	return s.At + jumpSize + mem.Addr(int32(le.Uint32(now[1:])))
}

// Detour returns code for the address at, which calls a function and goes on at s.Next.
func (s Site) Detour(at, function mem.Addr) []byte {
	before, after := "\x48\x8d\x64\x24\x80", "\x48\x8d\xa4\x24\x80\x00\x00\x00" // LEAQ ∓128(SP), SP: the red zone
	switch s.Kind {
	case AfterWait, AfterRead, AfterPread:
		after += s.Code
	case BeforeCancellable:
		before, after = "", ""
	case AfterCancellable:
		before, after = "", s.Code
	}
	call := branch(opCall, at+mem.Addr(len(before)), function)
	b := slices.Concat([]byte(before), call, []byte(after))
	return append(b, jump(at+mem.Addr(len(b)), s.Next)...)
}

var knownSites findings[Site]

// Sites finds the sites in the libc of process pid, whose areas are as. For a static program it searches the
// executable.
func Sites(pid int, as []image.Area, files Files) (out []Site, err error) {
	searched := codeOf(as, "libc.", "libc-", "ld-musl")
	if len(searched) == 0 {
		searched = program(pid, as)
	}
	for _, a := range slices.DeleteFunc(searched, func(a image.Area) bool { return a.Len() > mostCode }) {
		path := procfs.Default.MapFile(pid, a.Range)
		if files != nil {
			path = files(a)
		}
		found, err := knownSites.in(path, a, func() ([]Site, error) {
			code, err := readCode(pid, path, a)
			return SitesIn(code), err
		})
		if err != nil {
			return nil, err
		}
		for _, s := range found {
			s.At, s.Next = s.At+a.Start, s.Next+a.Start
			out = append(out, s)
		}
	}
	return out, nil
}

// SitesIn finds the sites in code that begins at address 0.
func SitesIn(code []byte) []Site {
	const read = "\x31\xc0\x0f\x05" // XORL AX, AX; SYSCALL
	return slices.Concat(
		sitesAt(code, Getrusage, systemCall(abi.SysGetrusage)),
		sitesAt(code, Times, systemCall(abi.SysTimes)),
		sitesAfter(code, AfterWait, systemCall(abi.SysWait4)),
		sitesAfter(code, AfterRead, read),
		sitesAfter(code, AfterPread, systemCall(abi.SysPread64)),
		cancellableSites(code),
	)
}

// systemCall returns the code of MOVL $nr, AX; SYSCALL.
func systemCall(nr uint32) string { return string(le.AppendUint32([]byte{0xb8}, nr)) + "\x0f\x05" }

func newSite(kind Kind, at int, code string) Site {
	return Site{Kind: kind, At: mem.Addr(at), Next: mem.Addr(at + len(code)), Code: code}
}

// sitesAt returns a site for each occurrence of call.
func sitesAt(code []byte, kind Kind, call string) (out []Site) {
	for at := range occurrences(code, call) {
		out = append(out, newSite(kind, at, call))
	}
	return out
}

// sitesAfter returns a site for each CMPQ that follows call.
func sitesAfter(code []byte, kind Kind, call string) (out []Site) {
	const rexMask, rexB = 0xf1, 0x41 // with this prefix the instruction sets R8, not AX
	for _, check := range []string{compare, compareLess} {
		for at := range occurrences(code, call+check) {
			if at == 0 || code[at-1]&rexMask != rexB {
				out = append(out, newSite(kind, at+len(call), check))
			}
		}
	}
	return out
}

// cancelPrologues has the ways in which __syscall_cancel passes its seventh argument on. Each takes 24 bytes
// of the stack.
var cancelPrologues = []string{
	"\x48\x83\xec\x10\xff\x74\x24\x18",             // SUBQ $16, SP; PUSHQ 24(SP)
	"\x55\x48\x89\xe5\x48\x83\xec\x08\xff\x75\x10", // PUSHQ BP; MOVQ SP, BP; SUBQ $8, SP; PUSHQ 16(BP)
}

// cancellableSites returns the two sites of __syscall_cancel. AfterCancellable comes first, because it works
// without the other.
func cancellableSites(code []byte) (out []Site) {
	const pops = "\x5a\x59" // POPQ DX; POPQ CX
	for at := range occurrences(code, pops+compare) {
		call := at - jumpSize
		precedes := func(prologue string) bool { return bytes.HasSuffix(code[:call], []byte(prologue)) }
		if call < 0 || code[call] != opCall || !slices.ContainsFunc(cancelPrologues, precedes) {
			continue
		}
		before := newSite(BeforeCancellable, call, string(code[call:at]))
		before.Next = before.LeadsTo(code[call:at])
		out = append(out, newSite(AfterCancellable, at+len(pops), compare), before)
	}
	return out
}

// occurrences yields each offset of want in code.
func occurrences(code []byte, want string) iter.Seq[int] {
	return func(yield func(int) bool) {
		for at := 0; ; at++ {
			i := bytes.Index(code[at:], []byte(want))
			if at += i; i < 0 || !yield(at) {
				return
			}
		}
	}
}
