// Package seccomp evaluates the seccomp filters that a process has itself. Its one invariant: Judge
// gives the verdict that the kernel would give.
package seccomp

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/net/bpf"

	"mosix/internal/abi"
)

// Verdict is the return value of a filter: an action in the upper half, and its data in the lower.
type Verdict uint32

// The actions that this package names.
const (
	Allow Verdict = 0x7fff0000
	trace Verdict = 0x7ff00000
	errno Verdict = 0x00050000
)

func (v Verdict) action() int32 { return int32(v &^ 0xffff) }

// Allows reports whether the call is made, and nothing else happens.
func (v Verdict) Allows() bool { return v.action() == Allow.action() }

// Errno returns the error with which the call fails. ok is false for any other action.
func (v Verdict) Errno() (n int, ok bool) {
	const most = 4095
	return min(int(v&0xffff), most), v.action() == errno.action()
}

// Programs are filters in the kernel's format, arrays of struct sock_filter. The newest comes first.
type Programs [][]byte

// Equal reports whether p and q are the same filters.
func (p Programs) Equal(q Programs) bool { return slices.EqualFunc(p, q, slices.Equal) }

// Filter is all filters of a process. A nil Filter allows everything.
type Filter struct {
	programs Programs
	machines []*bpf.VM
}

const (
	instructionSize = 8
	// mostInstructions is the kernel's limit for all filters of a thread.
	mostInstructions = 32768
	// Offsets in struct seccomp_data.
	pointerOff, argsOff, dataSize = 8, 16, 64
	amd64                         = 0xc000003e
)

// Parse returns the Filter of programs, which is nil if there are none.
func Parse(programs Programs) (f *Filter, err error) {
	total := 0
	for _, b := range programs {
		if total += len(b) / instructionSize; total > mostInstructions || len(b)%instructionSize != 0 {
			return nil, errors.New("the filters are too long, or incomplete")
		}
		m, err := machineOf(b)
		if err != nil {
			return nil, err
		}
		if f == nil {
			f = &Filter{programs: programs}
		}
		f.machines = append(f.machines, m)
	}
	return f, nil
}

func machineOf(b []byte) (*bpf.VM, error) {
	const loadLengthX = 0x81
	var code []bpf.Instruction
	for x := range slices.Chunk(b, instructionSize) {
		raw := bpf.RawInstruction{Op: binary.LittleEndian.Uint16(x), Jt: x[2], Jf: x[3], K: binary.LittleEndian.Uint32(x[4:])}
		in := raw.Disassemble()
		switch i := in.(type) {
		case bpf.LoadAbsolute:
			if i.Off >= pointerOff && i.Off < argsOff {
				return nil, errors.New("a filter reads the instruction pointer, which is another one in a shadow")
			}
		case bpf.ALUOpX:
			if i.Op == bpf.ALUOpShiftLeft || i.Op == bpf.ALUOpShiftRight {
				return nil, errors.New("a filter shifts by a register, and the result would depend on the kernel")
			}
		case bpf.NegateA: // the library lacks it
			in = bpf.ALUOpConstant{Op: bpf.ALUOpMul, Val: ^uint32(0)}
		case bpf.LoadExtension:
			if in = (bpf.LoadConstant{Dst: bpf.RegA, Val: dataSize}); raw.Op == loadLengthX {
				in = bpf.LoadConstant{Dst: bpf.RegX, Val: dataSize}
			}
		case bpf.RawInstruction:
			return nil, fmt.Errorf("a filter has the unknown instruction %#x", raw.Op)
		}
		code = append(code, in)
	}
	return bpf.NewVM(code)
}

// Programs returns the argument of Parse.
func (f *Filter) Programs() Programs {
	if f == nil {
		return nil
	}
	return f.programs
}

// Judge returns the verdict on a call of x86-64.
func (f *Filter) Judge(nr uint32, args [6]uint64) Verdict { return f.run(nr, args, dataSize) }

// Always reports whether call nr is allowed, whatever its arguments are.
func (f *Filter) Always(nr uint32) bool {
	return f.run(nr, [6]uint64{}, pointerOff).Allows() // a load beyond the data ends a program with 0, which kills
}

func (f *Filter) run(nr uint32, args [6]uint64, size int) Verdict {
	if f == nil {
		return Allow
	}
	var data [dataSize]byte // the library loads words in network byte order
	binary.BigEndian.PutUint32(data[:], nr)
	binary.BigEndian.PutUint32(data[4:], amd64)
	for i, a := range args {
		binary.BigEndian.PutUint64(data[argsOff+8*i:], a<<32|a>>32)
	}
	worst := Allow
	for _, m := range f.machines {
		n, _ := m.Run(data[:size]) // n is 0 after an error
		if v := Verdict(n); v.action() < worst.action() {
			worst = v
		}
	}
	return worst
}

// Needed lists the calls that mosix's own code makes in a process, with arguments of its choice.
var Needed = []uint32{abi.SysFutex, abi.SysRtSigprocmask, abi.SysRtSigreturn, abi.SysRtSigaction, abi.SysRtSigsuspend, abi.SysRtSigqueueinfo,
	abi.SysRtTgsigqueue, abi.SysPause, abi.SysGetpid, abi.SysGettid, abi.SysTkill, abi.SysKill, abi.SysMadvise, abi.SysMunmap, abi.SysWrite,
	abi.SysPwrite64, abi.SysLseek, abi.SysClose, abi.SysNewfstatat, abi.SysRestartSyscall, abi.SysExit, abi.SysExitGroup, abi.SysGetrusage,
	abi.SysTimes, abi.SysClockGettime, abi.SysClockGetres, abi.SysPpoll, abi.SysSendto, abi.SysRecvfrom}

// Lacks returns a call of Needed that f may forbid. ok is false if there is none.
func (f *Filter) Lacks() (nr uint32, ok bool) {
	i := slices.IndexFunc(Needed, func(nr uint32) bool { return !f.Always(nr) })
	return Needed[max(i, 0)], i >= 0
}

// Encode returns a program in the kernel's format. It panics if code is invalid.
func Encode(code ...bpf.Instruction) (b []byte) {
	raw, err := bpf.Assemble(code)
	if err != nil {
		panic(err)
	}
	for _, i := range raw {
		b = binary.LittleEndian.AppendUint32(append(binary.LittleEndian.AppendUint16(b, i.Op), i.Jt, i.Jf), i.K)
	}
	return b
}

// NoExecutable stands for PR_SET_MDWE among the filters of a process. It leaves each call that asks for
// executable memory to home's kernel.
var NoExecutable = Encode(
	bpf.LoadAbsolute{Size: 4},
	bpf.JumpIf{Val: abi.SysMmap, SkipTrue: 1},
	bpf.JumpIf{Val: abi.SysMprotect, SkipFalse: 3},
	bpf.LoadAbsolute{Off: argsOff + 2*8, Size: 4},
	bpf.JumpIf{Cond: bpf.JumpBitsSet, Val: abi.ProtExec, SkipFalse: 1},
	bpf.RetConstant{Val: uint32(trace)},
	bpf.RetConstant{Val: uint32(Allow)},
)
