package kern

import (
	"io"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

func TestPeek(t *testing.T) {
	var p Peeker
	defer p.Close()
	for _, x := range []struct {
		flags, skip, n int
		want           string
	}{
		{0, 0, 2, "ab"}, {0, 2, 3, "cde"}, {0, 4, 2, "ef"}, {0, 4, 3, ""},
		{unix.O_DIRECT, 0, 2, ""}, {unix.O_DIRECT, 0, 6, ""}, {unix.O_DIRECT, 3, 3, "def"},
	} {
		ends := make([]int, 2)
		if err := unix.Pipe2(ends, x.flags|unix.O_CLOEXEC); err != nil {
			t.Fatal(err)
		}
		r, w := os.NewFile(uintptr(ends[0]), "r"), os.NewFile(uintptr(ends[1]), "w")
		for _, text := range []string{"abc", "def"} {
			if _, err := w.WriteString(text); err != nil {
				t.Fatal(err)
			}
		}
		got := p.Peek(r, x.skip, x.n)
		w.Close()
		if left, _ := io.ReadAll(r); string(got) != x.want || string(left) != "abcdef" {
			t.Errorf("%+v: got %q, and the pipe keeps %q", x, got, left)
		}
		r.Close()
	}
}
