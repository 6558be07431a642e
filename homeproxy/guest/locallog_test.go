package guest

import (
	"testing"

	"mosix/homeproxy"
)

// TestLocalLog: the next agent finds the position that the program knows of.
func TestLocalLog(t *testing.T) {
	stat := make([]byte, 144)
	le.PutUint64(stat[48:], 3)
	l := make(localLog, localLogSize)
	copy(l.content(), "abc")
	l.open(&localFile{tid: 100, LocalFile: homeproxy.LocalFile{OpenFile: homeproxy.NewOpenFile(&homeproxy.File{Stat: stat}), FD: 3, Path: "doc"}})
	before := int64(localClosed)
	for nid, at := range []int64{0, 2, localClosed} { // open, read, close
		for _, waits := range []bool{true, false} {
			l.move(uint64(nid+1), at)
			want, got := at, int64(localClosed)
			if waits {
				want = before
			}
			if f := l.read(func(uint64) bool { return waits }); f != nil {
				if got = f.At; f.tid != 100 || f.FD != 3 || f.Path != "doc" || string(f.Content) != "abc" {
					t.Errorf("the log has %+v", f)
				}
			}
			if got != want {
				t.Errorf("call %d, unanswered %t: position %d, want %d", nid, waits, got, want)
			}
		}
		before = at
	}
}

// FuzzLocalLog: a guest can write anything into its log.
func FuzzLocalLog(f *testing.F) {
	for _, size := range []uint64{3, homeproxy.MaxLocalFile + 1, 1 << 63} {
		b := make(localLog, localPathOff)
		b.set(localState, 1)
		b.set(localStatSize, 144)
		b.set(localPathSize, size)
		le.PutUint64(b[localStatOff+48:], size)
		f.Add([]byte(b))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		l := make(localLog, localLogSize)
		copy(l, b)
		if file := l.read(func(uint64) bool { return false }); file != nil && (file.At < 0 || int64(len(file.Content)) != file.Size()) {
			t.Errorf("position %d in %d of %d bytes", file.At, len(file.Content), file.Size())
		}
	})
}
