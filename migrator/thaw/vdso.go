package thaw

import (
	"bytes"
	"debug/elf"
	"errors"
	"fmt"
	"os"
	"sync"

	"mosix/internal/abi"
	"mosix/internal/fault"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/stub"
	"mosix/internal/tracer"
)

// A program stores addresses of vDSO functions, so a guest needs the vDSO of home's kernel, at the
// same address. If the host runs the same kernel, the guest uses the host's vDSO. Otherwise it gets
// a copy of home's vDSO, with empty pages in place of the kernel's data. The clock functions of a
// copy are replaced (see PatchClocks). Its other functions find no data, and fall back to system
// calls.

// VDSODiffers is a fault point. When armed with an error, it gives new guests a copy of home's vDSO
// even if the kernels are the same. It tests moves between machines with different kernels.
var VDSODiffers = fault.Register("vdso-differs")

// VDSO is the vDSO of a process: its code and its addresses.
type VDSO struct {
	Data mem.Addr // address of [vvar], the kernel's data below the code; 0 without a vDSO
	At   mem.Addr
	Code []byte // the kernel's original code, without patches
}

// mostVDSO is the largest accepted size of a vDSO with its data pages, in bytes.
const mostVDSO = 256 << 10

// Check refuses addresses and sizes that no kernel uses.
func (v *VDSO) Check() error {
	whole := v.whole()
	if v.Data != 0 && (v.Data.Page() != v.Data || v.At.Page() != v.At || v.At < v.Data || len(v.Code)%mem.PageSize != 0 || whole.End <= v.At || whole.Len() > mostVDSO) {
		return fmt.Errorf("invalid vDSO from home: its data are at %v, its code has %d bytes and is at %v", v.Data, len(v.Code), v.At)
	}
	return nil
}

func (v *VDSO) whole() mem.Range {
	return mem.Range{Start: v.Data, End: v.At + mem.Addr(len(v.Code))}
}

// ownVDSO returns the vDSO code of this machine's kernel.
var ownVDSO = sync.OnceValues(func() ([]byte, error) {
	r, _, err := findVDSO(os.Getpid(), "[vdso]")
	if err != nil {
		return nil, err
	}
	b := make([]byte, r.Len())
	if _, err := kern.ReadVM(os.Getpid(), b, r); err != nil {
		return nil, fmt.Errorf("read the vDSO: %w", err)
	}
	return b, nil
})

// VDSOOf returns the vDSO of a process at home. vvar is the address of its [vvar], or 0 if the
// process has no vDSO.
func VDSOOf(pid int, vvar mem.Addr) (VDSO, error) {
	if vvar == 0 {
		return VDSO{}, nil
	}
	v := VDSO{Data: vvar}
	r, _, err := findVDSO(pid, "[vdso]")
	if errors.Is(err, errNoVDSO) { // the process has unmapped [vdso], but not [vvar]
		return VDSO{}, nil
	}
	if err != nil {
		return v, err
	}
	v.At = r.Start
	v.Code, err = ownVDSO()
	return v, err
}

// foundVDSO is the vDSO of a process.
type foundVDSO struct {
	at     mem.Range
	code   []byte // the kernel's original code, without patches
	copied bool   // the guest has a copy of home's vDSO
}

func (v foundVDSO) symbols() ([]elf.Symbol, error) {
	if v.copied {
		return symbolsOf(v.code)
	}
	return ownSymbols()
}

// ownSymbols returns the symbols of ownVDSO. Each copy of a guest needs them.
var ownSymbols = sync.OnceValues(func() ([]elf.Symbol, error) {
	code, _ := ownVDSO() // vdsoOf has checked the error
	return symbolsOf(code)
})

func symbolsOf(code []byte) ([]elf.Symbol, error) {
	f, err := elf.NewFile(bytes.NewReader(code))
	if err != nil {
		return nil, err
	}
	return f.DynamicSymbols()
}

