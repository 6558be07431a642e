package guest

import (
	"fmt"
	"slices"
	"testing"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/mem"
)

// confirmer is a home that describes the owed calls.
type confirmer struct {
	noHome
	calls []string
	last  id.Seq
	ret   int64
}

func (h *confirmer) Call(_ id.HomePID, seq id.Seq, req homeproxy.Request, _ bool) {
	for i, r := range append([]homeproxy.Request{req}, req.Then...) {
		text := fmt.Sprint(r.Args[1])
		if len(r.In) > 0 {
			text = fmt.Sprintf("%s at %d", r.In[0].Data, r.Args[3])
		}
		h.last, h.ret = seq+id.Seq(i), int64(r.Args[2])
		h.calls = append(h.calls, fmt.Sprintf("%d: %s %d %s", h.last, homeproxy.Lookup(r.Nr).Name, r.Args[0], text))
	}
}

func putWords(b []byte, off int, words ...uint64) {
	for i, w := range words {
		le.PutUint64(b[off+8*i:], w)
	}
}

func formerGuest() (*Guest, *confirmer) {
	home := &confirmer{}
	return lonelyGuest(home), home
}

// TestFormerLogs: the calls that an agent of layout 6 has left are made in their order, and those in
// flight under their serial numbers.
func TestFormerLogs(t *testing.T) {
	const tables, data = formerExtents + mem.PageSize, formerExtents + 9*mem.PageSize
	for name, x := range map[string]struct {
		write func(b []byte)
		want  []string
	}{
		"stream": {func(b []byte) { // buffer 1 is in flight, and the guest has appended a byte to buffer 0
			putWords(b, formerStream, 0|3<<1|1<<21|1<<41, 0, 8, 0, 0, owingThread, abi.SysWrite, 5)
			copy(b[formerStream+mem.PageSize+formerBuffer:], "abc")
			copy(b[formerStream+mem.PageSize:], "de")
			putWords(b, formerWindow, 0, 2<<1|1, formerStream+mem.PageSize)
		}, []string{"8: write 5 bc at 0", "9: write 5 de at 0"}},
		"extents": {func(b []byte) { // buffer 0 is in flight
			putWords(b, formerWindow, 0, 1<<1)
			putWords(b, formerExtents+64, 1, 5, 1, 1, 4, owingThread, owingThread, 0, 0, 2)
			putWords(b, tables, abi.SysPwrite64|5<<32, 0, 100, abi.SysWrite|6<<32, 3, 0)
			putWords(b, tables+4*mem.PageSize, abi.SysPwrite64|5<<32, 0, 7)
			copy(b[data:], "abcde")
			copy(b[data+2*formerBuffer:], "f")
		}, []string{"4: pwrite64 5 bc at 101", "5: write 6 de at 0", "6: pwrite64 5 f at 7"}},
		"close and position": {func(b []byte) {
			putWords(b, formerClose, owingThread, 3, 9)
			putWords(b, formerPositions+8*10, 4+1, 77)
		}, []string{"3: close 9 0", "4: lseek 4 77"}},
	} {
		g, home := formerGuest()
		x.write(g.Region.B)
		if err := g.Adopt(); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		for range 5 {
			g.Result(owingThread, home.last, homeproxy.Result{Ret: home.ret})
		}
		if !slices.Equal(home.calls, x.want) || g.Region.B[formerWindow+8]&1 != 0 {
			t.Errorf("%s: home gets %q, want %q; the window must be closed", name, home.calls, x.want)
		}
	}
}

// FuzzFormerLogs: a guest can write anything into these logs.
func FuzzFormerLogs(f *testing.F) {
	f.Add([]byte{2}, []byte{0, 0, 0, 0, 0, 0, 0, 0, 2}, []byte{1}, []byte{1})
	f.Fuzz(func(t *testing.T, stream, window, state, table []byte) {
		g, _ := formerGuest()
		for off, b := range map[int][]byte{formerStream: stream, formerWindow: window, formerExtents + 64: state, formerExtents + mem.PageSize: table} {
			copy(g.Region.B[off:][:1024], b)
		}
		if g.inheritLogsLocked() == nil && g.recoverLocked() == nil {
			g.table.Resume()
		}
	})
}
