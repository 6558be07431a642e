package cli

import (
	"strings"
	"testing"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/migrator/eligible"
	"mosix/node/api"
)

// TestDifferences: nothing is printed about equal nodes. For other nodes, the output has the
// forbidden directions of moves, and why.
func TestDifferences(t *testing.T) {
	var b strings.Builder
	sayDifferences(&b, []api.Node{{Name: "n1", CPUModel: "some", Self: true}, {Name: "n2", CPUModel: "some"}})
	if b.Len() != 0 {
		t.Errorf("for equal nodes: %q", b.String())
	}
	zmm := []string{"avx512f", "avx512bw", "avx512 zmm_hi256 registers"}
	room := []string{eligible.NoRoom + "avx512 opmask", eligible.NoRoom + "avx512 zmm_hi256"}
	sayDifferences(&b, []api.Node{
		{Name: "n2", CPUModel: "Old\x1b[1m", CPULacks: zmm, CPUAlsoHas: room, CPUPortable: true, OtherKernel: true},
		{Name: "n3", CPUModel: "Other", CPULacks: strings.Split("a b c d e f g h i j k l m n", " ")},
		{Name: "n4", CPUModel: "Old\x1b[1m", CPULacks: zmm, CPUAlsoHas: room, CPUPortable: true},
		{Name: "n5", CPUModel: "Zen", CPULacks: []string{"avx512 opmask registers at the same place of the XSAVE area"}},
	})
	const want = `Other kernel builds: n2. After a move between them and this node, a process needs a system call to read a clock.
The processors differ too much for these moves:
  from here to n2, n4 (Old?[1m): no AVX-512 there
  to here from n2, n4 (Old?[1m): programs have no room for the registers of AVX-512
  from here to n3 (Other): no a, b, c, d, e, f, g, h, i, j, k, l and 2 more there
  from here to n5 (Zen): no AVX-512 registers at the same place of the XSAVE area there
Programs started with mosixctl run --portable can move between this node and n2, n4.
`
	if b.String() != want {
		t.Errorf("it says\n%s\ninstead of\n%s", b.String(), want)
	}
}

// If there is no other node and no warning, status explains how to join one.
func TestAlone(t *testing.T) {
	for _, tc := range []struct {
		st   api.Status
		says bool
	}{
		{api.Status{Nodes: []api.Node{{Name: "n1", Self: true}}}, true},
		{api.Status{Nodes: []api.Node{{Name: "n1", Self: true}}, Warnings: []api.Warning{{Text: "The seed does not answer."}}}, false},
		{api.Status{Nodes: []api.Node{{Name: "n1", Self: true}, {Name: "n2"}}}, false},
	} {
		var out strings.Builder
		if err := (&app{&console.App{Out: &out}}).printStatus(tc.st); err != nil || strings.Contains(out.String(), "seeds in mosixd.toml") != tc.says {
			t.Errorf("%+v: %v\n%s", tc.st, err, &out)
		}
	}
}
