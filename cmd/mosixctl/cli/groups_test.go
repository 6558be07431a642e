package cli

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"mosix/cmd/mosixctl/cli/console"
)

// The help lists every command once, in the order of groups, and none outside of them.
func TestHelpIsGrouped(t *testing.T) {
	var out strings.Builder
	a := &app{&console.App{Out: &out, Err: &out}}
	if code := a.Run(a.root(), []string{"--help"}); code != 0 {
		t.Fatalf("status %d: %s", code, &out)
	}
	var got, want []string
	_, list, _ := strings.Cut(out.String(), "mosixctl [command]\n")
	list, _, _ = strings.Cut(list, "\nFlags:")
	for _, m := range regexp.MustCompile(`(?m)^(\S.*)|^  (\S+)`).FindAllStringSubmatch(list, -1) {
		got = append(got, m[1]+m[2])
	}
	for _, g := range groups {
		want = append(append(want, g.title), g.commands...)
	}
	if !slices.Equal(got, want) {
		t.Errorf("the help lists\n%q, want\n%q", got, want)
	}
}
