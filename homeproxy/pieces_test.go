package homeproxy

import (
	"io"
	"testing"

	"mosix/internal/abi"
)

const sysReadv = 19

func TestServedAway(t *testing.T) {
	for _, c := range []struct {
		name             string
		view             View
		nr               uint32
		args             [6]uint64
		position, length uint64
		want             bool
	}{
		{"all of status", ViewStatus, abi.SysRead, [6]uint64{2: 4096}, 0, 1400, true},
		{"a first piece", ViewStatus, abi.SysRead, [6]uint64{2: 1024}, 0, 1400, false},
		{"room for the shadow's text alone", ViewStatus, abi.SysRead, [6]uint64{2: 1401}, 0, 1400, false},
		{"a later piece", ViewStatus, abi.SysRead, [6]uint64{2: 1}, 1024, 1400, true},
		{"all of statm", ViewStatm, abi.SysPread64, [6]uint64{2: 63}, 0, 25, true},
		{"a piece of statm", ViewStatm, abi.SysPread64, [6]uint64{2: 32}, 0, 25, false},
		{"pread of the middle", ViewStatus, abi.SysPread64, [6]uint64{2: 4096, 3: 64}, 0, 1400, false},
		{"pread between two pieces", ViewStatus, abi.SysPread64, [6]uint64{2: 4096}, 64, 1400, false},
		{"rewind", ViewStatus, abi.SysLseek, [6]uint64{2: io.SeekStart}, 1400, 1400, true},
		{"lseek to the middle", ViewStatus, abi.SysLseek, [6]uint64{1: 64, 2: io.SeekStart}, 0, 1400, false},
		{"readv", ViewStatus, sysReadv, [6]uint64{2: 4096}, 0, 1400, false},
	} {
		if got := c.view.ServedAway(Request{Nr: c.nr, Args: c.args}, c.position, c.length); got != c.want {
			t.Errorf("%s: served away is %t", c.name, got)
		}
	}
}

func TestStatServedAway(t *testing.T) {
	for _, c := range []struct {
		nr   uint32
		size uint64
		want bool
	}{{abi.SysRead, 32, true}, {abi.SysPread64, 31, false}, {sysReadv, 4096, false}, {abi.SysLseek, 0, true}} {
		if got := StatServedAway(Request{Nr: c.nr, Args: [6]uint64{2: c.size}}); got != c.want {
			t.Errorf("call %d with %d: served away is %t", c.nr, c.size, got)
		}
	}
}
