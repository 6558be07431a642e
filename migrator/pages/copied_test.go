package pages

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"

	"mosix/internal/feature"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/stub"
	"mosix/internal/tracer"
)

// victim is a child process that executes commands.
type victim struct {
	sums bool // written pages are found by checksums
	t    testing.TB
	cmd  *exec.Cmd
	in   io.Writer
	out  *bufio.Reader

	lenient bool // commands that fail are ignored

	writers sync.Locker // see Source
	stale   bool        // see Source
	zaps    int         // see Source
	still   func()      // called before the victim is stopped for the last round
}

func start(t testing.TB) *victim {
	t.Helper()
	feature.Need(t, feature.PtraceSeize, feature.Pidfd, feature.ProcessVM, feature.UffdWPAsync, feature.PagemapScan, feature.MapFiles)
	cmd := exec.Command("/proc/self/exe")
	cmd.Env = append(os.Environ(), "PAGES_VICTIM=1", "GOMAXPROCS=2")
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	v := &victim{t: t, cmd: cmd, in: in, out: bufio.NewReader(out)}
	if s, err := v.out.ReadString('\n'); s != "ready\n" {
		t.Fatalf("the victim said %q, %v", s, err)
	}
	return v
}

// tell makes the victim execute the lines.
func (v *victim) tell(lines string) error {
	for line := range strings.Lines(lines) {
		line = strings.TrimSpace(line)
		if line == "" {
			continue
		}
		if _, err := fmt.Fprintln(v.in, line); err != nil {
			return err
		}
		if s, err := v.out.ReadString('\n'); err != nil || s != "ok\n" && !v.lenient {
			return fmt.Errorf("the victim was told %q and said %q, %v", line, s, err)
		}
	}
	return nil
}

func (v *victim) areas() ([]image.Area, error) {
	as, _, err := procfs.Default.Areas(v.cmd.Process.Pid, "maps", mem.Range{})
	return as, err
}

// copied is the memory at the target.
type copied struct {
	pages map[mem.Addr][]byte // missing pages are zero
	areas []image.Area

	stale bool        // it is a shadow: it has old memory everywhere, which remains when areas change
	clean []mem.Range // ranges without old memory
}

// layout changes the areas and empties ranges as the target does.
func (c *copied) layout(as []image.Area, zap []mem.Range) {
	c.clean = mem.Normalize(append(c.clean, zap...))
	for at := range c.pages {
		have, want := image.Find(c.areas, at), image.Find(as, at)
		gone := !c.stale && (have == nil || want == nil || !want.Stays(*have, mem.Range{Start: at, End: at + mem.PageSize}))
		i, found := slices.BinarySearchFunc(zap, at, func(z mem.Range, at mem.Addr) int { return cmp.Compare(z.Start, at) })
		gone = gone || found || i > 0 && zap[i-1].Contains(at)
		if gone {
			delete(c.pages, at)
		}
	}
	c.areas = as
}

func (c *copied) frame(f []byte) error {
	rs, data, err := Parse(f)
	if err != nil {
		return err
	}
	for _, r := range rs {
		for a := r.Start; a < r.End; a += mem.PageSize {
			c.pages[a] = bytes.Clone(data[:mem.PageSize])
			data = data[mem.PageSize:]
		}
	}
	return nil
}

