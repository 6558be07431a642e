package snapshot

import (
	"os"

	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/sharers"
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

// isCommon reports whether a is shared memory that the process may write.
func isCommon(a image.Area) bool { return a.File && a.Shared && !a.Fixed() }

// unsent returns the parts of the shared areas of process pid that no other member has sent. as has
// the areas of that process. Holes are left out, because they are holes at the target too: a guest
// goes home to punch a hole (MADV_REMOVE).
func (c *commons) unsent(as []image.Area, pid int) (out []mem.Range) {
	if c.sent == nil {
		return nil
	}
	data := map[image.Object][]mem.Range{}
	for _, a := range as {
		if !isCommon(a) || a.IsAnchored() {
			continue
		}
		if _, ok := data[a.Object]; !ok {
			data[a.Object] = dataOf(pid, a)
		}
		in := mem.Range{Start: mem.Addr(a.Offset), End: mem.Addr(a.Offset + a.Len())}
		for _, r := range mem.Subtract([]mem.Range{in}, c.sent[a.Object]) {
			for _, p := range mem.Within(data[a.Object], r) {
				start := a.Start + (p.Start - in.Start)
				out = append(out, mem.Range{Start: start, End: start + mem.Addr(p.Len())})
			}
		}
		c.sent[a.Object] = mem.Add(c.sent[a.Object], in)
	}
	return out
}

// everything is the range of all offsets in a file.
var everything = []mem.Range{{End: 1 << 62}}

// dataOf returns the parts of an object that were ever written; the rest is zeros. Process pid has
// mapped the object as area a.
func dataOf(pid int, a image.Area) []mem.Range {
	link := procfs.Default.MapFile(pid, a.Range)
	if a.Name != "/dev/zero (deleted)" {
		_, answer := watcherOf(pid, link)
		if answer != sharers.Alone { // a watcher would notice the open
			return everything
		}
	}
	f, err := os.Open(link)
	if err != nil {
		return everything // a System V segment, or an area that the process has changed
	}
	defer f.Close()
	return dataIn(f)
}

// dataIn returns the parts of file f that are not holes, or everything if the file system cannot
// tell. Call it once for all areas of a file: SEEK_HOLE may visit each page up to the file's end.
func dataIn(f *os.File) (out []mem.Range) {
	for at := int64(0); ; {
		from, to, ok, err := kern.NextData(f, at)
		if err != nil {
			return everything
		}
		if !ok {
			return out
		}
		out = mem.Add(out, mem.Range{Start: mem.Addr(from).Page(), End: mem.Addr(to).PageUp()})
		at = int64(out[len(out)-1].End)
	}
}
