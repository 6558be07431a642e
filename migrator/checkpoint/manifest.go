package checkpoint

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/mem"
)

// Format is the version of the format. History:
//
//	1  2026-12  first; images have image.CodecVersion 7
//	2  2026-12  the rights of each thread, which a reader of format 1 would ignore
//	3  2026-12  pipelines, copies of files, terminal modes, and more kinds of descriptors
const Format = 3

// Limits of a checkpoint.
const (
	MaxProcesses = 1024
	MaxFD        = 1 << 20
	MaxTimerID   = 1 << 16
	MaxUnread    = 64 << 20 // bytes in one pipe or socket
	maxManifest  = 1 << 30
	maxUnsummed  = 32 << 20 // bytes of job.json; a longer manifest gets memory only if its sum is right
	maxValues    = 1 << 20  // numbers, strings and objects in a manifest
	maxAddress   = 1 << 47
)

// blockPages is the number of pages in a full Block.
const blockPages = 256

// Manifest is one version in a directory.
type Manifest struct {
	Job
	Keep    int    `json:"keep"`    // how many versions the directory keeps
	Written int64  `json:"written"` // bytes of pages that this version has added to the directory
	Blocks  Blocks `json:"blocks"`
}

// Block is a compressed piece of a file of pages.
type Block struct {
	Offset uint64
	File   uint32 // the version that has written the file
	Length uint32
	Pages  uint32
	Sum    uint32 // CRC-32C of the compressed bytes
}

// Run says where the content of neighbouring pages is.
type Run struct {
	At           mem.Addr // address in a process, or offset in an Object
	Block        uint32   // index
	First, Pages uint16   // within the block
}

// Range returns the addresses of r.
func (r Run) Range() mem.Range {
	return mem.Range{Start: r.At, End: r.At + mem.Addr(r.Pages)*mem.PageSize}
}

// Blocks and Runs are long, so JSON has them as little-endian structures in base64.
type (
	Blocks []Block
	Runs   []Run // ascending
)

func (b Blocks) MarshalText() ([]byte, error)     { return encodeList(b) }
func (b *Blocks) UnmarshalText(text []byte) error { return decodeList(text, (*[]Block)(b)) }
func (r Runs) MarshalText() ([]byte, error)       { return encodeList(r) }
func (r *Runs) UnmarshalText(text []byte) error   { return decodeList(text, (*[]Run)(r)) }

// Ranges returns the addresses that have content.
func (r Runs) Ranges() (out []mem.Range) {
	for _, x := range r {
		out = append(out, x.Range())
	}
	return mem.Normalize(out)
}

// Without returns r without the pages in the ranges where that other has from the same place.
func (r Runs) Without(other Runs, where []mem.Range) (out Runs) {
	for _, x := range r {
		for ; x.Pages > 0; x.At, x.First, x.Pages = x.At+mem.PageSize, x.First+1, x.Pages-1 {
			for len(other) > 0 && other[0].Range().End <= x.At {
				other = other[1:]
			}
			for len(where) > 0 && where[0].End <= x.At {
				where = where[1:]
			}
			leadsTo := func(o Run) bool {
				return o.At <= x.At && o.Block == x.Block && o.First+uint16((x.At-o.At)/mem.PageSize) == x.First
			}
			switch last := len(out) - 1; {
			case len(where) > 0 && where[0].Start <= x.At && len(other) > 0 && leadsTo(other[0]):
			case last >= 0 && out[last].Range().End == x.At && leadsTo(out[last]):
				out[last].Pages++
			default:
				out = append(out, Run{x.At, x.Block, x.First, 1})
			}
		}
	}
	return out
}

func encodeList[T any](list []T) ([]byte, error) {
	b, err := binary.Append(nil, binary.LittleEndian, list)
	return base64.StdEncoding.AppendEncode(nil, b), err
}

func decodeList[T any](text []byte, list *[]T) error {
	b, err := base64.StdEncoding.AppendDecode(nil, text)
	size := binary.Size(new(T))
	if err != nil || len(b)%size != 0 {
		return errors.New("a list of pages is malformed")
	}
	*list = make([]T, len(b)/size)
	_, err = binary.Decode(b, binary.LittleEndian, *list)
	return err
}

// MarshalJSON implements json.Marshaler.
func (i Image) MarshalJSON() ([]byte, error) {
	f := image.Family{Process: id.Process{PID: i.PID}, Members: []image.Process{*i.Process}}
	return json.Marshal(f.Encode())
}

