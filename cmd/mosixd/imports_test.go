//go:build linux && amd64

package main

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// The agent runs as root on every node, so it must not carry the libraries of mosixctl.
func TestLinksNothingForPlotsOrTerminals(t *testing.T) {
	forbidden := []string{
		"mosix/cmd/mosixctl/cli", "mosix/lab", "mosix/balancer/sim", "mosix/test",
		"gonum.org/v1/plot", "codeberg.org/go-", "git.sr.ht/~sbinet/gg", "github.com/ajstarks/svgo", "golang.org/x/image", "image",
		"charm.land/", "github.com/charmbracelet/", "github.com/creack/pty", "github.com/muesli/", "github.com/xo/terminfo", "golang.org/x/term",
		"github.com/cpuguy83/go-md2man",
	}
	out, err := exec.Command("go", "list", "-deps", ".").Output()
	packages := strings.Fields(string(out))
	if err != nil || !slices.Contains(packages, "mosix/node") {
		t.Fatalf("go list -deps does not name mosix/node: %v", err)
	}
	for _, p := range packages {
		if slices.ContainsFunc(forbidden, func(prefix string) bool { return strings.HasPrefix(p, prefix) }) {
			t.Errorf("mosixd links %s", p)
		}
	}
}
