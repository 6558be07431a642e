package shadow

import (
	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/id"
)

// A request can contain several writes (Request.Then). Each write is a call with its own serial
// number. So a restarted agent sees in the slot which write was made last.

// nextWrite returns the write at which request seq must resume, and the serial number of that
// write. A new request starts at its first write.
func (s *Shadow) nextWrite(sl *slot, seq id.Seq, req homeproxy.Request) (id.Seq, homeproxy.Request) {
	at := id.Seq(sl.Seq)
	if sl.Epoch != uint64(s.Epoch) || at <= seq || at > seq+id.Seq(len(req.Then)) {
		return seq, req
	}
	all := req.Then[at-seq-1:]
	next := all[0]
	next.Then = all[1:]
	return at, next
}

// goesOn starts the write that follows j, whose result is ret. It returns false if the host must
// get this result, for example after the last write or a short write.
func (s *Shadow) goesOn(sl *slot, j *job, ret int64) bool {
	if len(j.rest) == 0 || uint64(ret) != j.args[2] || s.out == nil {
		return false
	}
	req := j.rest[0]
	if req.Nr != abi.SysWrite && req.Nr != abi.SysPwrite64 || !req.Owed && s.viewsMemory(sl.tid, req) {
		return false
	}
	next := jobOf(j.first, j.seq+1, req)
	next.rest, next.masked = j.rest[1:], false // no signal interrupts a write to a file
	s.submit(sl, next, req, func() {
		s.plan(sl, next, req, false)
		s.push(sl, next)
	})
	return true
}

// nextOf collects finished calls. If the request with the serial number first has advanced to a
// further write, nextOf returns that write's serial number.
func (s *Shadow) nextOf(sl *slot, first id.Seq) (seq id.Seq, more bool) {
	s.mu.Lock()
	defer s.unlock()
	if s.closed {
		return 0, false
	}
	s.collect()
	if sl.job == nil || sl.job.first != first || sl.job.seq == first {
		return 0, false
	}
	return sl.job.seq, true
}
