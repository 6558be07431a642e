package wire

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/iotest"

	"pgregory.net/rapid"

	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/pack"
)

// add writes decoded.txt where it is missing.
var add = flag.Bool("add", false, "write the decoded form of recorded frames that have none")

// typesByName reads the types of frames out of the source, where the numbers stand.
func typesByName(t *testing.T) map[string]Type {
	t.Helper()
	f, err := parser.ParseFile(token.NewFileSet(), "wire.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	out := map[string]Type{}
	for _, d := range f.Decls {
		g, ok := d.(*ast.GenDecl)
		if !ok || g.Tok != token.CONST {
			continue
		}
		for _, s := range g.Specs {
			v := s.(*ast.ValueSpec)
			if typ, ok := v.Type.(*ast.Ident); !ok || typ.Name != "Type" {
				continue
			}
			lit, ok := v.Values[0].(*ast.BasicLit)
			if !ok {
				t.Fatalf("the number of %s is not written out: numbers on the wire are, one by one", v.Names[0].Name)
			}
			n, err := strconv.ParseUint(lit.Value, 10, 8)
			if err != nil {
				t.Fatalf("%s: %v", v.Names[0].Name, err)
			}
			out[v.Names[0].Name] = Type(n)
		}
	}
	if len(out) < 20 {
		t.Fatalf("only %d types of frames were found in wire.go", len(out))
	}
	return out
}

// TestOldFrames reads recorded frames of every type and released version. It compares the bodies
// with decoded.txt, and encodes them again. A recorded file never changes.
func TestOldFrames(t *testing.T) {
	types := typesByName(t)
	seen := map[Type]string{}
	for name, typ := range types {
		if other, ok := seen[typ]; ok {
			t.Errorf("%s and %s have the same number %d", name, other, typ)
		}
		seen[typ] = strings.ToLower(name)
		if _, ok := bodies[typ]; !ok {
			t.Errorf("the frame %s is not in bodies", name)
		}
	}
	releases, err := filepath.Glob("testdata/*")
	if err != nil || len(releases) == 0 {
		t.Fatalf("no recorded frames: %v", err)
	}
	recorded := map[Type]bool{}
	for _, dir := range releases {
		files, err := filepath.Glob(filepath.Join(dir, "*.bin"))
		if err != nil {
			t.Fatal(err)
		}
		var got strings.Builder
		for _, path := range files {
			b, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			f, err := read(bytes.NewReader(b))
			if err != nil || seen[f.Type]+".bin" != filepath.Base(path) || !bytes.Equal(f.Append(nil), b) {
				t.Errorf("%s reads as type %d, %v", path, f.Type, err)
				continue
			}
			recorded[f.Type] = true
			body, again, err := bodies[f.Type](f.Payload)
			if err != nil || !bytes.HasPrefix(again, f.Payload) { // later versions add fields
				t.Errorf("%s: %v; encoded again it is %x, was %x", path, err, again, f.Payload)
			}
			fmt.Fprintf(&got, "%s %+v\n", seen[f.Type], body)
		}
		golden := filepath.Join(dir, "decoded.txt")
		want, err := os.ReadFile(golden)
		if errors.Is(err, os.ErrNotExist) && *add {
			want = []byte(got.String())
			err = os.WriteFile(golden, want, 0o644)
		}
		if err != nil || got.String() != string(want) {
			t.Errorf("the frames in %s are, %v\n%swant\n%s", dir, err, got.String(), want)
		}
	}
	for typ, name := range seen {
		if !recorded[typ] {
			t.Errorf("testdata has no frame %s", name)
		}
	}
}

// bodies decodes the payload of each type of frame, and encodes it again.
var bodies = map[Type]func([]byte) (body any, again []byte, err error){
	Hello: text, Abort: text, // Agree and AbortError read them
	Accept: none, Ping: none, RoundEnd: none, RoundAck: none, Ready: none, Running: none, Beat: as[BeatBody], Resume: as[ResumeBody], Recall: as[RecallBody], Held: none, Kill: none, Pends: none, Free: none,
	Copy: none, Cut: as[CutBody], Copied: as[CopiedBody], WantCopy: none, Unprotect: none, AskTurn: none, Turn: none, AskLasts: as[LastsBody], Lasts: as[LastsBody],
	Pages: func(b []byte) (any, []byte, error) { return len(b), b, nil }, // package pages reads them
	Patch: as[PatchBody], AskDrop: none, MayDrop: none, Delivered: as[DeliveredBody],
	Final: func(b []byte) (any, []byte, error) {
		f, err := image.Decode(b)
		if err != nil {
			return nil, nil, err
		}
		return f.Process, f.Encode(), nil
	},
	Call: func(b []byte) (any, []byte, error) {
		c, rest, err := ParseCall(b)
		return c, append(c.Append(nil), rest...), err
	},
	Result: func(b []byte) (any, []byte, error) {
		c, rest, err := ParseResult(b)
		return c, append(c.Append(nil), rest...), err
	},
	Offer: as[OfferBody], Refuse: as[RefuseBody], Pong: as[PongBody], Prepare: as[PrepareBody], Prepared: as[PreparedBody], Layout: as[LayoutBody], Commit: as[CommitBody],
	File: as[FileBody], Member: as[MemberBody], Sums: as[SumsBody], Has: as[HasBody], Attach: as[AttachBody], Attached: as[AttachedBody], Cancel: as[CancelBody], Signal: as[SignalBody], Lease: as[LeaseBody],
	Grant: as[GrantBody], Died: as[DiedBody], Stop: as[StopBody], Usage: as[UsageBody], Hold: as[HoldBody], Masks: as[MasksBody], Forget: as[ForgetBody],
	Same: as[SameBody], Fetch: as[FetchBody], Fetched: text, Ahead: text, Packed: text, // package squeeze reads Packed
}

func as[Body any](payload []byte) (any, []byte, error) {
	var b Body
	err := Decode(payload, &b)
	return b, Encode(b), err
}

func text(b []byte) (any, []byte, error) { return fmt.Sprintf("%q", b), b, nil }

func none(b []byte) (any, []byte, error) {
	if len(b) > 0 {
		return nil, nil, fmt.Errorf("%d bytes of payload", len(b))
	}
	return "", nil, nil
}

// TestEnds: older agents send fewer fields, and later ones more. A payload that ends in the middle
// of a field is an error.
func TestEnds(t *testing.T) {
	whole := UsageBody{CPU: 1, Heard: 2, Traffic: TrafficBody{Calls: 3, Price: 4, Resident: 5}}
	b := Encode(whole)
	noTraffic, noMemory := whole, whole
	noTraffic.Traffic, noMemory.Traffic.Resident = TrafficBody{}, 0
	for n, want := range map[int]*UsageBody{len(b): &whole, len(b) - 8: &whole, len(b) - 16: &noMemory, len(b) - 56: &noTraffic, len(b) - 1: nil, len(b) - 9: nil, len(b) - 49: nil, 0: nil} {
		var got UsageBody
		if err := Decode(b[:n], &got); (err == nil) != (want != nil) || want != nil && got != *want {
			t.Errorf("%d of %d bytes: %+v, %v", n, len(b), got, err)
		}
	}
	var got UsageBody
	if err := Decode(append(b, "of a later version"...), &got); err != nil || got != whole {
		t.Errorf("with more fields: %+v, %v", got, err)
	}
}

// FuzzBodies: whatever a payload contains, it is decoded without a panic and without more memory
// than it needs, and a decoded body stays the same when it is encoded and decoded again.
func FuzzBodies(f *testing.F) {
	files, err := filepath.Glob("testdata/*/*.bin")
	if err != nil {
		f.Fatal(err)
	}
	for _, p := range files {
		b, err := os.ReadFile(p)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b[4], b[headBytes:])
	}
	f.Fuzz(func(t *testing.T, typ uint8, payload []byte) {
		decode := bodies[Type(typ)]
		if decode == nil || Type(typ) == Final { // package image tests its images
			return
		}
		_, again, err := decode(payload)
		if err != nil {
			return
		}
		if _, third, err := decode(again); err != nil || !bytes.Equal(again, third) {
			t.Errorf("type %d: %x becomes %x, then %x, %v", typ, payload, again, third, err)
		}
	})
}

