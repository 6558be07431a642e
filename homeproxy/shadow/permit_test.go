package shadow

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"os"
	"reflect"
	"syscall"
	"testing"

	"mosix/homeproxy"
	"mosix/homeproxy/homeend"
	"mosix/internal/abi"
	"mosix/internal/feature"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/region"
	"mosix/internal/stub"
)

// TestForgedPermits sends process_vm_readv and process_vm_writev with arguments that would copy memory,
// and with random ones. The test process makes the calls that the shadow plans. None may copy a byte.
func TestForgedPermits(t *testing.T) {
	feature.Need(t, feature.ProcessVM)
	page, err := kern.MapAnonymous(int(stub.RegionSize(1)))
	if err != nil {
		t.Fatal(err)
	}
	s := &Shadow{}
	s.Region = &region.Region{B: page, Base: mem.Addr(reflect.ValueOf(page).Pointer()), Slots: 1}
	sl, data, self := &slot{sharedSlot: &stub.Slot{}}, s.Region.SlotData(0)[:mem.PageSize], uint64(os.Getpid())

	// Two valid iovecs lie behind the part of the slot that a plan uses.
	const iovecs, size = 512, 64
	base, r := uint64(s.dataAddr(sl)), rand.New(rand.NewPCG(1, 2))
	for i, word := range []uint64{base + 1024, size, base + 2048, size} {
		binary.LittleEndian.PutUint64(data[iovecs+8*i:], word)
	}
	copy(data[2048:], "a secret")
	for round := range 2000 {
		req := homeproxy.Request{Nr: abi.SysProcessVMReadv + r.Uint32N(2), Args: [6]uint64{self, base + iovecs, 1, base + iovecs + 16, 1}}
		for i := range req.Args {
			if r.IntN(4) == 0 {
				req.Args[i] = r.Uint64() | 1<<30 // as a PID, it is above the largest pid_max
			}
		}
		if r.IntN(2) == 0 {
			req.In = []homeproxy.Blob{{Addr: mem.Addr(req.Args[1+2*r.IntN(2)]), Data: bytes.Clone(data[iovecs:][:32])}}
		}
		j := &job{Call: homeend.Call{Seq: 1, Request: req}}
		if s.plan(sl, j, req, false); len(j.plan.Outs)+len(j.plan.InPlace)+len(j.pre) > 0 {
			t.Fatalf("round %d: the plan is %+v", round, j.plan)
		}
		for _, w := range j.plan.Writes {
			copy(data[w.Off:], w.Data)
		}
		before, a, want := bytes.Clone(data), j.plan.Args, syscall.ESRCH
		if req.Args[0] == self {
			want = syscall.EFAULT
		}
		_, _, got := syscall.Syscall6(uintptr(j.plan.Nr), uintptr(a[0]), uintptr(a[1]), uintptr(a[2]), uintptr(a[3]), uintptr(a[4]), uintptr(a[5]))
		if got != want || !bytes.Equal(data, before) {
			t.Fatalf("round %d, %+v: got %q, want %q and no change of memory", round, req, got, want)
		}
		// Lay answers a repeated request. EFAULT would mean that access is permitted.
		if _, errno := homeproxy.Lay(req, mem.Addr(base), stub.SlotDataSize); errno == 0 || errno == int(kern.EFAULT) {
			t.Fatalf("round %d, %+v: a repeated request gets errno %d", round, req, errno)
		}
	}
}
