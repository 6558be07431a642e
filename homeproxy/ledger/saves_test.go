package ledger

import (
	"testing"

	"mosix/internal/abi"
)

func TestStateOfSave(t *testing.T) {
	const cut = 0
	for name, c := range map[string]struct {
		calls []uint32
		want  SaveState
	}{
		"closed":                   {[]uint32{abi.SysWrite, abi.SysClose, cut}, SaveEnded},
		"only its close is late":   {[]uint32{abi.SysWrite, cut, abi.SysClose}, SaveEnded},
		"followed by another save": {[]uint32{abi.SysWrite, cut, abi.SysFtruncate, abi.SysWrite}, SaveEnded},
		"still open":               {[]uint32{abi.SysWrite, cut}, SaveOpen},
		"cut between its writes":   {[]uint32{abi.SysWrite, cut, abi.SysWrite, abi.SysClose}, SaveSplit},
	} {
		h := &home{Ledger: New(false), w: newWorld()}
		h.call(request(abi.SysFtruncate, log, ""))
		for _, nr := range c.calls {
			if nr == cut {
				h.Commit(h.takeCut())
			} else {
				h.call(request(nr, log, "x"))
			}
		}
		if got := h.StateOfSave(); got != c.want {
			t.Errorf("%s: state %d, want %d", name, got, c.want)
		}
	}
}

func TestWhichCloseNeedsAnEarlyCopy(t *testing.T) {
	const opened = 5
	for name, c := range map[string]struct {
		fd            int32
		writes, early bool
	}{
		"a file that was open before the copy": {log, true, true},
		"an unwritten one":                     {log, false, false},
		"an append that is held as a whole":    {opened, true, false},
	} {
		h := &home{Ledger: New(false), w: newWorld()}
		h.call(request(abi.SysOpenat, 1, ""))
		if c.writes {
			h.call(request(abi.SysWrite, c.fd, "x"))
		}
		v := h.Sort(Call{Seq: 9, Request: request(abi.SysClose, c.fd, "")}, h.w)
		if v.Action != Answer || v.Finishes != c.early {
			t.Errorf("%s: the close gets %+v", name, v)
		}
	}
}

func TestInputsLastUntilTheNextCopy(t *testing.T) {
	h := &home{Ledger: New(false), w: newWorld()}
	h.call(request(abi.SysRead, input, ""))
	h.call(request(abi.SysRead, input, ""))
	cut := h.takeCut()
	if len(h.Inputs()) != 1 || h.Inputs()[0].Differs(h.w.Describe(input)) {
		t.Fatalf("the inputs are %+v", h.Inputs())
	}
	h.w.files[1] += "more"
	if !h.Inputs()[0].Differs(h.w.Describe(input)) {
		t.Error("a longer file counts as unchanged")
	}
	h.commit(cut)
	if len(h.Inputs()) != 0 {
		t.Errorf("after the copy the inputs are %+v", h.Inputs())
	}
}
