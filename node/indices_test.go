package node

import (
	"strings"
	"testing"
)

func TestParseIndices(t *testing.T) {
	got, err := parseIndices([]byte("# comment\ntemperature 71.5\n\ngpus 2\n"))
	if err != nil || len(got) != 2 || got["temperature"] != 71.5 {
		t.Errorf("%v, %v", got, err)
	}
	for _, text := range []string{"temperature", "a b c", "1x 2", "load 3", "x NaN", "x hot", strings.Repeat("x", 40) + " 1"} {
		if got, err := parseIndices([]byte(text)); err == nil {
			t.Errorf("%q gives %v", text, got)
		}
	}
}
