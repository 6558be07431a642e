package ledger

import "mosix/homeproxy"

// A read can set the atime of its file, and nothing sets that back. After a takeover, a repeated stat would see
// the atime of a read that is still to come. So such a read is an effect, if the guest has looked at any file
// since its copy.

// noteLook records whether the call r may show an atime. The host answers an fstat from the result of an open.
func (l *Ledger) noteLook(r homeproxy.Request, reach homeproxy.Reach) {
	if homeproxy.Stats(r.Nr) || homeproxy.Opens(r.Nr) || reach == homeproxy.ReachesFile && !homeproxy.Accesses(r) {
		l.AssumeLook()
	}
}

// AssumeLook says that the guest may have seen an atime. The journal does not tell that to the next agent.
func (l *Ledger) AssumeLook() { l.looked, l.since.looked = true, true }

// showsInAtime reports whether c is a read that a repeated look could notice.
func (l *Ledger) showsInAtime(c Call, p Process) bool {
	fd, reads := homeproxy.ReadsContent(c.Request)
	return reads && l.looked && !c.Owed && p.SetsAtime(fd)
}
