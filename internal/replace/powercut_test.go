package replace

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"mosix/internal/feature"
)

// A copy of the image of a mounted ext4 has what a power cut would leave. Each change must be in it.
func TestPowerCut(t *testing.T) {
	feature.Need(t, feature.Mounts)
	for _, needed := range []string{"mkfs.ext4", "unshare"} {
		_, err := exec.LookPath(needed)
		feature.Unless(t, err)
	}
	_, err := os.Stat("/dev/loop-control")
	feature.Unless(t, err)
	dir := t.TempDir()
	holder := exec.Command("unshare", "-m", "sh", "-ec",
		"mkdir mnt; mkfs.ext4 -q disk 16M >&2; mount -o loop,commit=600,noauto_da_alloc disk mnt; echo; exec cat")
	var said strings.Builder
	holder.Dir, holder.Stderr = dir, &said
	in, err := holder.StdinPipe()
	out, err2 := holder.StdoutPipe()
	if err := errors.Join(err, err2, holder.Start()); err != nil {
		t.Fatal(err)
	}
	end := func() error { return errors.Join(in.Close(), holder.Wait()) }
	if _, err := out.Read(make([]byte, 1)); err != nil {
		t.Fatalf("mount a disk: %v: %s", end(), &said)
	}
	defer end()

	path := filepath.Join(fmt.Sprintf("/proc/%d/cwd/mnt", holder.Process.Pid), "tokens")
	for _, step := range []struct {
		do   func() error
		want string
	}{
		{func() error { return File(path, []byte("first"), 0o600) }, "first"},
		{func() error { return File(path, []byte("second"), 0o600) }, "second"},
		{func() error { return Remove(path) }, "missing"},
	} {
		if err := step.do(); err != nil {
			t.Fatal(err)
		}
		boot := exec.Command("unshare", "-m", "sh", "-ec", "rm -f cut; cp disk cut; mount -o loop cut mnt; cat mnt/tokens 2>/dev/null || printf missing")
		boot.Dir = dir
		if got, err := boot.CombinedOutput(); err != nil || string(got) != step.want {
			t.Errorf("after a power cut the file is %q, want %q: %v", got, step.want, err)
		}
	}
}
