package ledger

import (
	"testing"

	"mosix/homeproxy"
	"mosix/internal/abi"
)

// A read that sets an atime waits for a copy, if a takeover would repeat a look before it.
func TestReadAfterALook(t *testing.T) {
	const fstat = 5
	read := request(abi.SysRead, input, "")
	read.Args[2] = 1
	mapping := homeproxy.Request{Nr: abi.SysMmap, Args: [6]uint64{1: 1, 3: abi.MapPrivate, 4: input}}
	look := func(h *home) { h.call(request(fstat, input, "")) }
	for name, c := range map[string]struct {
		before func(h *home)
		waits  bool
	}{
		"no look":             {func(*home) {}, false},
		"fstat":               {look, true},
		"open":                {func(h *home) { h.call(request(abi.SysOpenat, 0, "")) }, true},
		"a new agent":         {(*home).AssumeLook, true},
		"the atime stays":     {func(h *home) { look(h); h.w.unread = false }, false},
		"a copy has the look": {func(h *home) { look(h); h.commit(h.takeCut()) }, false},
		"it is on its way":    {func(h *home) { look(h); h.takeCut() }, true},
		"it lacks the look":   {func(h *home) { cut := h.takeCut(); look(h); h.commit(cut) }, true},
	} {
		for _, r := range []homeproxy.Request{read, mapping} {
			h := &home{Ledger: New(), w: newWorld()}
			h.w.unread = true
			c.before(h)
			waits := !h.call(r)
			if waits != c.waits {
				t.Errorf("%s: call %d waits for a copy: %t", name, r.Nr, waits)
			}
		}
	}
}
