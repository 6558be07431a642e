// Package pages finds, reads and writes the memory of a process that moves. Its one invariant:
// after the last round the target has exactly the pages of the process, with the same content.
package pages

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"sort"
	"sync"

	"mosix/internal/abi"
	"mosix/internal/feature"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/pack"
	"mosix/internal/tracer"
)

// Source is the memory of a process that is about to move.
type Source struct {
	PID  int
	Uffd *os.File // if nil, the kernel does not track writes
	// Writers, if it is not nil, is locked while pages are scanned and protected again. Code that
	// writes to the process through the kernel (process_vm_writev, /proc/PID/mem) must lock it too.
	// The kernel marks a page as written before it copies the data, so a scan between these two
	// steps would miss the data.
	Writers sync.Locker
	// Held means that only Register may register areas for tracking, while the process is stopped.
	// In a running process, registering can split an area that has just changed. A later mremap of
	// the whole area would then fail.
	Held bool
	// Stale means that the target may have old memory of the process anywhere, as a shadow does.
	Stale bool
	// Bound means that memory is read only through /proc/PID/mem. That file never shows a program that
	// the process executes later, which may have more rights.
	Bound bool
	// Space, if it is not nil, returns the buffer of n bytes for the next frame of Send.
	Space func(n int) []byte

	clean   []mem.Range // ranges whose stale write protection was cleared; ascending
	pagemap *os.File
	mem     *os.File
	areas   []image.Area        // areas of the last round, which the target now has
	sent    []mem.Range         // ranges where the target may have pages from earlier rounds; ascending
	full    []mem.Range         // ranges that may be non-zero at the target before this round; ascending
	emptied []mem.Range         // if Stale, ranges whose old memory the target has discarded; ascending
	unsure  []mem.Range         // ranges that the rounds since Confirm have changed at the target
	written []mem.Range         // Dirty.Send of the last round
	unread  []mem.Range         // pages that Send has skipped since the last round, because it could not read them
	hot     map[mem.Addr]uint32 // the checksum of a sample of each block that Spare has left unprotected
	common  []mem.Range         // pages shared copy-on-write with other processes; ascending
	looked  bool                // true once common has been read
	zaps    int                 // maximum length of Dirty.Zap; see manyZaps
	guards  []mem.Range         // guard pages that the last Round found; it skipped the areas in unseen
	known   []mem.Range         // guard pages that the Round before the last one found
	unseen  []image.Area        // areas that the last Round did not search for guard pages
	scan    []kern.PageRegion
	buf     []byte
	sums    *sentSums // if not nil, written pages are found by checksums

	scattered scattered
}

// Open prepares to read the memory of p.
func Open(p *tracer.Process) (*Source, error) {
	pm, err := os.Open(fmt.Sprintf("/proc/%d/pagemap", p.PID))
	if err != nil {
		return nil, fmt.Errorf("open pagemap of %d: %w", p.PID, err)
	}
	return &Source{PID: p.PID, pagemap: pm, mem: p.Mem, zaps: manyZaps, scan: make([]kern.PageRegion, 4096)}, nil
}

// Track starts tracking written pages. It makes the stopped thread t open a userfaultfd, copies the
// descriptor to the agent, and closes the original.
func (s *Source) Track(t *tracer.Thread) error {
	if NeedsSums() {
		s.sums = newSentSums()
		return nil
	}
	const cloexecNonblock, userModeOnly = 0x80000 | 0x800, 1
	defer t.Return()
	fd, err := t.Borrow("userfaultfd", abi.SysUserfaultfd, cloexecNonblock)
	// An unprivileged process needs UFFD_USER_MODE_ONLY. Writes by the kernel are tracked even with
	// that flag.
	if errors.Is(err, kern.EPERM) {
		fd, err = t.Borrow("userfaultfd", abi.SysUserfaultfd, cloexecNonblock|userModeOnly)
	}
	if err != nil {
		return err
	}
	f, err := kern.PidfdGetfd(t.Proc.Pidfd, int(fd), "userfaultfd")
	if err != nil {
		return err
	}
	if err := kern.UffdOpen(f); err != nil {
		f.Close()
		return err
	}
	s.Uffd = f
	return nil
}

