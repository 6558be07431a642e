package checkpoint

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/pack"
	"mosix/internal/procfs"
	"mosix/internal/wire"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func golden() *Manifest { return must(Decode(must(os.ReadFile("testdata/golden/1.manifest")))) }

const heapAt = 1 << 30

// save adds a version whose only process has the memory heap. The stream carries it.
func save(t *testing.T, d *Dir, heap []byte, keep int) *Manifest {
	t.Helper()
	job := golden().Job
	job.Objects, job.Processes[0].Space = nil, 0
	job.Processes[0].Image.Areas = []image.Area{{Range: mem.Range{Start: heapAt, End: heapAt + mem.Addr(len(heap))}, Prot: 3}}
	w := must(d.NewVersion())
	defer w.Abort()
	got := must(NewStream(streamOf(t, &job, heap)).Receive(w.Take))
	return must(w.Commit(got, keep))
}

func streamOf(t testing.TB, job *Job, heap []byte) *bytes.Buffer {
	var pages pack.Writer
	pages.U32(1)
	pages.U64(heapAt)
	pages.U64(heapAt + uint64(len(heap)))
	var b bytes.Buffer
	s := NewStream(&b)
	if s.Layout(wire.LayoutBody{Areas: job.Processes[0].Areas()}) != nil || s.Pages(append(pages.B, heap...)) != nil || s.Job(job) != nil {
		t.Fatal("cannot encode the job")
	}
	return &b
}

func load(d *Dir, version, size int) ([]byte, error) {
	r, err := d.Read(version)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	var mu sync.Mutex // guards heap
	heap := make([]byte, size)
	return heap, r.Load(Target{r.Processes[0].Memory, func(at mem.Addr, b []byte) error {
		mu.Lock()
		defer mu.Unlock()
		copy(heap[at-heapAt:], b)
		return nil
	}})
}

// Each version must read back whole, add little more than what has changed, and leave the directory bounded.
func TestVersions(t *testing.T) {
	const pages, keep, rounds = 400, 2, 30
	random := rand.NewChaCha8([32]byte{1})
	d := must(Create(t.TempDir()))
	defer d.Close()
	heap, before := make([]byte, pages*mem.PageSize), []byte(nil)
	_, _ = random.Read(heap)
	var written int64
	for version := 1; version <= rounds; version++ {
		written += save(t, d, heap, keep).Written
		for v, want := range map[int][]byte{version: heap, version - 1: before} {
			if got, err := load(d, v, len(heap)); v > 0 && (err != nil || !bytes.Equal(got, want)) {
				t.Fatalf("after version %d, version %d differs: %v", version, v, err)
			}
		}
		before = bytes.Clone(heap)
		for range pages / 10 {
			_, _ = random.Read(heap[random.Uint64()%pages*mem.PageSize:][:8])
		}
	}
	var size int64
	for _, name := range must(filepath.Glob(filepath.Join(d.Path, "*"+pagesSuffix))) {
		size += must(os.Stat(name)).Size()
	}
	if all := int64(len(heap)); written > rounds*all/4 || size > 3*all || len(must(d.Versions())) != keep {
		t.Errorf("%d bytes of memory: wrote %d, and keeps %d in the versions %v", all, written, size, must(d.Versions()))
	}
}

func TestNewVersionNeedsNoDamagedBlock(t *testing.T) {
	d := must(Create(t.TempDir()))
	defer d.Close()
	heap := make([]byte, 300*mem.PageSize)
	_, _ = rand.NewChaCha8([32]byte{2}).Read(heap)
	save(t, d, heap, 2)
	f := must(os.OpenFile(filepath.Join(d.Path, "1.pages"), os.O_WRONLY, 0))
	defer f.Close()
	must(f.WriteAt([]byte("damage"), 5000))
	save(t, d, heap, 2)
	if _, err := load(d, 1, len(heap)); err == nil {
		t.Error("the damaged version loads")
	}
	if got, err := load(d, 2, len(heap)); err != nil || !bytes.Equal(got, heap) {
		t.Errorf("the new version differs: %v", err)
	}
}

