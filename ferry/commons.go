package ferry

import (
	"fmt"
	"os"

	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
)

// commons makes sure that writable shared memory is sent only once, when all members of the family
// are stopped. Precopy cannot send it for two reasons. Tracking one process misses the writes of
// others, such as a short-lived child. And at home, an old page in one member's pages.Shelf could
// overwrite a newer page from another member.
type commons struct {
	sent map[image.Object][]mem.Range // sent ranges of each object; nil while the processes run
}

// allStopped notes that all processes are stopped, so that shared memory can be sent.
func (c *commons) allStopped() { c.sent = map[image.Object][]mem.Range{} }

// has reports whether a is shared memory that the process may write.
func (c *commons) has(a image.Area) bool { return a.File && a.Shared && !a.Fixed() }

// unsent returns the parts of the shared areas of process pid that no other member has sent. as has
// the areas of that process. Holes are left out, because they are holes at the target too: a guest
// goes home to punch a hole (MADV_REMOVE).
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
		return []mem.Range{r} // a System V segment, or an area that the process has changed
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