// differ compares the copy with all memory of the stopped process.
func (c *copied) differ(p *tracer.Process, as []image.Area) error {
	pm, err := os.Open(fmt.Sprintf("/proc/%d/pagemap", p.PID))
	if err != nil {
		return err
	}
	defer pm.Close()
	look := map[mem.Addr]bool{}
	for a := range c.pages {
		if !c.stale || image.Find(as, a) != nil { // a shadow unmaps the others in the end
			look[a] = true
		}
	}
	for _, a := range as {
		rs, err := kern.ScanPages(pm, a.Range, 0, nil)
		if err != nil {
			return err
		}
		for _, r := range rs {
			for at := r.Start; at < r.End; at += mem.PageSize {
				look[at] = true
			}
		}
		if (a.File || a.Shared) && a.Prot != 0 { // these have content that nobody has touched; what nobody can touch does not travel
			for at := a.Start; at < a.End; at += mem.PageSize {
				look[at] = true
			}
		}
	}
	guards, err := Guards(pm, as)
	if err != nil {
		return err
	}
	for _, r := range guards { // the target makes them last, whatever is there
		for at := r.Start; at < r.End; at += mem.PageSize {
			delete(look, at)
		}
	}
	zero, b := make([]byte, mem.PageSize), make([]byte, mem.PageSize)
	var bad []string
	for _, a := range as {
		if c.stale && !a.Shared {
			for _, r := range mem.Subtract([]mem.Range{a.Range}, c.clean) {
				bad = append(bad, fmt.Sprintf("old memory stays at %v", r))
			}
		}
	}
	for a := range look {
		if n, err := p.Mem.ReadAt(b, int64(a)); err != nil || n != len(b) {
			// Guards does not report the guard pages of shared memory.
			if x := image.Find(as, a); c.pages[a] != nil && (x == nil || !x.Shared) {
				bad = append(bad, fmt.Sprintf("%x was sent and cannot be read: %v", uint64(a), err))
			}
			continue
		}
		have, ok := c.pages[a]
		if !ok {
			have = zero
			if x := image.Find(as, a); x.File { // the target has it from the file
				if have, err = inFile(p.PID, *x, a); err != nil {
					return err
				}
			}
		}
		if !bytes.Equal(have, b) {
			bad = append(bad, fmt.Sprintf("%x in %+v (sent: %v)", uint64(a), *image.Find(as, a), ok))
		}
	}
	if len(bad) > 0 {
		return fmt.Errorf("%d of %d pages differ: %s", len(bad), len(look), strings.Join(bad[:min(len(bad), 3)], "; "))
	}
	return nil
}

// guarded compares the guard pages that s has found in its rounds with those of the stopped process.
func guarded(s *Source, as []image.Area) error {
	got, err := s.Guards()
	want, err2 := Guards(s.pagemap, as)
	if err := errors.Join(err, err2); err != nil {
		return err
	}
	if got, want = mem.Normalize(got), mem.Normalize(want); !slices.Equal(got, want) {
		return fmt.Errorf("found the guard pages %v, want %v", got, want)
	}
	return nil
}

// inFile reads the page of the mapped file that an area has at the address at.
func inFile(pid int, a image.Area, at mem.Addr) ([]byte, error) {
	f, err := os.Open(fmt.Sprintf("/proc/%d/map_files/%x-%x", pid, uint64(a.Start), uint64(a.End)))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b := make([]byte, mem.PageSize)
	if _, err = f.ReadAt(b, int64(a.Offset)+int64(at-a.Start)); errors.Is(err, io.EOF) {
		err = nil
	}
	return b, err
}

// move copies the victim while between changes it: one round before each part, and a last one when
// the victim is stopped. It returns the differences between the copy and the victim, and the bytes
// that each round has sent. Commands after a "|" in a part are executed during the next round,
// between reading the areas and scanning their pages.
func move(v *victim, track, honourZap bool, between ...string) (sent []uint64, err error) {
	err = tracer.Run(func() error {
		p, err := tracer.Open(v.cmd.Process.Pid, stub.Load())
		if err != nil {
			return err
		}
		defer p.Close()
		s, err := Open(p)
		if err != nil {
			return err
		}
		defer s.Close()
		s.Writers, s.Stale, s.zaps = v.writers, v.stale, cmp.Or(v.zaps, s.zaps)
		if v.sums {
			s.sums = newSentSums()
		} else if track {
			l, err := p.Seize(p.PID)
			if err != nil {
				return err
			}
			if err := errors.Join(s.Track(l), l.Release()); err != nil {
				return err
			}
		}
		c := copied{pages: map[mem.Addr][]byte{}, stale: v.stale}
		meanwhile := ""
		round := func(last bool) error {
			as, err := v.areas()
			if err == nil {
				err = v.tell(meanwhile)
			}
			if err != nil {
				return err
			}
			d, err := s.Round(as, last, nil)
			if err != nil {
				return err
			}
			if !honourZap {
				d.Zap = nil
			}
			c.layout(as, d.Zap)
			n, err := s.Send(d.Send, c.frame)
			sent = append(sent, n)
			return err
		}
		for _, lines := range between {
			if track {
				if err := round(false); err != nil {
					return err
				}
			}
			before, after, _ := strings.Cut(lines, "|")
			if err := v.tell(before); err != nil {
				return err
			}
			meanwhile = after
		}
		if v.still != nil {
			v.still()
		}
		if err := p.SeizeAll(); err != nil {
			return err
		}
		if err := round(true); err != nil {
			return err
		}
		as, err := v.areas()
		if err != nil {
			return err
		}
		return errors.Join(c.differ(p, as), guarded(s, as), p.ReleaseAll())
	})
	return sent, err
}