// UnmarshalJSON implements json.Unmarshaler.
func (i *Image) UnmarshalJSON(text []byte) error {
	var b []byte
	if err := json.Unmarshal(text, &b); err != nil {
		return err
	}
	f, err := image.Decode(b)
	if err == nil {
		i.Process = &f.Members[0]
	}
	return err
}

// Bytes returns the size of the memory of the job, without mapped files.
func (j *Job) Bytes() (n uint64) {
	for _, p := range j.Processes {
		n += mem.Bytes(p.Memory.Ranges())
	}
	for _, o := range j.Objects {
		if o.Use == Memory {
			n += mem.Bytes(o.Pages.Ranges())
		}
	}
	return n
}

// A manifest is this line with the format and the SHA-256 of the rest, and then JSON.
const headLine = "mosix checkpoint %d %x\n"

// ErrNewer means that a later release has written a checkpoint.
var ErrNewer = errors.New("a newer mosix has written it; upgrade this one")

// Encode returns the content of the file of m.
func (m *Manifest) Encode() ([]byte, error) {
	b, err := json.Marshal(m)
	b = append(b, '\n')
	return append(fmt.Appendf(nil, headLine, Format, sha256.Sum256(b)), b...), err
}

// checkSum compares the first line of a manifest with its rest.
func checkSum(manifest io.Reader) error {
	in := bufio.NewReader(manifest)
	head, _ := in.ReadSlice('\n') // without a whole line, the scan or the sum fails
	var format int
	var sum []byte
	switch n, _ := fmt.Sscanf(string(head), headLine, &format, &sum); { // n shows an error
	case n > 0 && format > Format:
		return fmt.Errorf("it has format %d: %w", format, ErrNewer)
	case n < 2 || format < 1:
		return errors.New("it is not a manifest of mosix")
	}
	h := sha256.New()
	if _, err := io.Copy(h, in); err != nil || !bytes.Equal(h.Sum(nil), sum) {
		return cmp.Or(err, errors.New("its manifest is damaged or cut short"))
	}
	return nil
}

// Decode reads a manifest. It checks each number, so that the caller can use it as an index or a size.
func Decode(b []byte) (*Manifest, error) {
	if err := checkSum(bytes.NewReader(b)); err != nil {
		return nil, err
	}
	_, body, _ := bytes.Cut(b, []byte("\n"))
	m := &Manifest{}
	err := errors.New("it has too many entries")
	if bytes.Count(body, []byte(",")) <= maxValues {
		if err = json.Unmarshal(body, m); err == nil {
			err = m.check()
		}
	}
	if err != nil {
		return nil, fmt.Errorf("its manifest is invalid: %w", err)
	}
	return m, nil
}

func within[T int | int64](n, end T) bool { return n >= 0 && n < end }

func (m *Manifest) check() error {
	if n := len(m.Processes); n == 0 || n > MaxProcesses || m.Processes[0].Zombie != nil {
		return fmt.Errorf("it has %d processes, want 1 to %d with a living first one", n, MaxProcesses)
	}
	if m.Keep < 1 || !within(m.Monotonic, 1<<62) || !within(m.Boottime, 1<<62) {
		return errors.New("its clocks, or the number of versions, are impossible")
	}
	for i, b := range m.Blocks {
		if b.Pages == 0 || b.Pages > blockPages || b.Length > 2*blockPages*mem.PageSize || b.Offset > 1<<60 {
			return fmt.Errorf("block %d has an impossible size", i)
		}
	}
	objects := map[image.Object]bool{}
	for _, o := range m.Objects {
		if objects[o.ID()] || !within(o.Size, maxAddress) || !slices.Contains([]Use{Library, Shared, Memory}, o.Use) ||
			!m.fits(o.Pages, []mem.Range{{End: mem.Addr(o.Size).PageUp()}}) {
			return fmt.Errorf("the file %q has an impossible size or use", o.Path)
		}
		objects[o.ID()] = true
	}
	for _, c := range m.Copies {
		if !within(c.Size, MaxCopy+1) || !m.fits(c.Pages, []mem.Range{{End: mem.Addr(c.Size).PageUp()}}) || mem.Bytes(c.Pages.Ranges()) < uint64(c.Size) {
			return fmt.Errorf("the copy of %q has an impossible size", c.Path)
		}
	}
	if m.Terminal != nil && !within(m.Terminal.Foreground, len(m.Processes)) {
		return errors.New("its terminal belongs to none of its processes")
	}
	pids := map[id.HomePID]bool{}
	for i := range m.Processes {
		if err := m.checkProcess(i, pids, objects); err != nil {
			return fmt.Errorf("process %d: %w", m.Processes[i].PID, err)
		}
	}
	return cmp.Or(m.checkRights(), m.checkFiles(), m.Folder.check(), m.checkScratch(), m.Workdir.check())
}

