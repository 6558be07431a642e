package cluster

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"mosix/internal/feature"
	"mosix/lab"
)

// TestCompile: a changed header or flag gives a new program, and the same ones give the kept one.
func TestCompile(t *testing.T) {
	_, err := exec.LookPath("cc")
	feature.Unless(t, err)
	t.Chdir(t.TempDir())
	cache := t.TempDir()
	t.Setenv("XDG_CACHE_HOME", cache)
	write := func(name, text string) {
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	write("a.c", "#include \"a.h\"\nint main(void) { return STATUS; }\n")
	for _, c := range []struct {
		header, flag string
		status, kept int
	}{{"1", "-O0", 1, 1}, {"1", "-O0", 1, 1}, {"2", "-O0", 2, 2}, {"2", "-O1", 2, 3}} {
		write("a.h", "#define STATUS "+c.header)
		if err := Compile("a", c.flag, "a.c"); err != nil {
			t.Fatal(err)
		}
		kept, err := os.ReadDir(filepath.Join(cache, "mosix", "cc"))
		if status := lab.ExitCode(exec.Command("./a").Run()); status != c.status || len(kept) != c.kept {
			t.Errorf("%+v: status %d, %d programs are kept, %v", c, status, len(kept), err)
		}
	}
	write("a.h", "")
	if err := Compile("a", "a.c"); err == nil || !strings.Contains(err.Error(), "STATUS") {
		t.Errorf("a wrong source: %v", err)
	}
}
