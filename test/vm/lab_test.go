package vm

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"mosix/internal/feature"
	"mosix/test/cluster"
	"mosix/test/soak"
)

// TestLabOnOldKernel runs the lab's test of a link profile on the oldest kernel, with only cgroup v2.
func TestLabOnOldKernel(t *testing.T) {
	soak.Only(t, "qemu")
	kernels, err := Kernels()
	feature.Unless(t, err)
	k, err := kernels[0].With("bridge", "veth", "af_packet")
	if err != nil {
		t.Fatal(err)
	}
	root, err := cluster.ModuleRoot()
	if err != nil {
		t.Fatal(err)
	}
	tests := filepath.Join(t.TempDir(), "lab.test")
	build := exec.Command("go", "test", "-c", "-o", tests, "./lab")
	build.Dir, build.Env = root, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("compile the tests of lab: %v\n%s", err, out)
	}
	v, err := Boot(Options{
		Kernel: k, Hostname: "lab", CPU: "max", MiB: 768,
		Programs: map[string]string{"/bin/lab.test": tests, "/bin/sh": "/bin/sh"},
		Files:    map[string][]byte{"/etc/passwd": []byte("root:x:0:0::/root:/bin/sh\n"), "/etc/group": []byte("root:x:0:\n")},
	}, 5*time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := v.Down(); err != nil {
			t.Error(err)
		}
	}()
	out, err := v.Output(Request{Args: []string{"/bin/lab.test", "-test.v", "-test.run=TestProfile"}, Env: []string{"PATH=/bin", "MOSIX_NO_SKIP=1"}, Dir: "/tmp"})
	if err != nil || !bytes.Contains(out, []byte("--- PASS: TestProfile")) {
		t.Errorf("want a test that passes: %v", err)
	}
	t.Logf("Linux %s:\n%s", k.Name, out)
}
