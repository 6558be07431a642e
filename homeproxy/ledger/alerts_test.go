package ledger

import (
	"syscall"
	"testing"

	"mosix/homeproxy"
	"mosix/internal/mem"
)

// mountsFD is the descriptor of /proc/self/mounts in a mountsWorld.
const mountsFD = 9

type mountsWorld struct{ *world }

func (w mountsWorld) Describe(fd int32) Descriptor {
	if fd == mountsFD {
		return Descriptor{Type: Seekable, Generated: true}
	}
	return w.world.Describe(fd)
}

func TestWaitForAlertIsAnEffect(t *testing.T) {
	const at = mem.PageSize
	poll := func(fd, events byte) homeproxy.Request {
		entry := []byte{fd, 0, 0, 0, events, 0, 0, 0}
		return homeproxy.Request{Nr: syscall.SYS_POLL, Args: [6]uint64{at, 1}, In: []homeproxy.Blob{{Addr: at, Data: entry}}}
	}
	exception := func(fd int) homeproxy.Request {
		set := make([]byte, 8)
		set[fd/8] = 1 << (fd % 8)
		return homeproxy.Request{Nr: syscall.SYS_SELECT, Args: [6]uint64{0: 64, 3: at}, In: []homeproxy.Blob{{Addr: at, Data: set}}}
	}
	for name, c := range map[string]struct {
		request homeproxy.Request
		want    Action
	}{
		"poll for POLLPRI":   {poll(mountsFD, syscall.EPOLLPRI), Effect},
		"poll for POLLERR":   {poll(mountsFD, 0), Effect},
		"select":             {exception(mountsFD), Effect},
		"poll of a socket":   {poll(socket, syscall.EPOLLPRI), Sleep},
		"select of a socket": {exception(socket), Sleep},
	} {
		got := new(Ledger).Sort(Call{Request: c.request}, mountsWorld{newWorld()})
		if got.Action != c.want {
			t.Errorf("%s: action %d, want %d", name, got.Action, c.want)
		}
	}
}
