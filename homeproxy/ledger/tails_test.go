package ledger

import (
	"slices"
	"testing"

	"mosix/internal/abi"
)

// appendAtOnce makes an append as an agent of release 0235e809 does.
func (h *home) appendAtOnce(fd int32, text string) {
	h.seq++
	c, d := Call{TID: 7, Seq: h.seq, Request: request(abi.SysWrite, fd, text)}, h.w.Describe(fd)
	h.add(h.moves(c, d)...)
	h.add(Entry{Kind: Appends, TID: c.TID, Seq: c.Seq, FD: fd, File: d.File, Size: d.Size, N: int64(len(text))},
		Entry{Kind: Ended, TID: c.TID, Seq: c.Seq, N: h.w.do(abi.SysWrite, fd, 0, []byte(text))})
}

func TestTailsOfAnEarlierAgent(t *testing.T) {
	const fd = 5
	for name, c := range map[string]struct {
		then func(*home)
		want string
	}{
		"open": {func(*home) {}, ""},
		"closed by that agent": {func(h *home) {
			h.add(Entry{Kind: Closes, FD: fd, File: File{Inode: result}, Data: []byte{result}})
			delete(h.w.fds, fd)
		}, ""},
		"closed by this agent": {func(h *home) { h.call(request(abi.SysClose, fd, "")) }, ""},
		"copied":               {func(h *home) { h.commit(h.takeCut()) }, "mine"},
	} {
		h := &home{Ledger: New(false), w: newWorld()}
		h.call(request(abi.SysOpenat, 1, ""))
		if h.appendAtOnce(fd, "mine"); !h.WantsCopy() || !h.Disturbs(Call{}) {
			t.Error("no copy makes the append final")
		}
		c.then(h)
		if h.w.undo(h.Undo(h.w)); h.w.files[result] != c.want {
			t.Errorf("%s: after the takeover the file has %q", name, h.w.files[result])
		}
	}
}

func TestTailOfAnotherWriterStays(t *testing.T) {
	h := &home{Ledger: New(false), w: newWorld()}
	h.appendAtOnce(log, "mine")
	h.w.do(abi.SysWrite, log, 0, []byte("theirs"))
	if u := h.Undo(h.w); len(u.Steps) > 0 || !slices.Equal(u.Tails, []int32{log}) {
		t.Errorf("the takeover would be %+v", u)
	}
}
