package homeproxy

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// TestSeek compares Seek with the kernel's lseek.
func TestSeek(t *testing.T) {
	const size = 1000
	name := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(name, make([]byte, size), 0o600); err != nil {
		t.Fatal(err)
	}
	file, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	stat := make([]byte, sizeStat)
	binary.LittleEndian.PutUint64(stat[48:], size)
	known := &File{Stat: stat}
	numbers := []int64{0, 1, -1, 10, -10, size, -size, -size - 1, 1 << 31, 1 << 40, 1<<63 - 1, -1 << 63}
	for _, at := range []int64{0, 10, size, 1 << 20} {
		for whence := range uint64(6) {
			for _, off := range numbers {
				if _, err := file.Seek(at, 0); err != nil {
					t.Fatal(err)
				}
				want, err := syscall.Seek(int(file.Fd()), off, int(whence))
				got, ok := known.Seek([6]uint64{3, uint64(off), whence}, at)
				if ok && (got != want || err != nil) || !ok && err == nil && whence <= seekEnd && want <= size {
					t.Errorf("lseek(%d, %d) at %d returns %d, want %d, %v; answered %v", off, whence, at, got, want, err, ok)
				}
			}
		}
	}
}

func TestSharesPosition(t *testing.T) {
	for _, nr := range []uint32{nrFork, nrVfork, nrClone, nrClone3, nrSendmsg, nrSendmmsg, nrPidfdGetfd} {
		if _, all := Shares(nr, [6]uint64{}); !all {
			t.Errorf("%s may share every position", Lookup(nr).Name)
		}
	}
}
