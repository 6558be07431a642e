package wire

import (
	"bytes"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"strconv"
	"testing"
	"testing/iotest"

	"pgregory.net/rapid"

	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/pack"
)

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

// TestEachTypeHasItsOwnNumber also makes sure that FuzzBodies knows each type.
func TestEachTypeHasItsOwnNumber(t *testing.T) {
	seen := map[Type]string{}
	for name, typ := range typesByName(t) {
		if other, ok := seen[typ]; ok {
			t.Errorf("%s and %s have the same number %d", name, other, typ)
		}
		seen[typ] = name
		if _, ok := bodies[typ]; !ok {
			t.Errorf("the frame %s is not in bodies", name)
		}
	}
}

// bodies decodes the payload of each type of frame, and encodes it again.
var bodies = map[Type]func([]byte) (body any, again []byte, err error){
	Hello: text, Abort: text, // Agree and AbortError read them
	Accept: none, Ping: none, RoundEnd: none, RoundAck: none, Ready: none, Running: none, Beat: as[BeatBody], Resume: as[ResumeBody], Recall: as[RecallBody], Held: none, Kill: none, Pends: none,
	Copy: none, Cut: as[CutBody], Copied: as[CopiedBody], WantCopy: none, Unprotect: none, AskTurn: none, Turn: none, AskLasts: as[LastsBody], Lasts: as[LastsBody],
	Pages: func(b []byte) (any, []byte, error) { return len(b), b, nil }, // package pages reads them
	Patch: as[PatchBody], Delivered: as[DeliveredBody],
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

func TestShortPayloadIsAnError(t *testing.T) {
	whole := UsageBody{CPU: 1, Heard: 2, Traffic: TrafficBody{Calls: 3, Price: 4, Resident: 5}}
	b := Encode(whole)
	var got UsageBody
	for n := range len(b) {
		if err := Decode(b[:n], &got); err == nil {
			t.Errorf("%d of %d bytes are read as %+v", n, len(b), got)
		}
	}
	if err := Decode(b, &got); err != nil || got != whole {
		t.Errorf("all bytes are read as %+v, %v", got, err)
	}
}

// FuzzBodies: whatever a payload contains, it is decoded without a panic and without more memory
// than it needs, and a decoded body stays the same when it is encoded and decoded again.
func FuzzBodies(f *testing.F) {
	for typ := range bodies {
		f.Add(uint8(typ), make([]byte, 256))
		f.Add(uint8(typ), bytes.Repeat([]byte{1, 0, 0, 0}, 64))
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
	if err := Agree(HelloPayload()); err != nil {
		t.Error(err)
	}
	for _, other := range [][]byte{hello(6, 23), hello(Version+1, Version+1), hello(1, Version), hello(Version, Version+1)} {
		if err := Agree(other); !errors.Is(err, ErrVersion) {
			t.Errorf("%x: %v, want %v", other, err, ErrVersion)
		}
	}
	for n := range len(HelloPayload()) {
		if Agree(HelloPayload()[:n]) == nil {
			t.Errorf("the first %d bytes of a greeting are taken for all of it", n)
		}
	}
}

// FuzzRead: whatever comes, Read returns a frame that is the input's beginning, or an error.
func FuzzRead(f *testing.F) {
	f.Add(Frame{Type: Hello, Payload: HelloPayload()}.Append(nil))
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

// FuzzAgree: an agent agrees only with its own greeting.
func FuzzAgree(f *testing.F) {
	f.Add(HelloPayload())
	f.Add(hello(0, 1<<32-1))
	f.Add([]byte{1, 2, 3})
	f.Fuzz(func(t *testing.T, b []byte) {
		if err := Agree(b); (err == nil) != bytes.HasPrefix(b, HelloPayload()) {
			t.Errorf("%x: %v", b, err)
		}
	})
}

func read(r io.Reader) (Frame, error) {
	return ReadInto(r, func(n int) []byte { return make([]byte, n) })
}
