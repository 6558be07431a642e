package owner

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestZone(t *testing.T) {
	t.Setenv("TZ", "UTC")
	z := Zone{Path: filepath.Join(t.TempDir(), "localtime")}
	// A zone without changes, in the format of tzfile(5).
	file := func(name string) string {
		return "TZif" + strings.Repeat("\x00", 32) + "\x00\x00\x00\x01\x00\x00\x00\x04\x00\x00\x0e\x10\x00\x00" + name + "\x00"
	}
	if zone, err := z.Read(); zone != time.Local || err != nil {
		t.Errorf("with TZ: %v, %v", zone, err)
	}
	if err := os.Unsetenv("TZ"); err != nil {
		t.Fatal(err)
	}
	for i, c := range []struct {
		content, want string
		fails         bool
	}{{file("AAA"), "AAA", false}, {file("BBB"), "BBB", false}, {"TZ", "BBB", true}, {"TZ", "BBB", false}, {"", "UTC", false}, {file("BBB"), "BBB", false}} {
		err := os.WriteFile(z.Path, []byte(c.content), 0o600)
		if err == nil && c.content == "" {
			err = os.Remove(z.Path)
		}
		if err != nil {
			t.Fatal(err)
		}
		zone, err := z.Read()
		if name, _ := time.Now().In(zone).Zone(); name != c.want || (err != nil) != c.fails {
			t.Errorf("step %d: %s, %v; want %s", i, name, err, c.want)
		}
	}
}
