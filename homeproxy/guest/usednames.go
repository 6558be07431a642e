package guest

import (
	"maps"

	"mosix/homeproxy/namecache"
)

// A takeover repeats each look at a file since the copy, so a change of that file asks for a copy. Home does
// that for the calls that reach it. This file does it for the answers from the host's cache.

// usedNames has the cached answers that a guest has got since its copy. Guest.mu guards it.
type usedNames struct {
	cut uint64              // Machine.LastCut
	all map[usedName]uint64 // the cut before the last use of each
}

type usedName struct {
	root, cwd uint64 // of namecache.Vouch
	namecache.Question
}

// mostUsedNames is the number of answers from which any change asks for a copy.
const mostUsedNames = 4096

func (u *usedNames) add(view namecache.Vouch, q namecache.Question) {
	if u.all == nil {
		u.all = map[usedName]uint64{}
	}
	if len(u.all) < mostUsedNames {
		u.all[usedName{view.Root, view.Cwd, q}] = u.cut
	}
}

// followCopiesLocked lets g.cache.used know of the last cut, and drops the answers that no takeover repeats.
func (g *Guest) followCopiesLocked() {
	u := &g.cache.used
	u.cut = g.machine.LastCut()
	maps.DeleteFunc(u.all, func(_ usedName, cut uint64) bool { return g.machine.IsCopied(cut) })
}

// checkUsedNamesLocked asks for a copy if an answer that the guest has got is no longer valid.
func (g *Guest) checkUsedNamesLocked() {
	c := &g.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	changed := len(c.used.all) >= mostUsedNames
	for n := range c.used.all {
		if _, _, valid := c.all.Get(c.home, c.session, namecache.Vouch{Root: n.root, Cwd: n.cwd}, n.Question, now()); !valid {
			delete(c.used.all, n)
			changed = true
		}
	}
	if changed {
		g.link.InputChanged()
	}
}
