package workloads

import (
	"fmt"
	"path/filepath"
	"syscall"
	"testing"

	"mosix/lab"
	"mosix/test/cluster"
)

// onNodes returns the path at which a lab shows a directory of Options.Bind.
func onNodes(dir string) string { return lab.Root + "/bin/" + filepath.Base(dir) }

// TestSharedMounts: a host reads a file itself only if it is public, and the same as at home. Home
// treats ramfs as it treats NFS: as a file system that can change without an event.
func TestSharedMounts(t *testing.T) {
	t.Parallel()
	cluster.Need(t)
	for _, kind := range []string{"disk", "ramfs"} {
		t.Run(kind, func(t *testing.T) {
			cluster.Parallel(t)
			dir := diskDirectory(t)
			if kind == "ramfs" {
				if err := syscall.Mount("data", dir, kind, 0, "mode=777"); err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) })
			}
			// ForwardedBytes would count the copies of a protected guest too.
			c, ns := startNamers(t, unprotected, dir)
			home, guest := ns[0], ns[1]
			data := onNodes(dir)
			for _, name := range []string{"public", "private", "differs"} {
				home.must(t, c, fmt.Sprintf("edit %s/%s 1", data, name))
			}
			if _, err := c.Shell("n2", cluster.Root, "cd "+data+" && chmod 600 private && truncate -r differs zeros && touch -r differs zeros && mount --bind zeros differs"); err != nil {
				t.Fatal(err)
			}
			scan := func(name string, edition int, fromHome bool) {
				t.Helper()
				before := guestOnN2(t, c, guest.pid).ForwardedBytes
				guest.must(t, c, fmt.Sprintf("scanticks %s/%s %d", data, name, edition))
				if n := guestOnN2(t, c, guest.pid).ForwardedBytes - before; n > 12<<20 != fromHome {
					t.Errorf("%s: %d of about 16 million bytes came from home\n%s", name, n, c.Says(guest.pid))
				}
			}
			settle(t, c, data)
			scan("public", 1, false)
			scan("private", 1, true)
			scan("differs", 1, true)

			home.must(t, c, "edit "+data+"/public 2")
			guest.must(t, c, "scan "+data+"/public 2")
			home.must(t, c, "edit "+data+"/public 3")
			settle(t, c, data)
			scan("public", 3, false)
			whileDisturbed(t, c, guest.pid, 3, func(bool) { guest.must(t, c, "scan "+data+"/public 3") })
		})
	}
}
