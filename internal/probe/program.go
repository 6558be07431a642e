package probe

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"os"
	"sync"

	"mosix/internal/procfs"
)

// Addresses in a program, and sizes.
const (
	codeBase    = 0x400000
	controlAddr = 0x10000000  // struct control, the samples, and then the data of a Program
	MemoryAddr  = 0x100000000 // memory that Process.Watch writes to
	codeMax     = 2048
	maxSamples  = 16000 // maximum number of samples in an answer
	pageSize    = 4096
)

// Values of request.Op.
const (
	opCalls = iota // repeat steps
	opFill         // fill memory with random numbers
	opWatch        // look for gaps, times in which the program did not run
)

const (
	exitNoVDSO = 3 // exit status of a program that has no vDSO
	tooLong    = 1 // answer.Bad if a watch timed out before SIGUSR1 arrived
)

// control is the structure at controlAddr. The assembly uses its fields. The samples follow it.
type control struct {
	Clock                int64 // offset of clock_gettime in the vDSO; at its start the program makes this an address
	Stop                 int64 // 1: SIGUSR1 has arrived
	Seconds, Nanoseconds int64
	Began                int64 // clock value at the start of a watch

	Handler, Flags, Restorer, Blocked uint64 // struct sigaction

	Ask  request
	Tell answer
}

// request is the program's input. The meaning of most fields depends on Op.
type request struct {
	Op         int64
	First, End uint64 // address range of the steps, or of the memory to fill or write
	Count      int64  // repetitions; for a watch, nanoseconds between two writes to pages (0: none)
	Pause      int64  // time to compute before each repetition; for a watch, the shortest gap that counts
	Until      int64  // a watch ends after this time at the latest
}

const requestSize = 6 * 8

// answer is the program's output, followed by the samples.
type answer struct {
	Samples int64
	Sum     uint64
	Bad     uint64 // address of a step with a wrong result, or tooLong
	Result  int64  // the wrong result
}

// step is a Call as the assembly reads it.
type step struct {
	Nr                        uint64
	Args                      [6]uint64
	Child                     uint64 // address of the child's first step; 0: the call makes no child
	Low, High                 int64
	SumAt, SumSize, SumStride uint64
	Vary, Add, Mask           uint64 // Vary is the address of the argument to change; see type Vary
}

// Call is a system call with the range of its expected results.
type Call struct {
	Nr        uintptr
	Args      [6]uint64
	Low, High int64  // the result must be in this range
	Child     []Call // calls that the child of a fork makes; the last call must end the child
	Sum       Sum
	Vary      Vary
}

// Sum selects the data that a call adds to the checksum in the answer. The program adds eight bytes
// every Stride bytes, within the Size bytes at address At. If Size is 0, the result of the call is
// the size, as for read.
type Sum struct{ At, Size, Stride uint64 }

// Vary adds Add to argument number Arg after each call. Only the bits in Mask change.
type Vary struct {
	Arg       int
	Add, Mask uint64
}

// Calls is a list of calls in a Program.
type Calls struct{ first, end uint64 }

// Program collects the data and calls of a program, which Save writes to a file.
type Program struct {
	data []byte // content of the memory at dataAddr
	room uint64 // bytes of zeroed memory at roomAddr
}

const dataAddr = controlAddr + 1<<17 // the data follow control and the samples

// roomAddr is where zeroed memory begins. The data must end before it.
const roomAddr = dataAddr + 1<<24

// New returns an empty program.
func New() *Program { return &Program{} }

// Data adds b and returns its address, a multiple of align.
func (p *Program) Data(b []byte, align int) uint64 {
	for len(p.data)%align != 0 {
		p.data = append(p.data, 0)
	}
	at := dataAddr + uint64(len(p.data))
	p.data = append(p.data, b...)
	return at
}

// Text adds a NUL-terminated string and returns its address.
func (p *Program) Text(s string) uint64 { return p.Data(append([]byte(s), 0), 1) }

// Words adds numbers, such as an argv, and returns their address.
func (p *Program) Words(v ...uint64) uint64 {
	var b []byte
	for _, w := range v {
		b = binary.LittleEndian.AppendUint64(b, w)
	}
	return p.Data(b, 8)
}

// Room returns the address of size zeroed bytes, aligned to a page.
func (p *Program) Room(size uint64) uint64 {
	at := roomAddr + p.room
	p.room += (size + pageSize - 1) &^ (pageSize - 1)
	return at
}

