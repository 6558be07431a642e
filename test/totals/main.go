// Command totals reads the events of go test -json from its standard input. It prints why tests were
// skipped, and how many have passed, failed and were skipped. It exits with 1 after a failure.
package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
)

func main() {
	t, err := count(os.Stdin)
	if err != nil {
		fmt.Fprintln(os.Stderr, "totals: cannot read the events of go test:", err)
		os.Exit(1)
	}
	fmt.Print(t)
	if t.failed > 0 {
		os.Exit(1)
	}
}

// name is a test, or a whole package if Test is empty.
type name struct{ Package, Test string }

type event struct {
	name
	Action, Output string
}

type totals struct {
	passed, failed int
	skipped        map[string]int // by reason
}

// logged matches the first line of a message of t.Log or t.Skip.
var logged = regexp.MustCompile(`^\s+\S+\.go:\d+: (.+)`)

// count adds up events. A package that fails outside its tests counts as one failure.
func count(events io.Reader) (totals, error) {
	t := totals{skipped: map[string]int{}}
	lastMessage, hasFailed := map[name]string{}, map[string]bool{}
	for decoder := json.NewDecoder(events); ; {
		var e event
		err := decoder.Decode(&e)
		switch {
		case err == io.EOF:
			return t, nil
		case err != nil:
			return t, err
		case e.Action == "fail" && (e.Test != "" || !hasFailed[e.Package]):
			t.failed++
			hasFailed[e.Package] = true
		case e.Test == "":
		case e.Action == "pass":
			t.passed++
		case e.Action == "skip":
			t.skipped[cmp.Or(lastMessage[e.name], "no reason was given")]++
		case e.Action == "output":
			if m := logged.FindStringSubmatch(e.Output); m != nil {
				lastMessage[e.name] = m[1]
			}
		}
	}
}

// String lists the most frequent reason first, and ends with the three sums.
func (t totals) String() string {
	reasons := slices.SortedFunc(maps.Keys(t.skipped), func(a, b string) int {
		return cmp.Or(t.skipped[b]-t.skipped[a], cmp.Compare(a, b))
	})
	var b strings.Builder
	skipped := 0
	for _, reason := range reasons {
		fmt.Fprintf(&b, "%4d skipped: %s\n", t.skipped[reason], reason)
		skipped += t.skipped[reason]
	}
	fmt.Fprintf(&b, "%d passed, %d failed, %d skipped\n", t.passed, t.failed, skipped)
	return b.String()
}
