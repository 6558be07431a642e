package restart

import (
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
