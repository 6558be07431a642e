package checkpoint

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

func namesIn(memory []byte) []string {
	f := &Finder{marks: [][]byte{[]byte("/tmp/")}, names: map[string]bool{}}
	f.search(memory)
	return slices.Sorted(maps.Keys(f.names))
}

func TestNamesInMemory(t *testing.T) {
	for memory, want := range map[string]string{
		"\x01/tmp/tmp.aB3/x\x00/var/tmp//cc-1.s\xff": "cc-1.s tmp.aB3",
		"A=/tmp/a:/tmp/b c /tmp/":                    "a b",
		"/tmp/../etc /tmp/./ /tmpx/y":                "",
	} {
		if got := strings.Join(namesIn([]byte(memory)), " "); got != want {
			t.Errorf("%q has %q, want %q", memory, got, want)
		}
	}
}

// FuzzNames checks that no name in the memory of a job leads out of a temporary directory.
func FuzzNames(f *testing.F) {
	f.Add([]byte("/tmp/a/b\x00/tmp//..\x00/tmp/" + strings.Repeat("c", 300)))
	f.Fuzz(func(t *testing.T, memory []byte) {
		for _, name := range namesIn(memory) {
			if slices.Contains([]string{"", ".", ".."}, name) || strings.ContainsAny(name, "/\x00") || len(name) > maxNameLen {
				t.Errorf("found the name %q", name)
			}
		}
	})
}
