package console

import (
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"pgregory.net/rapid"

	"mosix/internal/admission"
)

func TestUnits(t *testing.T) {
	for _, tc := range []struct{ got, want string }{
		{HumanBytes(0), "0B"}, {HumanBytes(1023), "1023B"}, {HumanBytes(1024), "1.0KiB"}, {HumanBytes(1536), "1.5KiB"},
		{HumanBytes(1023 << 10), "1.0MiB"}, {HumanBytes(100 << 20), "100MiB"}, {HumanBytes(99 << 20), "99.0MiB"}, {HumanBytes(1<<64 - 1), "16.0EiB"},
		{HumanMS(0.123), "0.12 ms"}, {HumanMS(5.52), "5.5 ms"}, {HumanMS(210.4), "210 ms"}, {HumanMS(1250), "1.25 s"},
		{HumanSeconds(0.25), "0.2s"}, {HumanSeconds(12.4), "12s"}, {HumanSeconds(200), "3m20s"}, {HumanSeconds(14700), "4h5m"}, {HumanSeconds(183600), "2d3h"},
		{HumanCPU(3.21), "3.2s"}, {HumanCPU(65), "1:05"}, {HumanCPU(7400.9), "2:03:20"},
		{Count(0, "move"), "0 moves"}, {Count(1, "process"), "1 process"}, {Count(2, "process"), "2 processes"},
		{Number(2), "2"}, {Number(0.5), "0.5"}, {Number(1.254), "1.25"},
	} {
		if tc.got != tc.want {
			t.Errorf("got %q, want %q", tc.got, tc.want)
		}
	}
}

// Command lines of users cannot break a table: it keeps its lines and width, and has only printable
// characters.
func TestTableHoldsAnything(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		width := rapid.IntRange(0, 60).Draw(t, "width")
		tab := Table{Columns: []Column{{Title: "A"}, {"B", true}, {Title: "C"}}}
		n := rapid.IntRange(0, 5).Draw(t, "rows")
		for range n {
			tab.Add(rapid.String().Draw(t, "a"), string(rapid.SliceOf(rapid.Byte()).Draw(t, "b")), rapid.String().Draw(t, "c"))
		}
		var b strings.Builder
		if err := tab.Print(&b, width); err != nil {
			t.Fatal(err)
		}
		if got := strings.Count(b.String(), "\n"); got != n+1 {
			t.Fatalf("%d lines for %d rows: %q", got, n, b.String())
		}
		for line := range strings.Lines(b.String()) {
			line = strings.TrimSuffix(line, "\n")
			if width > 0 && utf8.RuneCountInString(line) > width {
				t.Fatalf("%q is wider than %d", line, width)
			}
			if line != Printable(line) {
				t.Fatalf("%q holds what is not text", line)
			}
		}
	})
}

func TestSpan(t *testing.T) {
	for text, want := range map[string]time.Duration{"365d": admission.Validity, "8760h": admission.Validity, "90m": 90 * time.Minute, "365": 0, "1.5d": 0, "-3d": 0, "99999d": 0, "": 0} {
		var s Span
		if err := s.Set(text); (err == nil) != (want != 0) || time.Duration(s) != want {
			t.Errorf("%q: %v, %v", text, &s, err)
		}
	}
	if s := Span(admission.Validity); s.String() != "365d" {
		t.Error(s.String())
	}
}

func TestMedian(t *testing.T) {
	for _, tc := range []struct {
		v    []float64
		want float64
	}{{[]float64{3}, 3}, {[]float64{9, 1, 5}, 5}, {[]float64{4, 1, 2, 100}, 3}} {
		if got := Median(tc.v); got != tc.want {
			t.Errorf("median of %v is %g, want %g", tc.v, got, tc.want)
		}
	}
}
