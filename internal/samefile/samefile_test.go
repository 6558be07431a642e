package samefile

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"mosix/test/wait"
)

// file makes an old file with random bytes in a directory that counts as one of programs.
func file(t *testing.T, dir, name string, seed uint64, size int) (string, []byte) {
	t.Helper()
	b := make([]byte, size)
	r := rand.NewChaCha8([32]byte{byte(seed)})
	_, _ = r.Read(b)
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, b, 0o644); err != nil {
		t.Fatal(err)
	}
	return path, b
}

// programs returns a directory that every user can read and that counts as one of programs.
func programs(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for d := dir; d != "/"; d = filepath.Dir(d) {
		if fi, err := os.Stat(d); err == nil && fi.Mode().Perm()&1 == 0 {
			if err := os.Chmod(d, 0o755); err != nil {
				t.Fatal(err)
			}
		}
	}
	old := places
	places = []string{dir + "/"}
	t.Cleanup(func() { places = old })
	hurry(t)
	return dir
}

// TestTwin: only the equal pieces of a public file of the same size are read.
func TestTwin(t *testing.T) {
	const off, size = 4096, 2*Piece + 5000
	path, data := file(t, programs(t), "lib.so", 1, size)
	data[off+Piece] ^= 1 // the other node's file
	sums, err := SumsAt(bytes.NewReader(data), off, size-off)
	if err != nil || len(sums) != 3 {
		t.Fatalf("%d checksums, %v", len(sums), err)
	}
	equal := func(path string, size uint64) (all []int) {
		twin := OpenTwin(path, size)
		defer twin.Close()
		for i, sum := range sums {
			want := data[off+i*Piece : min(off+(i+1)*Piece, len(data))]
			if b := make([]byte, len(want)); twin.Read(b, uint64(off+i*Piece), sum) && bytes.Equal(b, want) {
				all = append(all, i)
			} else if twin.Read(b, uint64(off+i*Piece), sum) {
				t.Errorf("piece %d is taken although it differs", i)
			}
		}
		return all
	}
	if got := equal(path, size); !slices.Equal(got, []int{0, 2}) {
		t.Errorf("the pieces %v are equal, want 0 and 2", got)
	}
	elsewhere, _ := file(t, t.TempDir(), "lib.so", 1, size)
	if equal(path, size+1) != nil || equal(elsewhere, size) != nil || equal("", size) != nil {
		t.Error("a file of another size, or outside the directories of programs, is read")
	}
	if err := os.Chmod(path, 0o640); err != nil || equal(path, size) != nil {
		t.Errorf("a private file is read, %v", err)
	}
}

// hurry trusts the times of files after 50 ms: the file systems of tests count them exactly.
func hurry(t *testing.T) {
	settled = 50 * time.Millisecond
	t.Cleanup(func() { settled = Settled })
}

// sumsOf returns the sums of all pieces of the file at path, once its times can be trusted.
func sumsOf(t *testing.T, path string) (pieces []uint64, sums []Sum, size uint64) {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	fi, err := f.Stat()
	if err != nil {
		t.Fatal(err)
	}
	for p := range (fi.Size() + Piece - 1) / Piece {
		pieces = append(pieces, uint64(p))
	}
	wait.For(t, "the file settles", func() bool {
		var ok bool
		sums, _, ok = new(Book).Sums(f, pieces)
		return ok
	})
	return pieces, sums, uint64(fi.Size())
}

// TestCopy copies what two files have in common: one piece differs, and the last one is short.
func TestCopy(t *testing.T) {
	dir := programs(t)
	theirs, want := file(t, dir, "theirs", 1, 3*Piece+100)
	mine, b := file(t, dir, "mine", 1, 3*Piece+100)
	b[Piece] ^= 1
	if err := os.WriteFile(mine, b, 0o644); err != nil {
		t.Fatal(err)
	}
	pieces, sums, size := sumsOf(t, theirs)
	sumsOf(t, mine)
	var book Book
	for range 2 { // the second time from memory
		got := make([]byte, size)
		common, err := book.Copy(mine, size, pieces, sums, func(off uint64, data []byte) error {
			copy(got[off:], data)
			return nil
		})
		if err != nil || !slices.Equal(common, []uint64{0, 2, 3}) {
			t.Fatalf("the pieces %v are common, %v; want 0, 2 and 3", common, err)
		}
		if !bytes.Equal(got[:Piece], want[:Piece]) || !bytes.Equal(got[2*Piece:], want[2*Piece:]) {
			t.Error("a common piece has other bytes")
		}
	}
	if _, err := book.Copy(mine, size, []uint64{0, 0}, sums[:2], nil); err == nil {
		t.Error("a piece can be asked for twice")
	}
	if common, _ := book.Copy(mine, size+1, pieces, sums, nil); common != nil {
		t.Errorf("a file of another size has the pieces %v in common", common)
	}
	// Written again, at the same size: what the book remembers is void.
	if err := os.WriteFile(mine, make([]byte, size), 0o644); err != nil {
		t.Fatal(err)
	}
	sumsOf(t, mine)
	if common, _ := book.Copy(mine, size, pieces, sums, nil); common != nil {
		t.Errorf("a file of zeros has the pieces %v in common", common)
	}
}

