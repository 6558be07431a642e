package libc

import (
	"cmp"
	"debug/elf"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"
	"time"

	"mosix/internal/abi"
	"mosix/internal/fault"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/samefile"
)

// glibc has several variants of each string function, and a resolver chooses one at the start of a program.
// The twin of that variant is the one which the resolver chooses when GLIBC_TUNABLES hides some features.

// WithoutAVX2 is a fault point for machines without AVX-512. Armed with an error, it narrows each process that
// leaves, and down to SSE.
var WithoutAVX2 = fault.Register("libc-without-avx2")

var knownTwins findings[Patch]

// twinsOf returns a jump to its twin for each function in area lib of process pid, relative to that area.
func twinsOf(pid int, loader, lib image.Area) ([]Patch, error) {
	// Some functions set a few registers, and then jump to the second instruction of another one.
	const prologue = 64
	hidden := "-AVX512F,-AVX512VL,-AVX512BW,-AVX512DQ,-RTM"
	if WithoutAVX2.Hit() != nil {
		hidden += ",-AVX2,-AVX,-AVX_Fast_Unaligned_Load"
	}
	path := procfs.Default.MapFile(pid, lib.Range)
	return knownTwins.in(path, lib, func() (jumps []Patch, err error) {
		if !isInstalled(pid, loader) || !isInstalled(pid, lib) {
			return nil, fmt.Errorf("%w: it belongs to a container or a user, or an update has replaced it", ErrUnknown)
		}
		code, err := readCode(pid, path, lib)
		resolvers, err2 := resolversOf(lib.Name)
		chosen, err3 := resolve(loader.Name, lib, resolvers, "")
		twins, err4 := resolve(loader.Name, lib, resolvers, hidden)
		if err := cmp.Or(err, err2, err3, err4); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrUnknown, err)
		}
		for i, at := range chosen {
			inside := max(at, twins[i]) < mem.Addr(len(code)-jumpSize) // time leads to the vDSO
			if inside && at != twins[i] && !slices.Contains(chosen[:i], at) {
				jumps = append(jumps, Patch{at: at, old: slices.Clone(code[at:][:jumpSize]), new: jump(at, twins[i]), reach: prologue})
			}
		}
		if len(jumps) == 0 {
			return nil, fmt.Errorf("%w: it chooses the same functions with %s", ErrUnknown, hidden)
		}
		return jumps, nil
	})
}

// isInstalled reports whether area a maps a file of this machine's system. The agent runs no other code.
func isInstalled(pid int, a image.Area) bool {
	mapped, err := kern.Cached(procfs.Default.MapFile(pid, a.Range))
	named, err2 := kern.Cached(a.Name)
	mapped.Mount = named.Mount
	return err == nil && err2 == nil && mapped == named && samefile.Shared(a.Name) && named.UID == 0 && named.Mode&0o022 == 0
}

// resolversOf returns the addresses of the resolvers in a library, also of those for its own use.
func resolversOf(path string) (out []mem.Addr, err error) {
	f, err := elf.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	symbols, err := f.DynamicSymbols()
	for _, s := range symbols {
		if elf.ST_TYPE(s.Info) == elf.STT_GNU_IFUNC {
			out = append(out, mem.Addr(s.Value))
		}
	}
	for _, s := range f.Sections {
		var b []byte
		if s.Type == elf.SHT_RELA && err == nil {
			b, err = s.Data()
		}
		for ; len(b) >= 24; b = b[24:] { // elf.Rela64
			if elf.R_X86_64(le.Uint32(b[8:])) == elf.R_X86_64_IRELATIVE {
				out = append(out, mem.Addr(le.Uint64(b[16:])))
			}
		}
	}
	return out, err
}

// resolve calls resolvers in a process of its own, and returns their results relative to the area lib.
func resolve(loader string, lib image.Area, resolvers []mem.Addr, hidden string) (chosen []mem.Addr, err error) {
	const nobody = 65534
	r, broken, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer broken.Close()
	r.Close()
	kern.OnDyingThread(func() {
		attr := &syscall.SysProcAttr{Ptrace: true, Pdeathsig: syscall.SIGKILL}
		if os.Geteuid() == 0 {
			attr.Credential = &syscall.Credential{Uid: nobody, Gid: nobody}
		}
		var p *os.Process
		p, err = os.StartProcess(loader, []string{loader, lib.Name},
			&os.ProcAttr{Dir: "/", Env: []string{"GLIBC_TUNABLES=glibc.cpu.hwcaps=" + hidden}, Files: []*os.File{nil, broken}, Sys: attr})
		if err != nil {
			return
		}
		kill := func() { _ = p.Kill() } // it may have ended
		defer time.AfterFunc(kern.ServerTime, kill).Stop()
		chosen, err = ask(p.Pid, lib, resolvers)
		kill()
		_, _ = p.Wait() // likewise
	})
	return chosen, err
}

// ask is resolve for the new tracee pid. As a program, glibc prints its version. So SIGPIPE stops it when it is ready.
func ask(pid int, lib image.Area, resolvers []mem.Addr) (chosen []mem.Addr, err error) {
	await := func(sig syscall.Signal) error {
		_, status, err := kern.Wait(pid, 0)
		if err == nil && syscall.WaitStatus(status).StopSignal() != sig {
			err = fmt.Errorf("a trial run of it has the wait status %#x", status)
		}
		return err
	}
	if err := cmp.Or(await(syscall.SIGTRAP), kern.Cont(pid, 0), await(syscall.SIGPIPE)); err != nil {
		return nil, err
	}
	regs, err := kern.GetRegs(pid)
	as, _, err2 := procfs.Default.Areas(pid, "maps", mem.Range{})
	as = slices.DeleteFunc(as, func(a image.Area) bool { return a.Object != lib.Object })
	code := slices.IndexFunc(as, func(a image.Area) bool { return a.Offset == lib.Offset && a.Len() == lib.Len() })
	if err != nil || code < 0 {
		return nil, cmp.Or(err, err2, errors.New("a trial run maps it in another way"))
	}
	regs.RSP, regs.OrigRAX = regs.RSP&^15-8, abi.NoCall
	if _, err := syscall.PtracePokeData(pid, uintptr(regs.RSP), make([]byte, 8)); err != nil { // each returns to address 0
		return nil, err
	}
	for _, at := range resolvers {
		regs.RIP = uint64(as[0].Start + at)
		err := cmp.Or(kern.SetRegs(pid, &regs), kern.Cont(pid, 0), await(syscall.SIGSEGV))
		after, err2 := kern.GetRegs(pid)
		if err != nil || err2 != nil || after.RIP != 0 {
			return nil, cmp.Or(err, err2, fmt.Errorf("its resolver at %v has crashed", at))
		}
		chosen = append(chosen, mem.Addr(after.RAX)-as[code].Start)
	}
	return chosen, nil
}
