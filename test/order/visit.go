package order

import (
	"fmt"

	"mosix/internal/id"
	"mosix/internal/mem"
	"mosix/migrator/pages"
)

// visit is the way back of a process that has come home for a call. The process runs between the rounds of that move.
type visit struct {
	w     *world
	kept  *pages.Kept
	begun bool
	sent  pageSet // as home has read them
	built pageSet // of the next guest
}

func rangeOf(tid id.HomePID) mem.Range {
	return mem.Range{Start: mem.Addr(pageOf(tid)), End: mem.Addr(pageOf(tid) + mem.PageSize)}
}

func fresh(n int) []byte { return make([]byte, n) }

func must[T *pages.Kept | []byte](x T, err error) T {
	if err != nil {
		panic(err)
	}
	return x
}

// keep keeps the pages of the first threads of p.
func (p *process) keep(threads uint64) *pages.Kept {
	return must(pages.Keep([]mem.Range{rangeOf(1), rangeOf(2), rangeOf(3)}, threads*mem.PageSize, func(b []byte, r mem.Range) { copy(b, p.at(r.Start)) }))
}

// beginVisit keeps the pages of an old guest, as far as its host has room.
func (w *world) beginVisit(old *process) {
	w.visit = &visit{w: w, kept: old.keep(1 + w.nonce%mostThreads)}
}

func (w *world) endVisit() {
	if w.visit != nil {
		w.visit.kept.Close()
		w.visit = nil
	}
}

// agentDies loses the kept pages, unless home's agent dies before it has offered the process.
func (v *visit) agentDies(isHost bool) {
	if isHost || v.begun {
		v.w.endVisit()
	}
}

// round sends the pages that were written since the last one.
func (v *visit) round() {
	p := v.w.native
	var written []mem.Range
	for tid := leader; tid <= mostThreads; tid++ {
		if !v.begun || p.pages[tid] != v.sent[tid] {
			written = append(written, rangeOf(tid))
		}
	}
	if v.begun, v.sent = true, p.pages; len(written) == 0 {
		return
	}
	now := p.keep(mostThreads)
	defer now.Close()
	same, rest, err := v.kept.Split(must(now.Frame(written, fresh)), fresh)
	if v.write(must(rest, err)); len(same) > 0 {
		v.write(must(v.kept.Frame(same, fresh)))
	}
	if v.w.trace != nil {
		*v.w.trace = append(*v.w.trace, fmt.Sprintf("    visit sends %d of %d pages", len(written)-len(same), len(written)))
	}
}

func (v *visit) write(frame []byte) {
	if frame == nil {
		return
	}
	rs, data, err := pages.Parse(frame)
	data = must(data, err)
	for i, r := range rs {
		copy(v.built[r.Start>>20][:], data[i*mem.PageSize:])
	}
}

// lastRound ends the visit of a frozen process, and returns the memory of its next guest.
func (v *visit) lastRound() pageSet {
	defer v.w.endVisit()
	if v.round(); v.built != v.sent {
		broken(LawOnce, "a process returns to its host with other memory")
	}
	return v.built
}
