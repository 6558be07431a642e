package snapshot

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"testing"
	"time"

	"mosix/internal/feature"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/stub"
	"mosix/internal/tracer"
	"mosix/internal/wire"
	"mosix/migrator/pages"
)

// mirror is a Sink that keeps pages by their addresses.
type mirror struct {
	pages map[mem.Addr][]byte
	bytes int // of all frames
}

func (*mirror) Member(int) error         { return nil }
func (*mirror) File(wire.FileBody) error { return nil }
func (*mirror) Space(n int) []byte       { return make([]byte, n) }

func (m *mirror) Layout(b wire.LayoutBody) error {
	maps.DeleteFunc(m.pages, func(at mem.Addr, _ []byte) bool {
		return image.Find(b.Areas, at) == nil || len(mem.Within(b.Zap, mem.Range{Start: at, End: at + 1})) > 0
	})
	return nil
}

func (m *mirror) Pages(frame []byte) error {
	rs, data, err := pages.Parse(frame)
	m.bytes += len(data)
	for _, r := range rs {
		for at := r.Start; at < r.End; at, data = at+mem.PageSize, data[mem.PageSize:] {
			m.pages[at] = data[:mem.PageSize]
		}
	}
	return err
}

// child is a Subject whose image has only its areas.
type child struct{ pid int }

func (child) Interrupt(func() error) error { return nil }

func (c child) Areas() ([]image.Area, error) {
	as, _, err := procfs.Default.Areas(c.pid, "maps", mem.Range{})
	return as, err
}

func (c child) Capture() (img image.Process, err error) {
	img.Areas, err = c.Areas()
	return img, err
}

