package released

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestCommandsAndFlags(t *testing.T) {
	t.Parallel()
	compare(t, "commands.txt", func(program string) ([]string, string) { return command{program}.facts(t), "" })
}

// command is a program, and the words that name one of its commands.
type command []string

var flagLine = regexp.MustCompile(`(?m)^  (?:(-\w), |    )(--[\w-]+)(?: (\S+))?  `)

// facts returns the command, its flags and their short forms, and the same for its subcommands.
func (c command) facts(t *testing.T) []string {
	name := strings.Join(c, " ")
	help, err := c.with("--help").output(t)
	if err != nil {
		t.Errorf("%s --help: %v", name, err)
	}
	facts := []string{name}
	_, flags, _ := strings.Cut(help, "\nFlags:\n")
	if len(c) > 1 && (c[1] == "sim" || c[1] == "bench") {
		flags = "" // alone.txt has those that the manual names
	}
	for _, m := range flagLine.FindAllStringSubmatch(flags, -1) {
		short, long := m[1], m[2]
		if len(c) > 1 && (long == "--help" || long == "--socket") {
			continue // all commands have those of the program
		}
		facts = append(facts, name+" "+long+": "+c.valueType(t, long, m[3]))
		if short != "" {
			facts = append(facts, name+" "+short+": "+long)
		}
	}
	if !strings.Contains(help, name+" [command]") {
		return facts
	}
	// The completions of "help" list the subcommands, however the help groups them.
	list, err := command{c[0], "__complete", "help"}.with(c[1:]...).with("").output(t)
	if err != nil {
		t.Errorf("list the commands of %s: %v", name, err)
	}
	for line := range strings.Lines(list) {
		if sub, _, ok := strings.Cut(line, "\t"); ok {
			facts = append(facts, c.with(sub).facts(t)...)
		}
	}
	return facts
}

// valueType returns the type of a flag's value. shown is the word after the flag in the help. If
// that is a name such as NODE, and not a type, the values that the flag accepts decide.
func (c command) valueType(t *testing.T, flag, shown string) string {
	if shown == "" {
		return "bool"
	}
	if shown == strings.ToLower(shown) {
		return shown
	}
	for _, try := range [][2]string{{"x", "string"}, {"1s", "duration"}, {"1", "int"}} {
		if _, err := c.with(flag+"="+try[0], "--help").output(t); err == nil {
			return try[1]
		}
	}
	return "special"
}

func (c command) with(words ...string) command { return slices.Concat(c, words) }

func (c command) output(t *testing.T) (string, error) {
	out, err := exec.Command(filepath.Join(programs(t), c[0]), c[1:]...).Output()
	return string(out), err
}
