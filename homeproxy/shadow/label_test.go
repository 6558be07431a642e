package shadow

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"mosix/internal/procfs"
)

// TestConfinedThreadHasNoView: hosts cache no answers about names for a thread whose rules can change unnoticed.
func TestConfinedThreadHasNoView(t *testing.T) {
	fs := procfs.FS{Root: t.TempDir()}
	task := fs.Path(1, "task", "1")
	for label, want := range map[string]error{
		"unconfined\n": nil, "unconfined_u:unconfined_r:unconfined_t:s0\x00": nil,
		"docker-default (enforce)\n": errConfined, "system_u:system_r:container_t:s0\x00": errConfined,
	} {
		must := func(err error) {
			if err != nil {
				t.Fatal(err)
			}
		}
		must(errors.Join(os.RemoveAll(task), os.MkdirAll(filepath.Join(task, "attr"), 0o700)))
		must(os.WriteFile(filepath.Join(task, "attr", "current"), []byte(label), 0o600))
		for _, name := range []string{"status", "ns"} {
			must(os.Symlink("/proc/self/"+name, filepath.Join(task, name)))
		}
		if _, err := rightsOf(fs, 1, 1); !errors.Is(err, want) {
			t.Errorf("with the label %q: %v, want %v", label, err, want)
		}
	}
}
