package config

import (
	"slices"
	"strings"
	"testing"
)

func TestWarningsNameJoinedItems(t *testing.T) {
	t.Parallel()
	got := Config{Seeds: []string{"alpha:7950", "beta, gamma"}, Tags: []string{"lab;fast", "gpu"}}.Warnings()
	want := []string{
		`seeds: "beta, gamma" counts as one item; for several, write "beta", "gamma"`,
		`tags: "lab;fast" counts as one item; for several, write "lab", "fast"`,
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestRuleInSingleBrackets(t *testing.T) {
	t.Parallel()
	var f struct {
		Rule []struct{ Command string } `toml:"rule"`
	}
	if err := Decode([]byte("[rule]\ncommand = \"x\"\n"), &f, "docs/configuration.md"); err == nil || !strings.Contains(err.Error(), "[[rule]]") {
		t.Errorf("got %v, want the advice to write [[rule]]", err)
	}
}

func TestLinesThatEndInCR(t *testing.T) {
	t.Parallel()
	var c Config
	if err := Decode([]byte("# first\rname = \"a\"\rport = 7\r"), &c, "docs/configuration.md"); err != nil || c.Name != "a" || c.Port != 7 {
		t.Errorf("got name %q, port %d, error %v", c.Name, c.Port, err)
	}
}
