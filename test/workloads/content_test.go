package workloads

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"mosix/internal/feature"
	"mosix/internal/kern"
	"mosix/internal/samefile"
	"mosix/test/cluster"
)

// diskDirectory returns a directory in which all users can write, on a file system that tells whether
// a file is stable. The directories of a lab are on tmpfs, which does not.
func diskDirectory(t *testing.T) string {
	dir := filepath.Join(t.TempDir(), "data")
	if err := errors.Join(os.Mkdir(dir, 0o777), os.Chmod(dir, 0o777)); err != nil {
		t.Fatal(err)
	}
	f, err := os.Create(filepath.Join(dir, "empty"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if !kern.IsClean(f) {
		feature.Unless(t, errors.New("Linux 6.5, and TMPDIR on ext4, xfs or btrfs"))
	}
	return dir
}

// settle waits until the files in a directory of a lab are stable.
func settle(t *testing.T, c *cluster.Cluster, dir string) {
	shell(t, c, "sync "+dir+"/*")
	time.Sleep(samefile.Settled)
}

// TestContentTravelsOnce: a host keeps a file after it was closed, for all guests. Signals do not
// cut a read short that waits for its data.
func TestContentTravelsOnce(t *testing.T) {
	cluster.Parallel(t)
	const size = 16 << 20 // a little more than names.c writes
	dir := diskDirectory(t)
	// ForwardedBytes would count the copies of a protected guest too.
	c, ns := startNamers(t, unprotected, dir)
	data := onNodes(dir) + "/data"
	ns[0].must(t, c, "edit "+data+" 1")
	shell(t, c, "chmod 600 "+data) // so the host cannot read it itself
	settle(t, c, onNodes(dir))
	for i, most := range []uint64{size * 3 / 2, size / 2} {
		n := ns[1+i]
		n.must(t, c, "scanticks "+data+" 1")
		if p := guestOnN2(t, c, n.pid); p.ForwardedBytes > most || i == 0 && p.ForwardedBytes < size/2 {
			t.Errorf("reader %d has exchanged %d bytes with home for a file of %d", i, p.ForwardedBytes, size)
		}
	}
}

// TestContentIsNew: guests read the latest edition of a file, although its size and time of
// modification stay the same. Agents die and the link breaks while they read.
func TestContentIsNew(t *testing.T) {
	cluster.Parallel(t)
	c, ns := startNamers(t, byDefault)
	edition := 0
	whileDisturbed(t, c, ns[1].pid, 4, func(bool) {
		edition++
		ns[0].must(t, c, fmt.Sprintf("edit data %d", edition))
		for _, n := range ns[1:3] {
			n.must(t, c, fmt.Sprintf("scan data %d", edition))
		}
	})
}
