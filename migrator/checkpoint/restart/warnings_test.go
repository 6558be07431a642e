package restart

import (
	"slices"
	"syscall"
	"testing"

	"mosix/migrator/checkpoint"
)

func TestWarnsOfStartTimes(t *testing.T) {
	for _, x := range []struct {
		library             checkpoint.Text
		processes, warnings int
	}{
		{"/usr/lib/python3/psutil/_psutil_linux.abi3.so", 1, 1},
		{"/usr/lib/jvm/lib/libjava.so", 1, 0},
		{"/usr/lib/jvm/lib/libjava.so", 2, 1},
		{"/usr/lib/libc.so.6", 2, 0},
	} {
		got := Unavoidable(&checkpoint.Job{Objects: []checkpoint.Object{{Path: x.library}}, Processes: make([]checkpoint.Process, x.processes)})
		if len(got) != x.warnings {
			t.Errorf("%+v: %q", x, got)
		}
	}
}

func TestOnlyUnixConnectionsLoseNames(t *testing.T) {
	got := lostNames([]checkpoint.Socket{
		{Domain: syscall.AF_UNIX, Address: "/tmp/server"},
		{Domain: syscall.AF_UNIX}, // a client, or an end of a socketpair
		{Domain: syscall.AF_UNIX, Address: "@abstract"},
		{Domain: syscall.AF_UNIX, Address: "/tmp/server"},
		{Domain: syscall.AF_UNIX, Address: "/tmp/listener", Backlog: 1},
		{Domain: syscall.AF_UNIX, Address: "/tmp/datagrams", Lone: true},
		{Domain: syscall.AF_INET, Address: "127.0.0.1:80"},
	})
	if want := []string{"/tmp/server", "@abstract"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