// Untrack ends the tracking: the kernel drops the registrations, and the next Round sends all
// pages.
func (s *Source) Untrack() {
	s.scattered = scattered{}
	if s.sums = nil; s.Uffd != nil {
		s.Uffd.Close()
		s.Uffd = nil
	}
}

// Close ends the tracking and closes the pagemap.
func (s *Source) Close() {
	s.Untrack()
	s.pagemap.Close()
}

// Dirty is the result of one round.
type Dirty struct {
	Send []mem.Range // pages to read and send
	Zap  []mem.Range // ranges that the target must empty before it writes the pages of Send
}

// Round returns the pages to send now. It compares the pages of the process with those that the
// target got in earlier rounds. New pages are sent, and so are pages written since the previous
// round. Pages that the process has freed are emptied at the target. If last is true, the process
// must be stopped, and further writes are not tracked.
//
// Of a private file mapping, only the pages that the process has written are sent. Shared read-only
// file mappings are left out, and so are areas for which skip returns true.
func (s *Source) Round(areas []image.Area, last bool, skip func(image.Area) bool) (Dirty, error) {
	var d Dirty
	var looked, have, ofFiles []mem.Range
	same := s.tracksAll(areas)
	s.guards, s.known, s.unseen = nil, s.guards, nil
	if !s.looked && !s.Stale {
		s.looked = true
		s.common, _ = Common(s.PID, nil) // an error means that the process has ended
	}
	if !last { // an agent's first probe takes some 30 ms, which must not be part of a freeze
		_ = feature.PagemapHoles.Err()
	}
	for _, a := range joined(areas, skip, func(r mem.Range) bool { return s.Uffd == nil || same || kern.Watched(s.pagemap, r) }) {
		if skip != nil && skip(a) || a.Fixed() {
			s.unseen = append(s.unseen, a)
			continue
		}
		own, written, err := s.look(a, last)
		if err != nil {
			return d, err
		}
		looked = append(looked, a.Range)
		have = append(have, own...)
		d.Send = append(d.Send, written...)
		if s.sums != nil && s.Stale && a.File { // a shadow loses these pages if its guest maps the file again
			ofFiles = append(ofFiles, own...)
		}
	}
	if s.sums != nil {
		d.Send = mem.Normalize(append(s.unsent(d.Send), ofFiles...))
	}
	d.Send = s.withoutUnchanged(areas, d.Send)
	kept := s.kept(areas)
	if s.Stale {
		kept = mem.Subtract(kept, mem.Subtract(kept, s.emptied))
	}
	kept, s.unread = mem.Subtract(kept, mem.Normalize(s.unread)), nil
	if more := mem.Subtract(mem.Subtract(have, kept), d.Send); len(more) > 0 {
		d.Send = mem.Normalize(append(d.Send, more...))
	}
	elsewhere := mem.Subtract(s.sent, looked)
	d.Zap = mem.Subtract(mem.Subtract(s.sent, elsewhere), have)
	if s.Stale {
		d.Zap = mem.Normalize(append(d.Zap, mem.Subtract(looked, s.emptied)...))
		s.emptied = mem.Normalize(append(s.emptied, looked...))
	}
	d.coarsen(s.zaps, looked, have)
	if s.Stale {
		s.unsure = mem.Normalize(slices.Concat(s.unsure, d.Send, d.Zap))
	}
	s.full = mem.Subtract(s.sent, d.Zap)
	for _, a := range areas {
		// Pages of zeros are sent for locked areas too, because locked pages must be resident.
		if a.File || a.Shared || a.Advice.Has(image.Locked) {
			s.full = append(s.full, a.Range)
		}
	}
	s.full = mem.Normalize(s.full)
	s.written = d.Send
	s.areas, s.sent = areas, mem.Normalize(append(elsewhere, have...))
	s.sums.endRound(s)
	return d, nil
}