// Calls adds a list of calls.
func (p *Program) Calls(calls ...Call) Calls {
	steps := make([]step, len(calls))
	for i, c := range calls {
		steps[i] = step{Nr: uint64(c.Nr), Args: c.Args, Low: c.Low, High: c.High, SumAt: c.Sum.At, SumSize: c.Sum.Size, SumStride: max(c.Sum.Stride, 8)}
		if len(c.Child) > 0 {
			steps[i].Child = p.Calls(c.Child...).first
		}
	}
	at := p.Data(nil, 8)
	for i, c := range calls {
		if c.Vary.Mask != 0 {
			steps[i].Vary, steps[i].Add, steps[i].Mask = at+uint64(i)*uint64(stepSize)+8+8*uint64(c.Vary.Arg), c.Vary.Add, c.Vary.Mask
		}
	}
	p.Data(encode(steps), 8)
	return Calls{at, at + uint64(len(steps))*uint64(stepSize)}
}

// encode returns v, which has a fixed size, as the program has it in memory.
func encode(v any) []byte {
	var b bytes.Buffer
	if err := binary.Write(&b, binary.LittleEndian, v); err != nil {
		panic(err) // v has a type without a fixed size
	}
	return b.Bytes()
}

// AnyResult returns the values of Call.Low and Call.High that accept every result.
func AnyResult() (low, high int64) { return math.MinInt64, math.MaxInt64 }

// Save writes the program to a new file. memory is the size of the memory at MemoryAddr.
func (p *Program) Save(path string, memory uint64) error {
	if dataAddr+uint64(len(p.data)) > roomAddr {
		return fmt.Errorf("write the program %s: it has %d bytes of data, which is too much", path, len(p.data))
	}
	clock, err := clockOffset()
	if err != nil {
		return err
	}
	const restorer, restart = 0x04000000, 0x10000000 // SA_RESTORER, SA_RESTART
	data := make([]byte, dataAddr-controlAddr, dataAddr-controlAddr+len(p.data))
	text, handler := machineCode()
	copy(data, encode(control{Clock: clock, Handler: codeBase + handler, Flags: restorer | restart, Restorer: codeBase + handler}))
	data = append(data, p.data...)
	segments := []elf.Prog64{
		{Type: uint32(elf.PT_LOAD), Flags: uint32(elf.PF_R | elf.PF_X), Off: pageSize, Vaddr: codeBase, Filesz: uint64(len(text)), Memsz: uint64(len(text)), Align: pageSize},
		{Type: uint32(elf.PT_LOAD), Flags: uint32(elf.PF_R | elf.PF_W), Off: 2 * pageSize, Vaddr: controlAddr, Filesz: uint64(len(data)), Memsz: roomAddr + p.room - controlAddr, Align: pageSize},
		{Type: uint32(elf.PT_GNU_STACK), Flags: uint32(elf.PF_R | elf.PF_W), Align: 16},
	}
	if memory > 0 {
		segments = append(segments, elf.Prog64{Type: uint32(elf.PT_LOAD), Flags: uint32(elf.PF_R | elf.PF_W), Vaddr: MemoryAddr, Memsz: memory, Align: pageSize})
	}
	header := elf.Header64{
		Ident: [elf.EI_NIDENT]byte{0x7f, 'E', 'L', 'F', byte(elf.ELFCLASS64), byte(elf.ELFDATA2LSB), byte(elf.EV_CURRENT)},
		Type:  uint16(elf.ET_EXEC), Machine: uint16(elf.EM_X86_64), Version: uint32(elf.EV_CURRENT),
		Entry: codeBase, Phoff: 64, Ehsize: 64, Phentsize: 56, Phnum: uint16(len(segments)), Shentsize: 64,
	}
	file := make([]byte, 2*pageSize, 2*pageSize+len(data))
	copy(file, append(encode(header), encode(segments)...))
	copy(file[pageSize:], text)
	if err := os.WriteFile(path, append(file, data...), 0o700); err != nil {
		return fmt.Errorf("write a program to measure: %w", err)
	}
	return nil
}

// clockOffset returns the offset of clock_gettime in the vDSO of this kernel.
var clockOffset = sync.OnceValues(func() (int64, error) {
	at, err := findClock()
	if err != nil {
		return 0, fmt.Errorf("find clock_gettime in the vDSO: %w", err)
	}
	return at, nil
})

func findClock() (int64, error) {
	areas, err := procfs.Default.Maps(os.Getpid())
	if err != nil {
		return 0, err
	}
	for _, a := range areas {
		if a.Name != "[vdso]" {
			continue
		}
		f, err := os.Open("/proc/self/mem")
		if err != nil {
			return 0, err
		}
		defer f.Close()
		image := make([]byte, a.Range.End-a.Range.Start)
		if _, err := f.ReadAt(image, int64(a.Range.Start)); err != nil {
			return 0, err
		}
		e, err := elf.NewFile(bytes.NewReader(image))
		if err != nil {
			return 0, err
		}
		symbols, err := e.DynamicSymbols()
		if err != nil {
			return 0, err
		}
		for _, s := range symbols {
			if s.Name == "__vdso_clock_gettime" {
				return int64(s.Value), nil
			}
		}
	}
	return 0, errors.New("this kernel has no vDSO with that symbol")
}