// startReady starts cmd and waits for its first byte of output. The end of the test kills it.
func startReady(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	out, err := cmd.StdoutPipe()
	if err := errors.Join(err, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	if _, err := out.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
}

// TestRoundsAndCuts copies a shell that keeps changing a large array. After each cut the sink has its
// anonymous memory exactly, and only the first copy is a whole one.
func TestRoundsAndCuts(t *testing.T) {
	feature.Need(t, feature.PagemapScan)
	cmd := exec.Command("bash", "-c", "a=($(seq 100000)); echo; while :; do a[RANDOM % 200]=$RANDOM; done")
	startReady(t, cmd)
	err := tracer.Run(func() error {
		p, err := tracer.Open(cmd.Process.Pid, stub.Load())
		if err != nil {
			return err
		}
		defer p.Close()
		var c Copier
		defer c.Close()
		m, err := c.Add(child{p.PID}, p, true)
		if err := errors.Join(err, p.SeizeAll()); err != nil {
			return err
		}
		if err := errors.Join(m.Track(p.Leader()), p.ReleaseAll()); err != nil {
			return err
		}
		sink, whole := &mirror{pages: map[mem.Addr][]byte{}}, 0
		for i, step := range "RCCRRC" {
			sink.bytes = 0
			if err := copyOnce(t, &c, p, sink, step == 'C'); err != nil {
				return err
			}
			if whole = cmp.Or(whole, sink.bytes); i > 0 && sink.bytes > whole/2 {
				t.Errorf("step %d has sent %d bytes of %d", i, sink.bytes, whole)
			}
			letRun(p.PID, 5*time.Millisecond)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// TestKilledDuringACut: the sink must not take the rest of a dying process for a complete copy.
func TestKilledDuringACut(t *testing.T) {
	cmd := exec.Command("sh", "-c", "echo; while :; do :; done")
	startReady(t, cmd)
	err := tracer.Run(func() error {
		p, err := tracer.Open(cmd.Process.Pid, stub.Load())
		if err != nil {
			return err
		}
		defer p.Close()
		var c Copier
		defer c.Close()
		sink := &mirror{pages: map[mem.Addr][]byte{}}
		_, err = c.Add(child{p.PID}, p, false)
		if err := errors.Join(err, p.SeizeAll()); err != nil {
			return err
		}
		b, err := c.Cut(sink)
		if err := errors.Join(err, cmd.Process.Kill()); err != nil {
			return err
		}
		if err := b.Send(sink); !errors.Is(err, tracer.ErrGone) {
			t.Errorf("Send returns %v", err)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// copyOnce sends a round, or a cut that it then compares with the process.
func copyOnce(t *testing.T, c *Copier, p *tracer.Process, sink *mirror, cut bool) error {
	if !cut {
		b, err := c.Round(sink)
		if err != nil {
			return err
		}
		return b.Send(sink)
	}
	if err := p.SeizeAll(); err != nil {
		return err
	}
	b, err := c.Cut(sink)
	if err == nil {
		err = b.Send(sink)
	}
	if err != nil {
		return err
	}
	page, zeros := make([]byte, mem.PageSize), make([]byte, mem.PageSize)
	for _, a := range b.Images[0].Areas {
		for at := a.Start; at < a.End && a.Writable(); at += mem.PageSize {
			got := sink.pages[at]
			if got == nil && a.File {
				continue
			} else if got == nil {
				got = zeros
			}
			if _, err := p.Mem.ReadAt(page, int64(at)); err != nil || !bytes.Equal(page, got) {
				t.Errorf("the page at %v of %s differs: %v", at, a.Name, err)
			}
		}
	}
	return p.ReleaseAll()
}

// TestLostCopies takes copies of a program that rewrites, frees and maps memory. Some copies never reach
// the sink, and some leave memory unprotected. The sink is exact after each that does.
func TestLostCopies(t *testing.T) {
	feature.Need(t, feature.PagemapScan)
	const script = `$| = 1; $hot = "a" x 7e6; print "\n"; for (;;) { $hot =~ tr/a-z/b-za/; $i = rand 8; undef $some[$i]; $some[$i] = $hot x (rand() < .3) }`
	_, err := exec.LookPath("perl")
	feature.Unless(t, err)
	cmd := exec.Command("perl", "-e", script)
	startReady(t, cmd)
	err = tracer.Run(func() error {
		p, err := tracer.Open(cmd.Process.Pid, stub.Load())
		if err != nil {
			return err
		}
		defer p.Close()
		src, err := pages.Open(p)
		if err := errors.Join(err, p.SeizeAll()); err != nil {
			return err
		}
		defer src.Close()
		if err := errors.Join(src.Track(p.Leader()), p.ReleaseAll()); err != nil {
			return err
		}
		src.Stale = true
		home := &mirror{pages: map[mem.Addr][]byte{}}
		for _, step := range "CLCSSLLSCSC" {
			c := Copier{Again: true}
			c.AddTracked(child{p.PID}, p, src)
			sink := &mirror{pages: maps.Clone(home.pages)}
			if err := copyOnce(t, &c, p, sink, true); err != nil {
				return err
			}
			if step == 'L' {
				src.Rewind()
			} else {
				src.Confirm()
				home = sink
			}
			if step == 'S' {
				src.Spare()
			}
			letRun(p.PID, 30*time.Millisecond)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// letRun waits until a process has computed for the time d, or has ended.
func letRun(pid int, d time.Duration) {
	cpu, err := kern.UsedTime(pid)
	for now := cpu; now < cpu+d && err == nil; now, err = kern.UsedTime(pid) {
		time.Sleep(time.Millisecond)
	}
}

// idleChild is a child that changes no area while it is copied.
type idleChild struct{ child }

func (idleChild) Interrupt(f func() error) error { return f() }

// TestNewAreasAreSentOnce: a young process maps most of its memory between Track and the first round.
func TestNewAreasAreSentOnce(t *testing.T) {
	feature.Need(t, feature.PagemapScan)
	_, err := exec.LookPath("perl")
	feature.Unless(t, err)
	cmd := exec.Command("perl", "-e", `$| = 1; print "\n"; $heap = "a" x <STDIN>; close STDIN; sleep`)
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	startReady(t, cmd)
	const heap = 16 << 20
	err = tracer.Run(func() error {
		p, err := tracer.Open(cmd.Process.Pid, stub.Load())
		if err != nil {
			return err
		}
		defer p.Close()
		var c Copier
		defer c.Close()
		m, err := c.Add(idleChild{child{p.PID}}, p, true)
		if err := errors.Join(err, p.SeizeAll()); err != nil {
			return err
		}
		if err := errors.Join(m.Track(p.Leader()), p.ReleaseAll()); err != nil {
			return err
		}
		for err == nil { // until it has closed its input
			_, err = fmt.Fprintln(in, heap)
		}
		sink := &mirror{pages: map[mem.Addr][]byte{}}
		err = copyOnce(t, &c, p, sink, false)
		first := sink.bytes
		if err = errors.Join(err, copyOnce(t, &c, p, sink, true)); first < heap || sink.bytes-first > heap/8 {
			t.Errorf("the round has sent %d bytes, and the cut %d", first, sink.bytes-first)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
