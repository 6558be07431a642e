// Package keeper starts the keeper: the process that is PID 1 of a guest's PID namespace and
// outlives the agent. Its one invariant: a keeper has exactly one thread, which only ever runs stub
// code. So every PID but 1 is free for guests, and no language runtime can delay the end of a
// lease.
package keeper

import (
	"debug/elf"
	"encoding/binary"
	"fmt"
	"os"
	"syscall"

	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/stub"
)

// Addresses of the keeper's program and region in its own address space.
const (
	LoadAddr mem.Addr = 0x10000000
	Base     mem.Addr = 0x200000000000
	codeOff           = 0x1000
)

// SyscallAt returns the address of a syscall instruction in a keeper.
func SyscallAt(c *stub.Code) mem.Addr { return LoadAddr + codeOff + c.At.Single }

// program returns a minimal ELF executable with this code, which begins at the offset entry.
func program(code []byte, entry mem.Addr) []byte {
	size := uint64(codeOff + len(code))
	head := elf.Header64{
		Ident: [elf.EI_NIDENT]byte{0x7f, 'E', 'L', 'F', byte(elf.ELFCLASS64), byte(elf.ELFDATA2LSB), byte(elf.EV_CURRENT)},
		Type:  uint16(elf.ET_EXEC), Machine: uint16(elf.EM_X86_64), Version: uint32(elf.EV_CURRENT),
		Entry: uint64(LoadAddr + codeOff + entry), Phoff: 64, Ehsize: 64, Phentsize: 56, Phnum: 2,
	}
	segments := [2]elf.Prog64{
		{Type: uint32(elf.PT_LOAD), Flags: uint32(elf.PF_R | elf.PF_X), Vaddr: uint64(LoadAddr), Paddr: uint64(LoadAddr), Filesz: size, Memsz: size, Align: mem.PageSize},
		{Type: uint32(elf.PT_GNU_STACK), Flags: uint32(elf.PF_R | elf.PF_W)}, // not executable
	}
	b := make([]byte, size)
	n, _ := binary.Encode(b, binary.LittleEndian, head) // b is large enough
	_, _ = binary.Encode(b[n:], binary.LittleEndian, segments)
	copy(b[codeOff:], code)
	return b
}

// executable returns a file with the program prog.
func executable(prog []byte) (*os.File, error) {
	f, err := kern.Memfd(programName, uint64(len(prog)))
	if err != nil {
		return nil, err
	}
	defer f.Close() // a program that is still open for writing cannot be executed
	if _, err := f.WriteAt(prog, 0); err != nil {
		return nil, fmt.Errorf("write the keeper's program: %w", err)
	}
	return os.Open(pathOf(f))
}

func pathOf(f *os.File) string { return fmt.Sprintf("/proc/self/fd/%d", f.Fd()) }

// Start starts a keeper in new namespaces. In its user namespace the keeper has UID and GID 0, and
// its guests have guests, which is not 0. On the host these IDs are base and base+1. procfs.FS.Role knows a
// den by this map. The keeper waits in pause(2) until the agent changes its registers.
func Start(c *stub.Code, base, guests uint32) (*os.Process, error) {
	ro, err := executable(program(c.Bytes, c.At.Entry))
	if err != nil {
		return nil, err
	}
	defer ro.Close()
	ids := []syscall.SysProcIDMap{{ContainerID: 0, HostID: int(base), Size: 1}, {ContainerID: int(guests), HostID: int(base) + 1, Size: 1}}
	p, err := os.StartProcess(pathOf(ro), []string{"mosix-keeper"}, &os.ProcAttr{
		Env: []string{},
		Sys: &syscall.SysProcAttr{
			Cloneflags: syscall.CLONE_NEWUSER | syscall.CLONE_NEWPID | syscall.CLONE_NEWNS | syscall.CLONE_NEWNET |
				syscall.CLONE_NEWIPC | syscall.CLONE_NEWUTS,
			UidMappings: ids, GidMappings: ids, GidMappingsEnableSetgroups: true,
			Credential: &syscall.Credential{Uid: 0, Gid: 0},
			Setsid:     true,
		},
	})
	if err != nil {
		return nil, fmt.Errorf("start a keeper in new namespaces: %w; mosixctl check shows what this kernel lacks", err)
	}
	if err := kern.Ordinary(p.Pid); err != nil { // keeper and guests must not inherit the agent's nice value
		_ = p.Kill()
		_, _ = p.Wait()
		return nil, fmt.Errorf("set the priority of a keeper: %w", err)
	}
	return p, nil
}
