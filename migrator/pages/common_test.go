package pages

import (
	"fmt"
	"os"
	"testing"

	"mosix/internal/mem"
)

// TestCommon: after fork pages are shared until one of the two processes writes them or ends.
// Received pages that are equal are not written.
func TestCommon(t *testing.T) {
	t.Parallel()
	v := start(t)
	const at, size = 0x200000000000, 4 << 20
	whole := mem.Range{Start: at, End: at + size}
	if err := v.tell(fmt.Sprintf("anon %#x %d 3\nfill %#x %d 1", at, size, at, size)); err != nil {
		t.Fatal(err)
	}
	common := func() []mem.Range {
		all, err := Common(v.cmd.Process.Pid, nil)
		if err != nil {
			t.Fatal(err)
		}
		return mem.Subtract([]mem.Range{whole}, mem.Subtract([]mem.Range{whole}, all))
	}
	if got := common(); len(got) > 0 {
		t.Errorf("before a fork it shares %v", got)
	}
	if err := v.tell(fmt.Sprintf("fork\npoke %#x 99", at+1<<20)); err != nil {
		t.Fatal(err)
	}
	want := []mem.Range{{Start: at, End: at + 1<<20}, {Start: at + 1<<20 + mem.PageSize, End: at + size}}
	if got := common(); fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("after a fork and a write it shares %v, want %v", got, want)
	}
	// The same memory arrives, with one page changed.
	m, err := os.OpenFile(fmt.Sprintf("/proc/%d/mem", v.cmd.Process.Pid), os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	data := make([]byte, size)
	if _, err := m.ReadAt(data, at); err != nil {
		t.Fatal(err)
	}
	data[2<<20]++
	s := &Shelf{}
	s.Zap([]mem.Range{whole})
	if s.Put(v.cmd.Process.Pid, m, []mem.Range{whole}, data) || len(s.Zaps()) > 0 || s.Bytes() > 0 {
		t.Errorf("%d bytes are held, and the target must empty %v", s.Bytes(), s.Zaps())
	}
	want = []mem.Range{want[0], {Start: want[1].Start, End: at + 2<<20}, {Start: at + 2<<20 + mem.PageSize, End: at + size}}
	if got := common(); fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("after one page came back changed it shares %v, want %v", got, want)
	}
	back := make([]byte, size)
	if _, err := m.ReadAt(back, at); err != nil || string(back) != string(data) {
		t.Errorf("what came is not there: %v", err)
	}
	if err := v.tell("reap"); err != nil {
		t.Fatal(err)
	}
	if got := common(); len(got) > 0 {
		t.Errorf("when the child is gone it shares %v", got)
	}
}

// TestWorthKeeping: short runs are dropped only if there are very many, and long ones never.
func TestWorthKeeping(t *testing.T) {
	for each, want := range map[int]int{100: 300, 6000: 12000, 20000: 20000} {
		var runs []mem.Range
		for i := range 3 * each {
			at := mem.Addr(i) << 20
			runs = append(runs, mem.Range{Start: at, End: at + []mem.Addr{1, 5, 16}[i%3]*mem.PageSize})
		}
		if got := len(WorthKeeping(runs)); got != want {
			t.Errorf("%d of %d runs are kept, want %d", got, 3*each, want)
		}
	}
}
