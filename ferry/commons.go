package ferry

import (
	"fmt"
	"os"

	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
)

// commons decides when memory that processes share, or may share, is sent: once, when all members
// of the family are stopped. Before that, tracking the written pages of one process misses what
// others write, such as a child that has ended since. And at home, an old page of one member could
// wait on the shelf and replace a newer one of another member.
type commons struct {
	sent map[image.Object][]mem.Range // parts that were sent; nil while the processes run
}

// allStopped notes that all processes are stopped, so that shared memory can be sent.
func (c *commons) allStopped() { c.sent = map[image.Object][]mem.Range{} }

// has reports whether a is shared memory that the process may write.
func (c *commons) has(a image.Area) bool { return a.File && a.Shared && !a.Fixed() }

// unsent returns the parts of the shared areas in as, which process pid has, that no other member
// has sent. Holes are left out, because they are holes at the target too: a guest goes home to make
// one (MADV_REMOVE).
func (c *commons) unsent(as []image.Area, pid int) (out []mem.Range) {
	if c.sent == nil {
		return nil
	}
	for _, a := range as {
		if !c.has(a) || a.IsAnchored() {
			continue
		}
		in := mem.Range{Start: mem.Addr(a.Offset), End: mem.Addr(a.Offset + a.Len())}
		for _, r := range mem.Subtract([]mem.Range{in}, c.sent[a.Object]) {
			for _, p := range dataOf(pid, a, r) {
				start := a.Start + (p.Start - in.Start)
				out = append(out, mem.Range{Start: start, End: start + mem.Addr(p.Len())})
			}
		}
		c.sent[a.Object] = mem.Normalize(append(c.sent[a.Object], in))
	}
	return out
}

// dataOf returns the parts of r that were ever written; the rest is zeros. r is a range of the
// object that process pid has mapped as area a.
func dataOf(pid int, a image.Area, r mem.Range) []mem.Range {
	f, err := os.Open(fmt.Sprintf("/proc/%d/map_files/%x-%x", pid, uint64(a.Start), uint64(a.End)))
	if err != nil {
		return []mem.Range{r} // a System V segment, or an area that has changed since
	}
	defer f.Close()
	return dataIn(f, r)
}

// dataIn returns the parts of the range r of file f that are not holes, or all of r if the file
// system cannot tell.
func dataIn(f *os.File, r mem.Range) (out []mem.Range) {
	for at := r.Start; at < r.End; {
		from, to, ok, err := kern.NextData(f, int64(at))
		if err != nil {
			return []mem.Range{r}
		}
		if !ok || mem.Addr(from) >= r.End {
			return out
		}
		part := mem.Range{Start: max(mem.Addr(from).Page(), at), End: min(mem.Addr(to).PageUp(), r.End)}
		out = append(out, part)
		at = part.End
	}
	return out
}
