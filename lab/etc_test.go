package lab

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// TestMachineReplacesEtc: a node keeps its host name and users when the machine replaces the files of /etc by rename, as useradd and package
// managers do, and it sees what is new in the others. All of it happens in a mount namespace with a copy of /etc.
func TestMachineReplacesEtc(t *testing.T) {
	needRoot(t)
	const inside = "MOSIX_TEST_ETC"
	if os.Getenv(inside) == "" {
		c := exec.Command("/proc/self/exe", "-test.run=^TestMachineReplacesEtc$", "-test.v")
		c.Env = append(os.Environ(), inside+"=1")
		c.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS} // Go makes it private
		if out, err := c.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- PASS") {
			t.Errorf("%v\n%s", err, out)
		}
		return
	}
	copyOfEtc := t.TempDir()
	if out, err := exec.Command("cp", "-a", "/etc/.", copyOfEtc).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if err := syscall.Mount(copyOfEtc, "/etc", "", syscall.MS_BIND, ""); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = syscall.Unmount("/etc", syscall.MNT_DETACH) }() // or the folder cannot be removed
	l := up(t, Options{Nodes: 1, NoAgents: true})
	files, err := os.ReadDir("/etc")
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		if !f.Type().IsRegular() {
			continue
		}
		path := filepath.Join("/etc", f.Name())
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		st, err := f.Info()
		if err != nil {
			t.Fatal(err)
		}
		replaceFile(t, path, string(b), st.Mode().Perm())
	}
	replaceFile(t, "/etc/mosix-replaced", "one", 0o644)
	if got := run(t, l, "n1", As{}, "id -un; id -gn; cat /etc/hostname /etc/mosix-replaced; getent passwd user2 | cut -d: -f3"); got != "user1\nuser1\nn1\none61002" {
		t.Errorf("after the machine has replaced every file of /etc the node says %q", got)
	}
	replaceFile(t, "/etc/mosix-replaced", "two", 0o644)
	for _, name := range []string{"first", "second"} { // a folder that is removed and made again
		if err := os.RemoveAll("/etc/mosix-folder"); err != nil {
			t.Fatal(err)
		}
		if err := os.Mkdir("/etc/mosix-folder", 0o755); err != nil {
			t.Fatal(err)
		}
		replaceFile(t, "/etc/mosix-folder/file", name, 0o644)
		if got := run(t, l, "n1", As{}, "cat /etc/mosix-replaced /etc/mosix-folder/file"); got != "two"+name {
			t.Errorf("of a file and a folder that were replaced the node sees %q", got)
		}
	}
	// What the node changes in its own /etc stays there.
	run(t, l, "n1", As{User: "root"}, "echo visitor:x:4242:4242::/:/bin/sh >> /etc/passwd; mv /etc/passwd /etc/p; mv /etc/p /etc/passwd; id visitor")
	if b, err := os.ReadFile("/etc/passwd"); err != nil || strings.Contains(string(b), "visitor") {
		t.Errorf("a user that was added in the node is on the machine (%v)", err)
	}
}

// replaceFile writes a new file and renames it over the old one.
func replaceFile(t *testing.T, path, content string, mode fs.FileMode) {
	t.Helper()
	if err := os.WriteFile(path+".new", []byte(content), mode); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		t.Fatal(err)
	}
}