// TestPrivateFiles: another node cannot find out by its sums what is in a file that not every user
// can read, or in one that is no program.
func TestPrivateFiles(t *testing.T) {
	dir := programs(t)
	shut := filepath.Join(dir, "shut")
	if err := os.Mkdir(shut, 0o700); err != nil {
		t.Fatal(err)
	}
	secret, _ := file(t, dir, "secret", 2, 1000)
	hidden, _ := file(t, shut, "hidden", 2, 1000)
	outside, _ := file(t, t.TempDir(), "outside", 2, 1000)
	open, _ := file(t, dir, "open", 2, 1000)
	link := filepath.Join(dir, "link")
	if err := os.Symlink(secret, link); err != nil {
		t.Fatal(err)
	}
	pieces, sums, size := sumsOf(t, open)
	if err := os.Chmod(secret, 0o640); err != nil {
		t.Fatal(err)
	}
	sumsOf(t, secret)
	none := func(uint64, []byte) error { return nil }
	if common, err := new(Book).Copy(open, size, pieces, sums, none); len(common) != 1 || err != nil {
		t.Fatalf("an equal file that all can read has the pieces %v in common, %v", common, err)
	}
	inner, way := filepath.Join(shut, "inner"), filepath.Join(dir, "way")
	if err := errors.Join(os.Mkdir(inner, 0o755), os.Symlink(inner, way)); err != nil {
		t.Fatal(err)
	}
	behind, _ := file(t, inner, "behind", 2, 1000)
	sumsOf(t, behind)
	for _, path := range []string{secret, hidden, behind, way + "/behind", outside, link, dir, shut + "/../open", "open", "", dir + "/none"} {
		if common, err := new(Book).Copy(path, size, pieces, sums, none); len(common) > 0 || err != nil {
			t.Errorf("%q has the pieces %v in common, %v", path, common, err)
		}
	}
}

// TestFreshFile: a file that has just been written is not compared, because its times cannot show
// the next write.
func TestFreshFile(t *testing.T) {
	path, _ := file(t, t.TempDir(), "fresh", 3, 1000)
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, _, ok := new(Book).Sums(f, []uint64{0}); ok {
		t.Error("a file that was written just now has sums")
	}
	hurry(t)
	sumsOf(t, path)
	if _, _, ok := new(Book).Sums(f, []uint64{1}); ok {
		t.Error("a piece behind the end of the file has a sum")
	}
}

// TestBookIsBounded: the book forgets files when it has too many sums.
func TestBookIsBounded(t *testing.T) {
	hurry(t)
	path, _ := file(t, t.TempDir(), "many", 4, 10*Piece)
	pieces, _, _ := sumsOf(t, path)
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	b := &Book{files: map[key]*known{{ino: 1}: {}}, count: mostSums - 5}
	if _, _, ok := b.Sums(f, pieces); !ok || b.count != 10 || len(b.files) != 1 {
		t.Errorf("%v, the book has %d sums of %d files; want 10 of one", ok, b.count, len(b.files))
	}
	if _, _, ok := b.Sums(f, pieces[:4]); !ok || b.count != 10 {
		t.Errorf("%v, asking again leaves %d sums; want 10", ok, b.count)
	}
}

func TestMounts(t *testing.T) {
	ms := Mounts{"/data/big/", "/data"}
	for path, want := range map[string]string{"/data/x": "/data", "/data/big/x": "/data/big", "/database/x": "", "/data/../etc/passwd": "", "": ""} {
		if got := ms.Of(path); got != want {
			t.Errorf("%q is in %q, want %q", path, got, want)
		}
	}
	dir := programs(t)
	if err := os.Symlink("/etc", dir+"/link"); err != nil {
		t.Fatal(err)
	}
	if f := (Mounts{dir}).Open(dir + "/link/passwd"); f != nil {
		t.Error("a link leads out of the mount")
	}
}

// TestWhole: guests get one read-only copy of an equal file, which keeps its content, and none of another file.
func TestWhole(t *testing.T) {
	const size = 2*Piece + 5
	path, want := file(t, programs(t), "cc1", 1, size)
	time.Sleep(2 * settled)
	var b Book
	f := open(path)
	defer f.Close()
	sums, _, _ := b.Sums(f, []uint64{0, 1, 2})
	if b.Whole("x", path, size, sums[:2]) != nil || b.Whole("x", path, size, []Sum{sums[0], sums[0], sums[2]}) != nil {
		t.Error("a copy although a sum is missing or wrong")
	}
	for range 2 {
		whole, got := b.Whole("x", path, size, sums), make([]byte, size)
		if _, err := whole.ReadAt(got, 0); err != nil || !bytes.Equal(got, want) || whole.Truncate(0) == nil {
			t.Errorf("the copy differs, or can be changed: %v", err)
		}
		whole.Close()
		file(t, filepath.Dir(path), "cc1", 2, size)
	}
}