// TestHistory: a change of the range of versions is written down.
func TestHistory(t *testing.T) {
	b, err := os.ReadFile("wire.go")
	if err != nil {
		t.Fatal(err)
	}
	lines := regexp.MustCompile(`(?m)^//\t(\d+)  \d{4}-\d{2}  \S`).FindAllStringSubmatch(string(b), -1)
	if len(lines) == 0 || lines[len(lines)-1][1] != fmt.Sprint(MaxVersion) || MinVersion > MaxVersion {
		t.Errorf("the history %q does not end with version %d", lines, MaxVersion)
	}
}

func TestFramesComeThrough(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var b []byte
		fs := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) Frame {
			return Frame{Type: Type(rapid.Uint8().Draw(t, "type")), Epoch: id.Epoch(rapid.Uint64().Draw(t, "epoch")),
				Payload: rapid.SliceOfN(rapid.Byte(), 0, 100).Draw(t, "payload")}
		}), 0, 5).Draw(t, "frames")
		for _, f := range fs {
			h := f.Head()
			before := len(b)
			b = f.Append(b)
			if !bytes.Equal(b[before:], append(h[:], f.Payload...)) {
				t.Fatalf("head and payload are %x %x, the frame is %x", h, f.Payload, b[before:])
			}
		}
		cut := rapid.IntRange(0, len(b)).Draw(t, "cut")
		r := iotest.OneByteReader(bytes.NewReader(b[:cut]))
		at := 0
		for i, want := range fs {
			f, err := read(r)
			at += headBytes + len(want.Payload)
			switch {
			case at <= cut && (err != nil || f.Type != want.Type || f.Epoch != want.Epoch || !bytes.Equal(f.Payload, want.Payload)):
				t.Fatalf("frame %d: %+v, %v, want %+v", i, f, err, want)
			case at > cut && (err == nil || !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF)):
				t.Fatalf("frame %d is cut off and reads as %+v, %v", i, f, err)
			case at > cut:
				return
			}
		}
		if _, err := read(r); !errors.Is(err, io.EOF) {
			t.Fatalf("after the last frame: %v, want %v", err, io.EOF)
		}
	})
}

