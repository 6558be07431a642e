package workloads

import (
	"testing"

	"mosix/lab"
	"mosix/test/cluster"
)

// TestMappedZeros: a private mapping of /dev/zero keeps what was written to it. Neither a second mapping
// shows that, nor the first after MADV_DONTNEED. It can grow.
func TestMappedZeros(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "zeros", Nodes: 2})
	const program = `open F, "</dev/zero"; @at = map { syscall 9, 0, 4096, 3, 2, fileno F, 0 } 1..3;
		open U, "</etc/hostname"; syscall 0, fileno U, $_, 1 for @at[0, 2];
		sub show { print map({ unpack "H*", unpack "P1", pack "Q", $_ } @at), " " }
		mkdir "ready"; select undef, undef, undef, 0.02 until -e "go";
		show; syscall 28, $_, 4096, 4 for @at; show;
		@at = 65535 + syscall 25, $at[1], 4096, 65536, 1; show`
	for _, step := range []string{
		"mosixctl migrate $! n2; touch go; wait",
		"mosixctl migrate $! n2; mosixctl migrate $! home; touch go; wait",
		"mosixctl checkpoint --stop $! saved; wait; touch go; mosixctl restart saved",
	} {
		out, err := c.Shell("n1", cluster.User1, "set -e; cd $(mktemp -d); perl -e '"+program+"' >out 2>&1 & until [ -d ready ]; do sleep 0.02; done; { "+step+"; } >&2; cat out")
		if want := "6e0031 000000 00"; err != nil || out != want {
			t.Errorf("%s: it reads %q, want %q: %v", step, out, want, err)
		}
	}
}