// Confirm says that the target keeps what the rounds so far have found. The Source must be Stale.
func (s *Source) Confirm() { s.unsure = nil }

// Rewind says that the target may have lost the rounds since Confirm. The next round repeats them.
func (s *Source) Rewind() { s.emptied, s.unsure = mem.Subtract(s.emptied, s.unsure), nil }

// Seed says that the target has the pages that the process has now in its areas. It tracks the writes
// from now on. The process must be stopped, and the Source must be Stale.
func (s *Source) Seed(areas []image.Area, skip func(image.Area) bool) error {
	_, err := s.Round(areas, false, skip)
	if s.sums != nil {
		s.seedSums()
	}
	s.emptied, s.unsure = mem.Subtract(s.sent, s.unsafeAtHome(areas)), nil
	return err
}

// unsafeAtHome returns the areas that the first copy must repeat. A write ends MADV_FREE for its page,
// also if it changes no byte. Checksums miss that write, and home's kernel could still discard the page.
func (s *Source) unsafeAtHome(areas []image.Area) (rs []mem.Range) {
	for _, a := range areas {
		compared := s.sums != nil || inTable(areas, a.Start)
		if compared && a.Advice.Has(image.Reclaimable) {
			rs = append(rs, a.Range)
		}
	}
	return rs
}

// manyZaps is the maximum number of ranges that the target must empty in one round. Each range
// takes a system call.
const manyZaps = 1 << 16

// coarsen merges neighbouring ranges of d.Zap until no more than most ranges remain. Pages of the
// process that lie between merged ranges are added to d.Send.
func (d *Dirty) coarsen(most int, looked, have []mem.Range) {
	if len(d.Zap) <= most {
		return
	}
	zap := d.Zap
	for gap := mem.Addr(2 * mem.PageSize); len(zap) > most && gap < 1<<47; gap *= 2 {
		wide := zap[:1]
		for _, r := range zap[1:] {
			if last := &wide[len(wide)-1]; r.Start-last.End <= gap {
				last.End = r.End
			} else {
				wide = append(wide, r)
			}
		}
		zap = wide
	}
	d.Zap = mem.Subtract(zap, mem.Subtract(zap, looked)) // leave out the gaps between areas
	d.Send = mem.Normalize(append(d.Send, mem.Subtract(have, mem.Subtract(have, d.Zap))...))
}

// Register starts tracking written pages in the areas of the process, which is stopped. The next
// Round does the slow part: it write-protects the pages.
func (s *Source) Register(areas []image.Area, skip func(image.Area) bool) {
	if s.Uffd == nil {
		return
	}
	whole := func(r mem.Range) bool { return kern.Watched(s.pagemap, r) || s.areas == nil && s.register(r) == nil }
	for _, a := range joined(areas, skip, whole) {
		if !a.Shared && (skip == nil || !skip(a)) && !kern.Watched(s.pagemap, a.Range) {
			_ = s.register(a.Range) // an area that cannot be tracked is sent whole in each round
		}
	}
}

func (s *Source) register(r mem.Range) error {
	s.clean = mem.Remove(s.clean, r)
	return kern.UffdRegister(s.Uffd, r)
}

// Size returns how many bytes of private memory the last round has found.
func (s *Source) Size() uint64 { return mem.Bytes(s.sent) }

// Untracked returns the bytes of private memory in those of the areas that are not registered for tracking.
// Each round would send them again.
func (s *Source) Untracked(areas []image.Area) (bytes uint64) {
	for _, a := range areas {
		if s.Uffd != nil && a.Writable() && !a.Shared && !kern.Watched(s.pagemap, a.Range) {
			own, _ := Own(s.pagemap, a, a.Range) // the round notices that the process has ended
			bytes += mem.Bytes(own)
		}
	}
	return bytes
}

