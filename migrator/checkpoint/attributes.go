package checkpoint

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strconv"
	"syscall"

	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/procfs"
	"mosix/internal/stub"
	"mosix/internal/tracer"
)

// Attribute describes a setting of prctl(2) that is neither in an image nor among the Rights.
type Attribute struct {
	Name string

	field    func(*Thread) *uint32 // has the value XOR usual
	get, set []uint64              // the first arguments
	pointer  bool                  // the kernel stores the value at an address, instead of returning it
	usual    uint32
	chosen   func(uint32) uint32 // the part of a value that the thread has chosen; nil: all
}

// Attributes is read by the checkpoint, the restart, the rehearsal and the manual.
var Attributes = []Attribute{
	{Name: "PR_SET_PDEATHSIG", field: func(t *Thread) *uint32 { return &t.DeathSignal }, pointer: true,
		get: []uint64{syscall.PR_GET_PDEATHSIG}, set: []uint64{syscall.PR_SET_PDEATHSIG}},
	{Name: "PR_MCE_KILL", field: func(t *Thread) *uint32 { return &t.MCEKill },
		get: []uint64{syscall.PR_MCE_KILL_GET}, set: []uint64{syscall.PR_MCE_KILL, syscall.PR_MCE_KILL_SET}, usual: syscall.PR_MCE_KILL_DEFAULT},
	speculation("PR_SPEC_STORE_BYPASS", 0),
	speculation("PR_SPEC_INDIRECT_BRANCH", 1),
}

func speculation(name string, which uint64) Attribute {
	const get, set, perThread, disabled = 52, 53, 1, 4 | 8
	return Attribute{Name: name, field: func(t *Thread) *uint32 { return &t.Speculation[which] }, get: []uint64{get, which}, set: []uint64{set, which},
		chosen: func(v uint32) uint32 { return v & disabled * (v & perThread) }}
}

func prctl(first []uint64, last uint64) stub.Call {
	c := stub.Call{Nr: abi.SysPrctl}
	c.Args[copy(c.Args[:], first)] = last
	return c
}

// Ask fills in the Attributes of t from a stopped thread.
func (t *Thread) Ask(of *tracer.Thread) error {
	calls := make([]stub.Call, len(Attributes))
	for i, a := range Attributes {
		if calls[i] = prctl(a.get, 0); a.pointer {
			calls[i] = prctl(a.get, uint64(of.Proc.Region.Addr(stub.ScratchOff+4*i)))
		}
	}
	results, err := of.Batch(calls)
	for i, result := range results {
		a, value := Attributes[i], uint32(result)
		switch {
		case result < 0: // this kernel or processor lacks it
			continue
		case a.pointer:
			value = binary.LittleEndian.Uint32(of.Proc.Region.Scratch()[4*i:])
		case a.chosen != nil:
			value = a.chosen(value)
		}
		*a.field(t) = value ^ a.usual
	}
	return err
}

// Give gives a stopped thread the Attributes of t, as far as this machine has them.
func (t *Thread) Give(to *tracer.Thread) error {
	for _, a := range Attributes {
		if value := *a.field(t); value != 0 {
			if _, err := to.Batch([]stub.Call{prctl(a.set, uint64(value^a.usual))}); err != nil {
				return err
			}
		}
	}
	return nil
}

// Compare returns an error if a stopped thread lacks one of the Attributes of t.
func (t *Thread) Compare(with *tracer.Thread) error {
	var now Thread
	err := now.Ask(with)
	for _, a := range Attributes {
		if want := *a.field(t); err == nil && want != 0 && want != *a.field(&now) {
			err = fmt.Errorf("a thread would lose its %s", a.Name)
		}
	}
	return err
}

// AskSignalOwners returns the SignalOwner of each of these descriptors of a stopped thread, with the PID that the
// thread sees. The thread makes the calls itself, because closing a copy of a descriptor can flush its file.
func AskSignalOwners(of *tracer.Thread, fds []int) (owners []SignalOwner, err error) {
	const size = 8 // struct f_owner_ex
	g := of.Proc.Region
	for some := range slices.Chunk(fds, 1024) {
		var calls []stub.Call
		for i, fd := range some {
			calls = append(calls, tracer.NewCall(syscall.SYS_FCNTL, uint64(fd), syscall.F_GETOWN_EX, uint64(g.Addr(stub.ScratchOff+size*i))),
				tracer.NewCall(syscall.SYS_FCNTL, uint64(fd), syscall.F_GETSIG))
		}
		results, err := of.MustBatch("the owners of its descriptors", calls)
		if err != nil {
			return nil, err
		}
		for i := range some {
			b := g.Scratch()[size*i:]
			owners = append(owners, SignalOwner{int32(binary.LittleEndian.Uint32(b)), id.HomePID(binary.LittleEndian.Uint32(b[4:])), int(results[2*i+1])})
		}
	}
	return owners, nil
}

// LoginUIDOf returns /proc/PID/loginuid, or nil if that is not set.
func LoginUIDOf(pid int) *uint32 {
	text, _ := procfs.Default.Read(pid, "loginuid") // a kernel without audit lacks it
	uid, err := strconv.ParseUint(string(text), 10, 32)
	if err != nil || uid == math.MaxUint32 {
		return nil
	}
	return new(uint32(uid))
}
