package vm

import (
	_ "embed" // container.sh
	"encoding/json"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"mosix/internal/feature"
	"mosix/test/cluster"
	"mosix/test/soak"
)

//go:embed testdata/container.sh
var containerScript string

// bootForLabs starts the oldest kernel with mosix and a few tools, but without Go. In real time, one
// emulated processor is so slow for three agents that each move would exceed max_freeze.
func bootForLabs(t *testing.T) *VM {
	t.Helper()
	kernels, err := Kernels()
	feature.Unless(t, err)
	k, err := kernels[0].With("bridge", "veth")
	if err != nil {
		t.Fatal(err)
	}
	bin, err := cluster.Programs()
	if err != nil {
		t.Fatal(err)
	}
	programs := map[string]string{"/bin/mosixctl": filepath.Join(bin, "mosixctl"), "/bin/mosixd": filepath.Join(bin, "mosixd")}
	for _, name := range strings.Fields("sh cat mkdir mount umount unshare gzip mawk sha256sum") {
		programs["/bin/"+name], err = exec.LookPath(name)
		feature.Unless(t, err)
	}
	v, err := Boot(Options{
		Kernel: k, Hostname: "lab", CPU: Emulated, MiB: 3072, Programs: programs, OwnTime: true,
		Files: map[string][]byte{"/etc/passwd": []byte("root:x:0:0::/root:/bin/sh\n"), "/etc/group": []byte("root:x:0:\n")},
	}, 5*time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := v.Down(); err != nil {
			t.Error(err)
		}
	})
	return v
}

// TestContainerWithCgroup2 runs labs and the demo where the root of the cgroup namespace has processes.
func TestContainerWithCgroup2(t *testing.T) {
	soak.Only(t, "qemu")
	v := bootForLabs(t)
	shell := func(t *testing.T, args ...string) string {
		t.Helper()
		out, err := v.Output(Request{Args: append([]string{"/bin/sh", "-ec"}, args...), Env: []string{"PATH=/bin"}, Dir: "/"})
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return string(out)
	}
	t.Run("the machine's processes stay", func(t *testing.T) {
		got := shell(t, "mosixctl lab up --nodes 1 --cpus 0.5 >&2; cat /proc/1/cgroup; mosixctl lab down >&2")
		if got != "0::/\n" {
			t.Errorf("the init is in %q", got)
		}
	})
	for _, c := range []struct{ name, script, want string }{
		{"the last lab restores the groups", `
			mosixctl lab up --name a --nodes 1 --cpus 0.5 --memory 256MiB >&2
			mosixctl lab up --name b --nodes 1 --cpus 0.5 >&2
			mosixctl lab down --lab a >&2
			cat /proc/1/cgroup mosix-lab.b/n1/cpu.max
			mosixctl lab down --lab b >&2`, "0::/mosix.container\n10000 20000\n"},
		{"the processes of systemd stay", "mkdir -p /run/systemd/system; ! mosixctl demo --check 2>&1", "systemd manages them"},
		{"read-only groups", "mount -o remount,bind,ro /sys/fs/cgroup; ! mosixctl demo --check 2>&1", "--privileged"},
	} {
		t.Run(c.name, func(t *testing.T) {
			const state, untouched = "; cat /proc/1/cgroup cgroup.subtree_control; echo */", "0::/\n*/\n"
			got := shell(t, containerScript, "sh", c.script+state)
			if !strings.Contains(got, c.want) || !strings.HasSuffix(got, untouched) {
				t.Errorf("got %q, want %q and at the end %q", got, c.want, untouched)
			}
		})
	}
	t.Run("demo", func(t *testing.T) {
		out := shell(t, containerScript, "sh", "mosixctl demo --feed 8s --json")
		var report struct {
			OK    bool
			Moved int `json:"moved_processes"`
		}
		if err := json.Unmarshal([]byte(out), &report); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		if !report.OK || report.Moved == 0 {
			t.Errorf("want moves and equal outputs: %s", out)
		}
		t.Logf("%d processes moved", report.Moved)
	})
}