// Written estimates how many bytes of private memory the next Round would send, if the process still
// has these areas. It changes nothing, and may be called during Send.
func (s *Source) Written(areas []image.Area) (bytes uint64) {
	if s.sums != nil {
		return s.sample()
	}
	const piece = 64 << 20 // during a scan the process cannot change its areas
	buf := make([]kern.PageRegion, 1024)
	for _, a := range areas {
		var more uint64
		if a.File {
			more = kern.PageFile
		}
		if a.File && !a.Writable() { // most areas of libraries
			continue
		}
		for at := a.Start; !a.Shared && at < a.End; {
			first, err := kern.FirstPage(s.pagemap, mem.Range{Start: at, End: a.End})
			if err != nil || first == a.End {
				break
			}
			p := mem.Range{Start: first, End: min(first+piece, a.End)}
			f := s.watchedPart(a, p, false, more, buf)
			if f.err != nil { // the area is not tracked
				f.written, _ = Own(s.pagemap, a, p)
			}
			at, bytes = p.End, bytes+mem.Bytes(f.written)
		}
	}
	return bytes
}

// kept returns the ranges in which the target keeps pages from earlier rounds when it changes its
// layout to areas.
func (s *Source) kept(areas []image.Area) []mem.Range {
	var stays []mem.Range
	was := s.areas
	for _, a := range areas {
		for len(was) > 0 && was[0].End <= a.Start {
			was = was[1:]
		}
		for _, x := range was {
			r := a.Intersect(x.Range)
			if r.Len() == 0 {
				break
			}
			// A newly locked area is sent again, because earlier rounds skipped its pages of zeros.
			if a.Stays(x, r) && !(a.Advice &^ x.Advice).Has(image.Locked) {
				stays = append(stays, r)
			}
		}
	}
	return mem.Subtract(s.sent, mem.Subtract(s.sent, stays))
}

// look returns the private pages of area a (own), and the subset written since the last round. If
// writes were not tracked, all private pages count as written.
func (s *Source) look(a image.Area, last bool) (own, written []mem.Range, err error) {
	if a.Shared { // another process may have written pages that this process never touched
		s.unseen = append(s.unseen, a)
		return []mem.Range{a.Range}, []mem.Range{a.Range}, nil
	}
	if s.Uffd != nil {
		f := s.watched(a, !last)
		if errors.Is(f.err, kern.EPERM) && !s.Held && !last && s.register(a.Range) == nil {
			f = s.watched(a, true)
		}
		if !errors.Is(f.err, kern.EPERM) {
			if s.guards = append(s.guards, f.guards...); feature.GuardScan.Err() != nil {
				s.unseen = append(s.unseen, a)
			}
			return f.own, f.written, f.err
		}
	}
	s.unseen = append(s.unseen, a)
	own, err = Own(s.pagemap, a, a.Range)
	return own, own, err
}

// watched does the work of look for a registered area. The error is EPERM if a part of the area is
// not registered. If mark is true, the pages are write-protected again, to track writes until the
// next round.
func (s *Source) watched(a image.Area, mark bool) (f found) {
	var more uint64
	if a.File {
		more |= kern.PageFile
	}
	if feature.GuardScan.Err() == nil {
		more |= kern.PageGuard
	}
	if mark {
		return s.protect(a, more)
	}
	parts, dense := shares(a.Range, s.sent, runtime.GOMAXPROCS(0))
	look := s.watchedPart
	if dense && !a.File && feature.GuardScan.Err() == nil && feature.PagemapHoles.Err() == nil {
		look = s.changedPart // only for dense areas: it also visits pages that were never used
	}
	all := make([]found, len(parts))
	var wg sync.WaitGroup
	for i, p := range parts {
		if i == len(parts)-1 {
			all[i] = look(a, p, false, more, s.scan)
		} else {
			wg.Go(func() { all[i] = look(a, p, false, more, make([]kern.PageRegion, 1024)) })
		}
	}
	wg.Wait()
	for _, x := range all {
		if f.add(x); f.err != nil {
			return f
		}
	}
	return f
}

