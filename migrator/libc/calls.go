package libc

import (
	"bytes"
	"iter"
	"slices"
	"syscall"

	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/mem"
	"mosix/internal/procfs"
)

// Site is an instruction near a system call that reports CPU time. A jump replaces it, and only it. So a thread
// that returns there from a system call or a signal handler never lands in the middle of the jump.
//
// For getrusage and times, the site is the MOVL $nr, AX before SYSCALL, and the detour
// makes the system call. For wait4, the site is the CMPQ after SYSCALL, so that threads that are
// already waiting reach the jump too.
type Site struct {
	Nr       uint32
	At, Next mem.Addr
	Code     string // the original bytes
	shared   bool   // all cancellable calls pass it, with their number on the stack
}

const jumpSize = 5

func jump(from, to mem.Addr) []byte { return le.AppendUint32([]byte{0xe9}, uint32(to-from-jumpSize)) }

// Jump returns the instruction that jumps from the site to an address.
func (s Site) Jump(to mem.Addr) []byte { return jump(s.At, to) }

// LeadsTo returns the target of the code that the site has now, or 0 if that is no jump.
func (s Site) LeadsTo(now []byte) mem.Addr {
	if now[0] != 0xe9 {
		return 0
	}
	return s.At + jumpSize + mem.Addr(int32(le.Uint32(now[1:])))
}

// Detour returns code for the address at, which calls a function and goes on behind the site.
func (s Site) Detour(at, function mem.Addr) []byte {
	before, after := "\x48\x8d\x64\x24\x80", "\x48\x8d\xa4\x24\x80\x00\x00\x00" // LEAQ ∓128(SP), SP: the red zone
	if s.shared {
		before, after = "\x83\x7c\x24\x10\x3d\x75\x05", "" // CMPL 16(SP), $61; JNE over the call
	}
	if s.Nr == abi.SysWait4 {
		after += s.Code
	}
	call := jump(at+mem.Addr(len(before)), function)
	call[0] = 0xe8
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
func SitesIn(code []byte) (out []Site) {
	const compare, compareLess = "\x48\x3d\x00\xf0\xff\xff", "\x48\x3d\x01\xf0\xff\xff" // CMPQ AX, $-4096 or $-4095
	add := func(nr uint32, at int, old string, shared bool) {
		if bytes.HasPrefix(code[min(at, len(code)):], []byte(old)) {
			out = append(out, Site{Nr: nr, At: mem.Addr(at), Next: mem.Addr(at + len(old)), Code: old, shared: shared})
		}
	}
	for _, nr := range []uint32{syscall.SYS_GETRUSAGE, syscall.SYS_TIMES, abi.SysWait4} {
		call := string(le.AppendUint32([]byte{0xb8}, nr)) + "\x0f\x05"
		for at := range occurrences(code, call) {
			if nr == abi.SysWait4 {
				add(nr, at+len(call), compare, false)
				add(nr, at+len(call), compareLess, false)
			} else {
				add(nr, at, call, false)
			}
		}
	}
	// Since glibc 2.41, wait4 calls __syscall_cancel. That passes its seventh argument on, and leaves R10 alone.
	const passes, pops = "\x48\x83\xec\x10\xff\x74\x24\x18\xe8", "\x5a\x59"
	for at := range occurrences(code, pops+compare) {
		if bytes.HasSuffix(code[:max(at-4, 0)], []byte(passes)) {
			add(abi.SysWait4, at+len(pops), compare, true)
		}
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
