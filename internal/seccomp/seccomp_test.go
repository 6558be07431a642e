package seccomp

import (
	"encoding/binary"
	"math/rand/v2"
	"reflect"
	"runtime"
	"slices"
	"syscall"
	"testing"

	"golang.org/x/net/bpf"
)

// draw returns a random filter for getppid. It allows the call, or fails it with a computed error.
func draw(r *rand.Rand) []byte {
	code := []bpf.Instruction{bpf.LoadAbsolute{Size: 4}, bpf.JumpIf{Val: syscall.SYS_GETPPID, SkipTrue: 1}, bpf.RetConstant{Val: uint32(Allow)}, bpf.StoreScratch{N: 3}}
	ops := []bpf.ALUOp{bpf.ALUOpAdd, bpf.ALUOpSub, bpf.ALUOpMul, bpf.ALUOpOr, bpf.ALUOpAnd, bpf.ALUOpXor, bpf.ALUOpDiv, bpf.ALUOpShiftLeft, bpf.ALUOpShiftRight}
	for left := 1 + r.IntN(30); left > 0; left-- {
		skip := func() uint8 { return uint8(r.IntN(left)) }
		k, test := r.Uint32()>>r.IntN(32), bpf.JumpTest(r.IntN(8))
		all := []bpf.Instruction{
			bpf.LoadAbsolute{Off: argsOff + 4*r.Uint32N(12), Size: 4}, bpf.LoadAbsolute{Off: 4, Size: 4}, bpf.LoadExtension{Num: bpf.ExtLen},
			bpf.LoadConstant{Dst: bpf.Register(r.IntN(2)), Val: k}, bpf.TAX{}, bpf.TXA{}, bpf.NegateA{},
			bpf.StoreScratch{Src: bpf.Register(r.IntN(2)), N: 3}, bpf.LoadScratch{Dst: bpf.Register(r.IntN(2)), N: 3},
			bpf.ALUOpConstant{Op: ops[r.IntN(6)], Val: k}, bpf.ALUOpConstant{Op: ops[6+r.IntN(3)], Val: 1 + k%31}, bpf.ALUOpX{Op: ops[r.IntN(6)]},
			bpf.JumpIf{Cond: test, Val: k, SkipTrue: skip(), SkipFalse: skip()}, bpf.JumpIfX{Cond: test, SkipTrue: skip(), SkipFalse: skip()},
			bpf.Jump{Skip: uint32(skip())},
		}
		code = append(code, all[r.IntN(len(all))])
	}
	return Encode(append(code, bpf.JumpIf{Cond: bpf.JumpBitsSet, Val: 3 << r.IntN(30), SkipTrue: 1}, bpf.RetConstant{Val: uint32(Allow)},
		bpf.ALUOpConstant{Op: bpf.ALUOpAnd, Val: 0x1fff}, bpf.ALUOpConstant{Op: bpf.ALUOpOr, Val: uint32(errno) | 1}, bpf.RetA{})...)
}

// install adds a filter to this thread.
func install(program []byte) error {
	const noNewPrivs, filter, header = 38, 2, 16
	b, err := syscall.Mmap(-1, 0, header+len(program), syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_PRIVATE|syscall.MAP_ANON)
	if err != nil {
		return err
	}
	at := reflect.ValueOf(b).Pointer()
	binary.LittleEndian.PutUint16(b, uint16(len(program)/instructionSize))
	binary.LittleEndian.PutUint64(b[8:], uint64(at+header))
	copy(b[header:], program)
	for _, a := range [][3]uintptr{{noNewPrivs, 1}, {syscall.PR_SET_SECCOMP, filter, at}} {
		if _, _, e := syscall.RawSyscall6(syscall.SYS_PRCTL, a[0], a[1], a[2], 0, 0, 0); e != 0 {
			return e
		}
	}
	return syscall.Munmap(b)
}

// TestAgreesWithTheKernel installs random filters in threads of this process, and makes calls.
func TestAgreesWithTheKernel(t *testing.T) {
	seen := map[bool]int{}
	for seed := range uint64(300) {
		done := make(chan struct{})
		go func() {
			defer close(done)
			runtime.LockOSThread() // the thread ends with this goroutine
			r := rand.New(rand.NewPCG(seed, 1))
			var programs Programs
			for range 3 {
				programs = slices.Insert(programs, 0, draw(r))
				f, err := Parse(programs)
				if err == nil {
					err = install(programs[0])
				}
				if err != nil {
					t.Errorf("seed %d: %v", seed, err)
					return
				}
				for range 20 {
					var a [6]uint64
					for i := range a {
						a[i] = r.Uint64() >> r.IntN(64)
					}
					_, _, got := syscall.RawSyscall6(syscall.SYS_GETPPID, uintptr(a[0]), uintptr(a[1]), uintptr(a[2]), uintptr(a[3]), uintptr(a[4]), uintptr(a[5]))
					v := f.Judge(syscall.SYS_GETPPID, a)
					seen[v.Allows()]++
					// Go takes -4095 for a result.
					if n, _ := v.Errno(); n%4095 != int(got) || !v.Allows() && f.Always(syscall.SYS_GETPPID) {
						t.Errorf("seed %d, arguments %x: the kernel says %d, Judge %#x", seed, a, got, v)
						return
					}
				}
			}
		}()
		<-done
	}
	if seen[true] < 1000 || seen[false] < 1000 {
		t.Errorf("%d calls were allowed, and %d not", seen[true], seen[false])
	}
}

func TestInstructionPointer(t *testing.T) {
	if _, err := Parse(Programs{Encode(bpf.LoadAbsolute{Off: pointerOff + 4, Size: 4}, bpf.RetA{})}); err == nil {
		t.Error("a filter that reads the instruction pointer was accepted")
	}
}

func FuzzParse(f *testing.F) {
	f.Add(NoExecutable, uint32(syscall.SYS_MMAP), uint64(syscall.PROT_EXEC))
	for seed := range uint64(20) {
		f.Add(draw(rand.New(rand.NewPCG(seed, 2))), uint32(syscall.SYS_GETPPID), seed)
	}
	f.Fuzz(func(t *testing.T, program []byte, nr uint32, a uint64) {
		if filter, err := Parse(Programs{program}); err == nil && filter.Always(nr) && !filter.Judge(nr, [6]uint64{a, a, a, a, a, a}).Allows() {
			t.Error("a call that is always allowed was forbidden")
		}
	})
}