func TestTooLarge(t *testing.T) {
	h := Frame{Type: Pages}.Head()
	for _, c := range []struct {
		n  uint32
		ok bool
	}{{MaxFrame, true}, {MaxFrame + 1, false}, {1<<32 - 1, false}} {
		h[0], h[1], h[2], h[3] = byte(c.n), byte(c.n>>8), byte(c.n>>16), byte(c.n>>24)
		_, err := read(io.MultiReader(bytes.NewReader(h[:]), io.LimitReader(zeros{}, int64(c.n))))
		if (err == nil) != c.ok {
			t.Errorf("a frame of %d bytes: %v", c.n, err)
		}
	}
}

type zeros struct{}

func (zeros) Read(b []byte) (int, error) { clear(b); return len(b), nil }

func hello(lo, hi uint32) []byte {
	w := &pack.Writer{}
	w.U32(lo)
	w.U32(hi)
	return w.B
}

func TestAgree(t *testing.T) {
	for _, c := range []struct {
		hello []byte
		want  uint32 // 0: no agreement
	}{
		{HelloPayload(), MaxVersion},
		{hello(1, MinVersion), MinVersion},
		{hello(1, MaxVersion+9), MaxVersion},
		{hello(MaxVersion, MaxVersion+1), MaxVersion},
		{append(hello(1, MinVersion), "bytes of a later release"...), MinVersion},
		{hello(MaxVersion+1, MaxVersion+2), 0},
		{hello(0, MinVersion-1), 0},
		{hello(MaxVersion, MinVersion-1), 0},
		{hello(MaxVersion+1, MaxVersion), 0},
	} {
		v, err := Agree(c.hello)
		if c.want != 0 && (err != nil || v != c.want) {
			t.Errorf("%x: %d, %v, want %d", c.hello, v, err, c.want)
		}
		if c.want == 0 && !errors.Is(err, ErrVersion) {
			t.Errorf("%x: %d, %v, want %v", c.hello, v, err, ErrVersion)
		}
	}
	for n := range 8 {
		if v, err := Agree(HelloPayload()[:n]); !errors.Is(err, pack.ErrShort) {
			t.Errorf("the first %d bytes of a greeting: %d, %v", n, v, err)
		}
	}
}

// FuzzRead: whatever comes, Read returns a frame that is the input's beginning, or an error.
func FuzzRead(f *testing.F) {
	files, err := filepath.Glob("testdata/*/*.bin")
	if err != nil {
		f.Fatal(err)
	}
	for _, p := range files {
		b, err := os.ReadFile(p)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Add([]byte{})
	f.Add([]byte{0, 0, 0x80, 0, 10, 0, 0, 0, 0, 0, 0, 0, 0})
	f.Add([]byte{1, 0, 0x80, 0, 10, 0, 0, 0, 0, 0, 0, 0, 0})
	f.Fuzz(func(t *testing.T, b []byte) {
		fr, err := read(bytes.NewReader(b))
		if err != nil {
			return
		}
		if again := fr.Append(nil); len(fr.Payload) > MaxFrame || !bytes.HasPrefix(b, again) {
			t.Errorf("%x reads as %+v, which is %x", b, fr, again)
		}
	})
}

// FuzzAgree: a version that two agents agree on is one that both speak.
func FuzzAgree(f *testing.F) {
	f.Add(HelloPayload())
	f.Add(hello(0, 1<<32-1))
	f.Add(hello(2, 1))
	f.Add([]byte{1, 2, 3})
	f.Fuzz(func(t *testing.T, b []byte) {
		v, err := Agree(b)
		if err != nil {
			return
		}
		r := pack.NewReader(b)
		lo, hi := r.U32(), r.U32()
		if !slices.Contains([]bool{v < lo, v > hi, v < MinVersion, v > MaxVersion}, true) {
			return
		}
		t.Errorf("here %d to %d, there %d to %d: agreed on %d", MinVersion, MaxVersion, lo, hi, v)
	})
}

func read(r io.Reader) (Frame, error) {
	return ReadInto(r, func(n int) []byte { return make([]byte, n) })
}
