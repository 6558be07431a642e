package thaw

import (
	"bytes"
	"fmt"
	"path/filepath"
	"strings"
	"sync"

	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/tracer"
)

// countSite is an instruction of a program that is replaced by a jump to the page of counts. Only
// one instruction is replaced. So a thread that returns there from a system call or a signal
// handler never lands in the middle of the jump.
//
// For getrusage and times, the site is the MOVL $nr, AX before SYSCALL, and the code in the page
// makes the system call. For wait4, the site is the CMPQ after SYSCALL, so that threads that are
// already waiting reach the jump too.
type countSite struct {
	nr   uint32
	at   mem.Addr
	code string // the original bytes
	then string // the original instruction, if it must be executed before the jump back
	next mem.Addr
}

const (
	siteJump = 5 // size in bytes of the jump that replaces a site
	siteSize = 7 // size in bytes of MOVL and SYSCALL together

	sysGetrusage = 98
	sysTimes     = 100
)

func siteCode(nr uint32) []byte { return append(le.AppendUint32([]byte{0xb8}, nr), 0x0f, 0x05) }

// jump returns the instruction that jumps from the site to an address.
func (s *countSite) jump(to mem.Addr) []byte {
	return le.AppendUint32([]byte{0xe9}, uint32(int64(to)-int64(s.at)-siteJump))
}

// mappedFiles returns a path of the file that a process has mapped in an area. nil stands for
// /proc/PID/map_files, which only root can use.
type mappedFiles func(image.Area) string

// countSites finds the sites of a process in its libc. For a static program it searches the
// executable.
func countSites(p *tracer.Process, as []image.Area, files mappedFiles) (out []countSite, err error) {
	if files == nil {
		files = func(a image.Area) string { return procfs.Default.MapFile(p.PID, a.Range) }
	}
	exe, _ := procfs.Default.Link(p.PID, "exe")
	var libc, own []image.Area
	for _, a := range as {
		if !a.File || a.Shared || a.Prot&abi.ProtExec == 0 || a.Writable() {
			continue
		}
		switch name := filepath.Base(a.Name); {
		case strings.HasPrefix(name, "libc.") || strings.HasPrefix(name, "libc-") || strings.HasPrefix(name, "ld-musl"):
			libc = append(libc, a)
		case a.Name == exe:
			own = append(own, a)
		}
	}
	if len(libc) == 0 {
		libc = own
	}
	for _, a := range libc {
		found, err := sitesOfFile(files(a), a)
		if err != nil {
			return nil, err
		}
		for _, s := range found {
			s.at, s.next = s.at+a.Start, s.next+a.Start
			now := make([]byte, len(s.code))
			if n, err := p.ReadMemory(s.at, now); err != nil || n != len(now) {
				return nil, fmt.Errorf("read the code of process %d at %v: %w", p.PID, s.at, err)
			}
			// Skip a site that the program itself has modified.
			if string(now) == s.code || now[0] == 0xe9 && leadsToCounts(p.PID, s.at, now) {
				out = append(out, s)
			}
		}
	}
	if len(out) > countMostSites {
		return nil, fmt.Errorf("process %d calls getrusage and times in %d places, there is room for %d", p.PID, len(out), countMostSites)
	}
	return out, nil
}

// leadsToCounts reports whether the jump at a leads to a page of counts.
func leadsToCounts(pid int, a mem.Addr, jump []byte) bool {
	to := a + siteJump + mem.Addr(int64(int32(le.Uint32(jump[1:]))))
	_, ok := countsAt(pid, to.Page())
	return ok && to-to.Page() >= countJumpsOff && to-to.Page() < countChildrenOff
}

// fileKey identifies the content of a part of a file.
type fileKey struct {
	object       image.Object
	offset, size uint64
	changed      int64
}

// knownSites caches the sites that were found in files: most programs have the same libc.
var knownSites struct {
	sync.Mutex
	m map[fileKey][]countSite
}

// mostCode is the size in bytes of the largest mapping that is searched.
const mostCode = 64 << 20

// sitesOfFile finds the sites in the file at path, which area a maps. Their addresses are
// relative to the start of the area. It reads the file, because in the process some sites may
// already be replaced.
func sitesOfFile(path string, a image.Area) (out []countSite, err error) {
	f, err := kern.Handle(path)
	if err != nil {
		return nil, fmt.Errorf("open the code of %s: %w", a.Name, err)
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return nil, err
	}
	key := fileKey{a.Object, a.Offset, a.Len(), st.ModTime().UnixNano()}
	knownSites.Lock()
	out, ok := knownSites.m[key]
	knownSites.Unlock()
	if ok {
		return append([]countSite(nil), out...), nil
	}
	size := min(int64(a.Len()), st.Size()-int64(a.Offset))
	if size <= 0 || size > mostCode {
		return nil, nil
	}
	r, err := kern.Reopen(f)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	b := make([]byte, size)
	if _, err := r.ReadAt(b, int64(a.Offset)); err != nil {
		return nil, fmt.Errorf("read %s: %w", a.Name, err)
	}
	out = sitesIn(b)
	knownSites.Lock()
	defer knownSites.Unlock()
	if len(knownSites.m) >= 256 || knownSites.m == nil {
		knownSites.m = map[fileKey][]countSite{}
	}
	knownSites.m[key] = out
	return append([]countSite(nil), out...), nil
}

// sitesIn finds the sites in code.
func sitesIn(code []byte) (out []countSite) {
	find := func(want []byte, site countSite) {
		for at := 0; ; at++ {
			i := bytes.Index(code[at:], want)
			if i < 0 {
				return
			}
			at += i
			s := site
			s.at, s.next = s.at+mem.Addr(at), s.next+mem.Addr(at)
			out = append(out, s)
		}
	}
	for _, nr := range []uint32{sysGetrusage, sysTimes} {
		find(siteCode(nr), countSite{nr: nr, code: string(siteCode(nr)), next: siteSize})
	}
	for _, last := range []byte{0, 1} { // CMPQ AX, $-4096 or $-4095
		compare := string([]byte{0x48, 0x3d, last, 0xf0, 0xff, 0xff})
		find(append(siteCode(abi.SysWait4), compare...), countSite{nr: abi.SysWait4, at: siteSize, code: compare, then: compare, next: siteSize + mem.Addr(len(compare))})
	}
	return out
}