// fits reports whether the runs ascend, lie within the ranges room, and refer to pages that exist.
func (m *Manifest) fits(runs Runs, room []mem.Range) bool {
	var at mem.Addr
	for _, r := range runs {
		if r.At < at || r.At >= maxAddress || r.At != r.At.Page() || r.Pages == 0 ||
			int(r.Block) >= len(m.Blocks) || uint32(r.First)+uint32(r.Pages) > m.Blocks[r.Block].Pages {
			return false
		}
		at = r.Range().End
	}
	return len(mem.Subtract(runs.Ranges(), room)) == 0
}

func (m *Manifest) checkProcess(i int, pids map[id.HomePID]bool, objects map[image.Object]bool) error {
	p := &m.Processes[i]
	switch {
	case p.Parent == None && p.Zombie != nil, p.Parent != None && (!within(p.Parent, i) || m.Processes[p.Parent].Zombie != nil),
		p.Group != None && !within(p.Group, len(m.Processes)):
		return errors.New("its parent or its group does not exist")
	case (p.Zombie == nil) == (p.Image.Process == nil), p.Zombie == nil && p.Image.PID != p.PID:
		return errors.New("its image is missing, or is that of another process")
	}
	for _, tid := range p.TIDs() {
		if tid < 2 || tid >= 1<<22 || pids[tid] {
			return fmt.Errorf("it cannot have thread %d", tid)
		}
		pids[tid] = true
	}
	var private []mem.Range
	for _, a := range p.Areas() {
		if a.File && !objects[a.Object] || a.Shared && !a.File || a.Offset >= maxAddress {
			return fmt.Errorf("its area %v maps no saved file", a.Range)
		} else if !a.Shared {
			private = append(private, a.Range)
		}
	}
	if !m.fits(p.Memory, private) {
		return errors.New("its pages lie outside of its memory")
	}
	for j, fd := range p.FDs {
		if !within(fd.N, MaxFD) || j > 0 && fd.N <= p.FDs[j-1].N || !within(fd.File, len(m.Files)) {
			return fmt.Errorf("it cannot have descriptor %d", fd.N)
		}
	}
	for _, a := range p.RingAreas {
		if !within(a.File, len(m.Files)) || m.Files[a.File].Kind != IOUring || a.Start >= a.End || a.End > maxAddress {
			return fmt.Errorf("its area %v maps no io_uring", a.Range)
		}
	}
	for j, t := range p.Timers {
		if !within(t.ID, MaxTimerID) || j > 0 && t.ID <= p.Timers[j-1].ID {
			return fmt.Errorf("it cannot have timer %d", t.ID)
		}
	}
	return nil
}

func (m *Manifest) checkFiles() error {
	refs := map[Kind]int{}
	for _, row := range Kinds {
		refs[row.Kind] = row.refs(&m.Job)
	}
	for i, r := range m.Rings {
		if r.Done > kern.MostRingRequests {
			return fmt.Errorf("io_uring %d has too many requests", i)
		}
	}
	for i, f := range m.Files {
		if !within(f.Ref, refs[f.Kind]) || f.Size < 0 || f.Kind == Unnamed && m.Objects[f.Ref].Use != Memory {
			return fmt.Errorf("open file %d is of an unknown kind, or refers to nothing", i)
		}
	}
	for i, p := range m.Pipes {
		if p.Size > MaxUnread || len(p.Unread) > p.Size || p.Path != "" && p.Owner == nil {
			return fmt.Errorf("pipe %d has an impossible size", i)
		}
	}
	for i, s := range m.Sockets {
		stray := slices.ContainsFunc(s.Datagrams, func(d Datagram) bool { return d.From != None && !within(d.From, len(m.Sockets)) })
		if stray || len(s.Unread) > MaxUnread || s.Peer != None && (s.Lone || s.Backlog > 0 || !within(s.Peer, len(m.Sockets)) || s.Peer == i || m.Sockets[s.Peer].Peer != i) {
			return fmt.Errorf("socket %d has an impossible size or peer", i)
		}
	}
	return nil
}

// TIDs returns the numbers of the threads of p, the first one first.
func (p *Process) TIDs() (out []id.HomePID) {
	if p.Image.Process == nil {
		return []id.HomePID{p.PID}
	}
	for i := range p.Image.Threads {
		out = append(out, p.Image.Threads[i].TID)
	}
	return out
}

// Areas returns the areas of p. A zombie has none.
func (p *Process) Areas() []image.Area {
	if p.Image.Process == nil {
		return nil
	}
	return p.Image.Areas
}