// protect does the work of watched if mark is true, while the process runs. During a scan the
// process cannot change its areas, and no other code can write to it through the kernel. So protect
// scans the area in pieces of 16 MiB.
func (s *Source) protect(a image.Area, more uint64) (f found) {
	const most, huge = 16 << 20, 2 << 20
	fresh := mem.Subtract([]mem.Range{a.Range}, s.clean)
	if len(fresh) == 0 && a.Len() <= most { // most areas of most rounds
		return s.watchedPart(a, a.Range, true, more, s.scan)
	}
	var pieces []mem.Range
	for at := a.Start; at < a.End; {
		if a.Len() > most {
			if at, f.err = kern.FirstPage(s.pagemap, mem.Range{Start: at, End: a.End}); f.err != nil {
				return f
			} else if at == a.End {
				break
			}
		}
		// The kernel would split a huge page in which a piece begins or ends.
		p := mem.Range{Start: at, End: min(at&^(huge-1)+most, a.End)}
		for _, r := range fresh {
			if r = r.Intersect(p); r.Len() == 0 {
				continue
			}
			if err := kern.UffdUnprotect(s.Uffd, r); err != nil {
				return found{err: fmt.Errorf("%w (%w)", kern.EPERM, err)} // the area has changed
			}
		}
		if f.add(s.watchedPart(a, p, true, more, s.scan)); f.err != nil {
			return f
		}
		pieces, at = add(pieces, p), p.End
	}
	for _, p := range pieces {
		s.clean = mem.Add(s.clean, p)
	}
	if len(pieces) == 0 && !kern.Watched(s.pagemap, a.Range) {
		f.err = kern.EPERM
	}
	return f
}

// found is the result of watched.
type found struct {
	own, written, guards []mem.Range
	err                  error
}

// add appends the result x, whose addresses are higher than those in f.
func (f *found) add(x found) {
	f.own, f.written, f.guards, f.err = append(f.own, x.own...), append(f.written, x.written...), append(f.guards, x.guards...), x.err
}

// watchedPart does the work of watched for p, a part of area a. more has further PAGEMAP_SCAN
// categories to report.
func (s *Source) watchedPart(a image.Area, p mem.Range, mark bool, more uint64, buf []kern.PageRegion) (f found) {
	for p.Start < p.End {
		rs, next, err := s.next(p, mark, more, buf)
		if err != nil {
			return found{err: err}
		}
		for _, r := range rs {
			if r.Categories&kern.PageGuard != 0 {
				f.guards = append(f.guards, r.Range)
				continue
			}
			if empty(a, r) {
				continue
			}
			if a.File && r.Categories&(kern.PagePresent|kern.PageWritten) == 0 {
				// The page looks swapped out. But the kernel leaves the same marker where it
				// evicted a tracked page of the file, or discarded a private page.
				in, err := kern.ReadPages(s.pagemap, r.Range)
				if err != nil {
					return found{err: err}
				}
				for _, x := range in {
					f.own, f.written = add(f.own, x.Range), add(f.written, x.Range)
				}
				continue
			}
			f.own = add(f.own, r.Range)
			if r.Categories&kern.PageWritten != 0 {
				f.written = add(f.written, r.Range)
			}
		}
		if next <= p.Start {
			break
		}
		p.Start = next
	}
	return f
}

