package workloads

import (
	"testing"

	"mosix/lab"
	"mosix/test/cluster"
)

// TestMappedZeros: a private mapping of /dev/zero has no file that could be sent. It keeps its content.
func TestMappedZeros(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "zeros", Nodes: 2})
	const program = `open F, "</dev/zero"; $at = syscall 9, 0, 8192, 3, 2, fileno F, 0;
		open U, "</etc/hostname"; syscall 0, fileno U, $at + 4096, 2;
		system("mosixctl migrate $$ n2 >&2") == 0 or die;
		print unpack "H*", unpack "P4", pack "Q", $at + 4095`
	if out, err := c.Command("n1", cluster.User1, "perl", "-e", program).Output(); err != nil || string(out) != "006e3100" {
		t.Errorf("it reads %q, want n1 between two zeros: %v", out, err)
	}
}