// vdsoOf returns the vDSO of a process on this node. A guest may have a copy of home's vDSO.
func vdsoOf(p *tracer.Process) (v foundVDSO, err error) {
	maps, err := vdsoMaps(p.PID)
	if err != nil {
		return v, err
	}
	v.at, _, err = vdsoIn(maps, p.PID, "[vdso]")
	if err == nil {
		v.code, err = ownVDSO()
		return v, err
	}
	if !errors.Is(err, errNoVDSO) || p.Region == nil || p.Region.Header().State != stub.StateGuest {
		return v, err
	}
	at, off, err := vdsoIn(maps, p.PID, image.VDSOName)
	if err != nil {
		return v, err
	}
	// Read the sealed file, not the guest's pages, which it can overwrite.
	f, err := os.Open(procfs.Default.MapFile(p.PID, at))
	if err != nil {
		return v, fmt.Errorf("open the vDSO of process %d: %w", p.PID, err)
	}
	defer f.Close()
	v = foundVDSO{at: at, code: make([]byte, min(at.Len(), mostVDSO)), copied: true}
	_, err = f.ReadAt(v.code, int64(off))
	return v, err
}

// errNoVDSO means that a process never had a vDSO, or has unmapped it.
var errNoVDSO = errors.New("it has no vDSO")

// findVDSO returns the address range of the vDSO's code in a process, and its offset in the mapped
// file. name is its name in /proc/PID/maps.
func findVDSO(pid int, name string) (r mem.Range, off uint64, err error) {
	maps, err := vdsoMaps(pid)
	if err != nil {
		return r, 0, err
	}
	return vdsoIn(maps, pid, name)
}

// vdsoMaps returns areas of a process that include its vDSO. It reads all only if the vDSO is not where
// the auxiliary vector has it.
func vdsoMaps(pid int) ([]procfs.Area, error) {
	vector, _ := procfs.Default.Auxv(pid) // it is only a hint
	at, _ := vector.Get(procfs.AtSysinfoEhdr)
	maps, err := procfs.Default.MapsIn(pid, mem.Range{Start: mem.Addr(at), End: mem.Addr(at) + 1})
	if len(maps) == 0 || maps[0].Name != "[vdso]" {
		maps, err = procfs.Default.Maps(pid)
	}
	if err != nil {
		return nil, fmt.Errorf("%w (%v)", tracer.ErrGone, err)
	}
	return maps, nil
}

func vdsoIn(maps []procfs.Area, pid int, name string) (r mem.Range, off uint64, err error) {
	for _, a := range maps {
		if a.Name == name && a.Executable() {
			return a.Range, a.Offset, nil
		}
	}
	return r, 0, fmt.Errorf("process %d: %w", pid, errNoVDSO)
}

// Foreign reports whether the guest has a copy of home's vDSO, because the vDSO of this node's
// kernel differs.
func (g *Guest) Foreign() bool { return g.foreign }

// mapVDSO gives the empty process the vDSO of its home.
func (g *Guest) mapVDSO(l *tracer.Thread) error {
	v := &g.Plan.VDSO
	if v.Data == 0 {
		return nil
	}
	if v.whole().Overlaps(g.P.Region.Range()) {
		return fmt.Errorf("home's vDSO at %v overlaps the region at %v", v.whole(), g.P.Region.Base)
	}
	own, err := ownVDSO()
	if g.foreign = err != nil || !bytes.Equal(own, v.Code) || VDSODiffers.Hit() != nil; !g.foreign {
		_, err := l.MustCall("map the vDSO", abi.SysArchPrctl, abi.ArchMapVDSO64, uint64(v.Data))
		return err
	}
	at, b := scratchAt(g.P, 0)
	copy(b, append([]byte(image.VDSOFile), 0))
	const cloexecSealing = 1 | 2
	fd, err := l.MustCall("memfd_create", abi.SysMemfdCreate, at, cloexecSealing)
	if err != nil {
		return err
	}
	f, err := kern.PidfdGetfd(g.P.Pidfd, int(fd), image.VDSOFile)
	if err != nil {
		return err
	}
	defer f.Close()
	off := int64(v.At - v.Data)
	if _, err = f.WriteAt(v.Code, off); err == nil {
		err = kern.SealWrites(f)
	}
	if err != nil {
		return fmt.Errorf("make a copy of home's vDSO: %w", err)
	}
	calls := []stub.Call{tracer.NewCall(abi.SysMmap, uint64(v.At), uint64(len(v.Code)), abi.ProtRead|abi.ProtExec, abi.MapPrivate|abi.MapFixed, uint64(fd), uint64(off))}
	if off > 0 {
		calls = append(calls, tracer.NewCall(abi.SysMmap, uint64(v.Data), uint64(off), abi.ProtRead, abi.MapPrivate|abi.MapFixed, uint64(fd), 0))
	}
	_, err = l.MustBatch("map a copy of home's vDSO", append(calls, tracer.NewCall(abi.SysClose, uint64(fd))))
	return err
}
