package checkpoint

import (
	"os"
	"strings"
	"testing"
)

func TestManualHasTheKinds(t *testing.T) {
	table := "| saved | refused |\n|---|---|\n"
	for _, r := range Kinds {
		table += strings.ReplaceAll("| "+r.Saved+" | "+r.Refused+" |\n", "  ", " ")
	}
	var names []string
	for _, a := range Attributes {
		names = append(names, a.Name)
	}
	table += "| areas with the VmFlags `" + strings.Join(AreaFlags, " ") + "` | other flags |\n| " + strings.Join(names, ", ") + " |"
	if !strings.Contains(string(must(os.ReadFile("../../docs/checkpoint-reference.md"))), table) {
		t.Errorf("docs/checkpoint-reference.md must have this table:\n%s", table)
	}
}