// changedPart is a faster watchedPart that does not write-protect pages. It scans only pages that
// were written, mapped or freed since the last round. For all other pages it reuses the results of
// that round.
func (s *Source) changedPart(a image.Area, p mem.Range, _ bool, more uint64, buf []kern.PageRegion) (f found) {
	const near = 128 * mem.PageSize // scanning 128 pages takes as long as one more system call
	rs, err := kern.ScanWritten(s.pagemap, p, buf)
	if err != nil {
		return found{err: err}
	}
	var changed []mem.Range
	for _, r := range rs {
		if n := len(changed); n > 0 && r.Start-changed[n-1].End <= near {
			changed[n-1].End = r.End
		} else {
			changed = append(changed, r.Range)
		}
	}
	for _, r := range append(changed, mem.Range{Start: p.End, End: p.End}) {
		same := mem.Range{Start: p.Start, End: r.Start}
		f.own, f.guards = append(f.own, mem.Within(s.sent, same)...), append(f.guards, mem.Within(s.known, same)...)
		if f.add(s.watchedPart(a, r, false, more, buf)); f.err != nil {
			return f
		}
		p.Start = r.End
	}
	return f
}

// shares divides r into at most n parts that can be scanned in parallel. The kernel visits every
// entry of a page table, so the parts get about equal numbers of page tables. Only tables that map
// a page in used count. dense reports whether used covers at least half of the pages in these
// tables.
func shares(r mem.Range, used []mem.Range, n int) (out []mem.Range, dense bool) {
	const table = 2 << 20 // bytes that one page table maps
	const least = 128     // minimum number of page tables for each goroutine
	var tables []mem.Addr
	var bytes uint64
	for _, x := range used[sort.Search(len(used), func(i int) bool { return used[i].End > r.Start }):] {
		if x.Start >= r.End {
			break
		}
		x = x.Intersect(r)
		bytes += x.Len()
		for t := x.Start &^ (table - 1); t < x.End; t += table {
			if len(tables) == 0 || t > tables[len(tables)-1] {
				tables = append(tables, t)
			}
		}
	}
	n = min(n, len(tables)/least)
	for i := 1; i < n; i++ {
		cut := tables[i*len(tables)/n]
		out, r.Start = append(out, mem.Range{Start: r.Start, End: cut}), cut
	}
	return append(out, r), bytes >= uint64(len(tables))*table/2
}

// next scans the first pages of r. It returns their regions, and the address at which to
// continue.
func (s *Source) next(r mem.Range, mark bool, more uint64, buf []kern.PageRegion) ([]kern.PageRegion, mem.Addr, error) {
	if mark && s.Writers != nil {
		s.Writers.Lock()
		defer s.Writers.Unlock()
	}
	return kern.WatchPages(s.pagemap, r, mark, more, buf)
}

// add appends r to the ascending list rs.
func add(rs []mem.Range, r mem.Range) []mem.Range {
	if n := len(rs); n > 0 && rs[n-1].End == r.Start {
		rs[n-1].End = r.End
		return rs
	}
	return append(rs, r)
}

// empty reports whether the pages r of area a contain no private data: only zeros, or the content
// of the file.
func empty(a image.Area, r kern.PageRegion) bool {
	if a.Shared {
		return false
	}
	return r.Categories&(kern.PagePresent|kern.PageSwapped) == 0 || r.Categories&(kern.PageZero|kern.PageFile) != 0
}

// Own returns the private pages in r, a part of the private area a. pagemap is the process's
// /proc/PID/pagemap.
func Own(pagemap *os.File, a image.Area, r mem.Range) ([]mem.Range, error) {
	rs, err := kern.ScanPages(pagemap, r, 0, nil)
	var out []mem.Range
	for _, x := range rs {
		if !empty(a, x) {
			out = add(out, x.Range)
		}
	}
	return out, err
}

