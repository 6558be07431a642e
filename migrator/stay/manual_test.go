package stay

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "write the diagram into the manual")

// manual returns the diagram and the tables of the phases.
func manual() string {
	var diagram, tables strings.Builder
	for _, side := range []struct {
		name  string
		rules []Rule
	}{{"home", HomePhases}, {"host", HostPhases}} {
		fmt.Fprintf(&diagram, "  state %s {\n    [*] --> %s\n", side.name, side.rules[0].Phase)
		fmt.Fprintf(&tables, "| phase of the %s | meaning | next |\n|---|---|---|\n", side.name)
		for _, r := range side.rules {
			var next []string
			for _, c := range r.Next {
				next = append(next, string(c.To))
				if len(r.Next) == 1 || c != toEnded && c != toGone {
					fmt.Fprintf(&diagram, "    %s --> %s: %s\n", r.Phase, c.To, c.When)
				}
			}
			fmt.Fprintf(&tables, "| %s | %s | %s |\n", r.Phase, r.Meaning, strings.Join(next, ", "))
		}
		diagram.WriteString("  }\n")
		tables.WriteString("\n")
	}
	return "```mermaid\nstateDiagram-v2\n" + diagram.String() + "```\n\n" + tables.String()
}

func TestManual(t *testing.T) {
	const (
		path    = "../../docs/architecture.md"
		command = "go test ./migrator/stay -run Manual -rewrite"
		begin   = "<!-- " + command + " -->\n"
		end     = "<!-- end of the stay -->"
	)
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, _ := strings.Cut(string(text), begin)
	shown, after, found := strings.Cut(rest, end)
	switch {
	case !found:
		t.Fatalf("%s lacks the marks around the diagram", path)
	case *rewrite:
		equal(t, os.WriteFile(path, []byte(before+begin+manual()+end+after), 0o644), nil)
	case shown != manual():
		t.Errorf("the diagram in %s is out of date: run %s", path, command)
	}
}
