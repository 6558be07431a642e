// Package judge compares mosix with Linux. It draws random scripts for two to four processes, and
// runs each of them unmoved, and again while the processes are away and move. Its one invariant: a
// result of the moved run passes only if an unmoved run has given it too.
//
// The program in testdata plays the scripts. Where processes race, or where it watches a job from
// outside, it checks laws instead.
package judge

import (
	"slices"
	"strings"
)

// step is a line of a script: start, move, turn, fork, exit or race. Only a turn has calls.
type step struct {
	head  string
	calls []string
}

// script is the input of the player. Its first step is start, and only the last can be a race.
type script []step

func (s script) String() string {
	var b strings.Builder
	for _, st := range s {
		b.WriteString(st.head + "\n")
		for _, c := range st.calls {
			b.WriteString("  " + c + "\n")
		}
	}
	return b.String()
}

// parseScript is the reverse of String. It skips empty lines, and the indentation of the whole text.
func parseScript(text string) (s script) {
	margin := 0
	for line := range strings.Lines(text) {
		words, indent := strings.TrimSpace(line), len(line)-len(strings.TrimLeft(line, " \t"))
		switch {
		case words == "":
		case len(s) == 0:
			s, margin = script{{head: words}}, indent
		case indent > margin:
			s[len(s)-1].calls = append(s[len(s)-1].calls, words)
		default:
			s = append(s, step{head: words})
		}
	}
	return s
}

func (s script) clone() script {
	c := slices.Clone(s)
	for i := range c {
		c[i].calls = slices.Clone(c[i].calls)
	}
	return c
}

// setting returns the value of the word key=value in the first line.
func (s script) setting(key string) string {
	_, rest, _ := strings.Cut(s[0].head, " "+key+"=")
	return word(rest, 0)
}

// isOutside reports whether the player watches a job from outside. Such a script has steps of its own.
func (s script) isOutside() bool { return word(s[0].head, 0) == "outside" }

// race returns the line of the race, or "".
func (s script) race() string {
	if last := s[len(s)-1].head; word(last, 0) == "race" {
		return last
	}
	return ""
}

// word returns the word of line with the index i, or "".
func word(line string, i int) string {
	if words := strings.Fields(line); i < len(words) {
		return words[i]
	}
	return ""
}