// FileBytes returns the content of the file that the stopped process has mapped at r, a part of
// area a. It returns nil if a page cannot be read, or if the process has its own copy of one.
func (s *Source) FileBytes(a image.Area, r mem.Range) []byte {
	b := make([]byte, r.Len())
	if _, err := s.mem.ReadAt(b, int64(r.Start)); err != nil {
		return nil
	}
	if own, err := Own(s.pagemap, a, mem.Range{Start: r.Start.Page(), End: r.End.PageUp()}); !a.Shared && (err != nil || len(own) > 0) {
		return nil
	}
	return b
}

// Guards returns the guard pages of the process. The process must have been stopped before the last
// Round, and must still be stopped.
func (s *Source) Guards() (guards []mem.Range, err error) {
	rest, err := Guards(s.pagemap, s.unseen)
	all := mem.Normalize(append(rest, s.guards...))
	for _, a := range s.areas { // in an image, each range lies within one area
		guards = append(guards, mem.Within(all, a.Range)...)
	}
	return guards, err
}

// Guards returns the guard pages in the areas as: pages that fault although the area can be
// accessed. pagemap is the process's /proc/PID/pagemap.
func Guards(pagemap *os.File, as []image.Area) ([]mem.Range, error) {
	var out []mem.Range
	buf := make([]kern.PageRegion, 256)
	scan := kern.ScanGuards
	for _, a := range as {
		if a.File && a.Shared {
			continue
		}
		rs, err := scan(pagemap, a.Range, buf)
		// PAGEMAP_SCAN of this kernel does not report guard pages.
		if errors.Is(err, kern.EINVAL) || errors.Is(err, kern.ENOTTY) {
			if feature.GuardPages.Err() != nil {
				return nil, nil // this kernel has no guard pages at all
			}
			scan = kern.ReadGuards
			rs, err = scan(pagemap, a.Range, buf)
		}
		if err != nil {
			return nil, err
		}
		for _, r := range rs {
			out = append(out, r.Range)
		}
	}
	return out, nil
}

// Parse splits a frame into its ranges and their bytes, and refuses invalid ranges and lengths.
func Parse(frame []byte) ([]mem.Range, []byte, error) {
	r := pack.NewReader(frame)
	n := r.Count(16)
	rs := make([]mem.Range, 0, n)
	var total uint64
	for range n {
		x := mem.Range{Start: mem.Addr(r.U64()), End: mem.Addr(r.U64())}
		if x.End <= x.Start || x.Start%mem.PageSize != 0 || x.End%mem.PageSize != 0 || x.End > 1<<47 || x.Len() > uint64(len(frame)) {
			return nil, nil, fmt.Errorf("invalid range %v in a frame of pages", x)
		}
		total += x.Len()
		rs = append(rs, x)
	}
	if r.Err() != nil || uint64(len(r.Rest())) < total {
		return nil, nil, fmt.Errorf("a frame of pages announces %d bytes and carries %d", total, len(r.Rest()))
	}
	return rs, r.Rest()[:total], nil
}

// Write writes a frame into the memory of process pid. m is its /proc/PID/mem, which can also write
// to read-only pages. Write returns the pages that cannot be written at all.
func Write(pid int, m *os.File, frame []byte) (lost []mem.Addr, err error) {
	rs, data, err := Parse(frame)
	if err != nil {
		return nil, err
	}
	return write(pid, m, rs, data)
}

func write(pid int, m *os.File, rs []mem.Range, data []byte) (lost []mem.Addr, err error) {
	if n, err := kern.WriteVM(pid, data, rs...); err == nil && n == len(data) {
		return nil, nil
	} else if kern.IsGone(err) {
		return nil, err
	}
	for _, r := range rs {
		n := int(r.Len())
		if k, err := m.WriteAt(data[:n], int64(r.Start)); err != nil || k != n {
			for a := 0; a < n; a += mem.PageSize {
				if _, err := m.WriteAt(data[a:a+mem.PageSize], int64(r.Start)+int64(a)); err != nil {
					lost = append(lost, r.Start+mem.Addr(a))
				}
			}
		}
		data = data[n:]
	}
	return lost, nil
}