func TestAbsurdManifests(t *testing.T) {
	for name, change := range map[string]func(*Manifest){
		"block":      func(m *Manifest) { m.Blocks[0].Length = 1 << 31 },
		"pages":      func(m *Manifest) { m.Processes[0].Memory[0].Pages = 60000 },
		"address":    func(m *Manifest) { m.Processes[0].Memory[0].At = 1 << 60 },
		"object":     func(m *Manifest) { m.Objects[0].Size = 1 << 60 },
		"pipe":       func(m *Manifest) { m.Pipes[0].Size = 1 << 40 },
		"descriptor": func(m *Manifest) { m.Processes[0].FDs[0].N = 1 << 30 },
		"timer":      func(m *Manifest) { m.Processes[0].Timers = []Timer{{ID: 1 << 30}} },
		"processes":  func(m *Manifest) { m.Processes = make([]Process, MaxProcesses+1) },
		"entries":    func(m *Manifest) { m.Pipes = make([]Pipe, maxValues) },
		"parent":     func(m *Manifest) { m.Processes[0].Parent = 0 },
		"kind":       func(m *Manifest) { m.Files[0].Kind = "inotify" },
		"timerfd":    func(m *Manifest) { m.Files[0].Kind = TimerFD },
		"copy":       func(m *Manifest) { m.Copies = []Copy{{Size: MaxCopy}} },
		"scratch":    func(m *Manifest) { m.Scratch = []Scratch{{Folder: Folder{"tmp", []Entry{{Name: "."}}}}} },
		"top link":   func(m *Manifest) { m.Scratch = []Scratch{{Folder: Folder{"/a", []Entry{{".", os.ModeDir, "/b"}}}}} },
		"below a link": func(m *Manifest) {
			m.Folder = &Folder{"/a", []Entry{{".", os.ModeDir, ""}, {"l", os.ModeDir, "/b"}, {Name: "l/c"}}}
		},
		"folder":    func(m *Manifest) { m.Folder = &Folder{"/a", []Entry{{Name: "../b"}}} },
		"ring":      func(m *Manifest) { m.Rings = []kern.Ring{{Done: 1 << 31}} },
		"ring area": func(m *Manifest) { m.Processes[0].RingAreas = []RingArea{{File: 99}} },
		"sender":    func(m *Manifest) { m.Sockets = []Socket{{Peer: None, Datagrams: []Datagram{{From: 1}}}} },
		"fifo":      func(m *Manifest) { m.Pipes[0].Path = "/fifo" },
		"terminal":  func(m *Manifest) { m.Terminal = &Terminal{Foreground: 1} },
		"zombie": func(m *Manifest) {
			m.Processes = append(m.Processes, Process{PID: 99, Zombie: new(0), Rights: []int{9}})
		},
		"no rights": func(m *Manifest) { m.Rights = []Rights{{}} },
		"rights":    func(m *Manifest) { m.Processes[0].Rights = []int{0} },
		"uid":       func(m *Manifest) { m.Processes[0].Rights, m.Rights = []int{0}, []Rights{{UID: IDs{Saved: ^uint32(0)}}} },
	} {
		m := golden()
		change(m)
		if _, err := Decode(must(m.Encode())); err == nil || !strings.Contains(err.Error(), "invalid") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// FuzzReader gives each manifest its checksum, so that the checks behind that are reached.
func FuzzReader(f *testing.F) {
	_, body, _ := bytes.Cut(must(golden().Encode()), []byte("\n"))
	f.Add(body, must(os.ReadFile("testdata/golden/1.pages")))
	f.Add(body, []byte("cut"))
	_, body, _ = bytes.Cut(must(os.ReadFile("testdata/golden3/1.manifest")), []byte("\n"))
	f.Add(body, must(os.ReadFile("testdata/golden3/1.pages")))
	m := golden()
	m.Rings, m.Terminal, m.Folder = []kern.Ring{{Results: 2, Done: 1}}, &Terminal{}, &Folder{"/a", []Entry{{".", os.ModeDir, ""}, {"b", os.ModeSymlink, "c"}}}
	m.Scratch, m.Omitted = []Scratch{{Folder: *m.Folder, Private: true}}, []Text{"/b"}
	m.Files[0], m.Processes[0].RingAreas = File{Kind: IOUring}, []RingArea{{Range: mem.Range{End: mem.PageSize}}}
	_, body, _ = bytes.Cut(must(must(Decode(must(m.Encode()))).Encode()), []byte("\n"))
	f.Add(body, must(os.ReadFile("testdata/golden/1.pages")))
	f.Add([]byte(`{"keep":1,"processes":[{"pid":5,"parent":-1,"group":-1,"image":null}]}`), []byte{})
	f.Fuzz(func(t *testing.T, body, pages []byte) {
		d := must(Create(t.TempDir()))
		defer d.Close()
		if d.root.WriteFile("1.manifest", append(fmt.Appendf(nil, headLine, Format, sha256.Sum256(body)), body...), 0o600) != nil || d.root.WriteFile("1.pages", pages, 0o600) != nil {
			t.Fatal("cannot write the checkpoint")
		}
		r, err := d.Read(0)
		if err != nil {
			return
		}
		defer r.Close()
		for _, runs := range r.allRuns() {
			_ = r.Load(Target{*runs, func(at mem.Addr, b []byte) error { // damaged pages are an error
				if len(mem.Subtract([]mem.Range{{Start: at, End: at + mem.Addr(len(b))}}, runs.Ranges())) > 0 {
					t.Errorf("%d bytes at %v are not in the list", len(b), at)
				}
				return nil
			}})
		}
	})
}

// FuzzRecord checks that a record which can be read survives a change.
func FuzzRecord(f *testing.F) {
	f.Add([]byte(`{"command":["a\\xff"],"period_ns":5,"stopped":1,"crowded":["/a"],"folder":"/b","scratch":["/c"],"heir":"/dev/null"}`), []byte{0, 0, 0, 0})
	f.Add([]byte(`{"last":{"pid":-1}}`), []byte{1})
	f.Fuzz(func(t *testing.T, record, status []byte) {
		d := must(Create(t.TempDir()))
		defer d.Close()
		if d.root.WriteFile(recordName, record, 0o600) != nil || d.root.WriteFile(statusName, status, 0o600) != nil {
			t.Fatal("cannot write the record")
		}
		if r, err := d.Record(); err == nil && (d.SetRecord(r) != nil || !bytes.Equal(must(json.Marshal(r)), must(json.Marshal(must(d.Record()))))) {
			t.Errorf("%+v reads back differently", r)
		}
	})
}

// FuzzStream checks that a stream gives an error, or a version that can be read.
func FuzzStream(f *testing.F) {
	job := golden().Job
	job.Processes[0].Image.Areas = []image.Area{{Range: mem.Range{Start: heapAt, End: heapAt + mem.PageSize}}}
	f.Add(streamOf(f, &job, make([]byte, mem.PageSize)).Bytes())
	f.Add([]byte{pagesFrame, 255, 255, 255, 255})
	f.Fuzz(func(t *testing.T, stream []byte) {
		d := must(Create(t.TempDir()))
		defer d.Close()
		w := must(d.NewVersion())
		defer w.Abort()
		job, err := NewStream(bytes.NewBuffer(stream)).Receive(w.Take)
		if err == nil {
			_, err = w.Commit(job, 1)
		}
		if err == nil {
			must(d.Read(0)).Close()
		}
	})
}

// TestAnnouncedFrame: a header alone takes no memory, and an answer has a small limit.
func TestAnnouncedFrame(t *testing.T) {
	s := NewStream(bytes.NewBuffer([]byte{jobFrame, 0, 0, 0, 16, '{'}))
	if _, err := s.Receive(nil); !errors.Is(err, ErrBroken) || s.buf.Cap() > 1<<20 {
		t.Errorf("one byte of 256 MiB: %v, with a buffer of %d bytes", err, s.buf.Cap())
	}
	if err := NewStream(bytes.NewBuffer([]byte{doneFrame, 0, 0, 0, 16})).AwaitDone(new(bool)); !errors.Is(err, errStream) {
		t.Errorf("an answer of 256 MiB: %v", err)
	}
}

func TestSurplus(t *testing.T) {
	user := func(uid uint32, label string, filters int, groups ...uint32) *Rights {
		return &Rights{UID: IDs{Effective: uid}, GID: IDs{Effective: 100}, Groups: groups, Label: procfs.Confinement(label), Filters: filters}
	}
	for _, c := range []struct {
		job, own *Rights
		want     string
	}{
		{user(5, "unconfined\n", 0, 4, 6), user(5, "code (unconfined)\n", 1, 100, 6), ""},
		{user(5, "unconfined_u:unconfined_r:unconfined_t:s0\x00", 0), user(5, "", 0, 6, 6), ""},
		{user(5, "", 0), user(0, "", 0, 6), ""},
		{user(5, "", 1), user(0, "", 0), "a seccomp filter less"},
		{user(5, "sim (enforce)\n", 0), user(0, "unconfined\n", 0), `another security label than "sim (enforce)"`},
		{user(5, "sim (enforce)\n", 0), user(5, "sim (enforce)\n", 0), ""},
	} {
		if got := strings.Join(c.job.Surplus(c.own), ", "); got != c.want {
			t.Errorf("%+v by %+v: %q, want %q", c.job, c.own, got, c.want)
		}
	}
}
