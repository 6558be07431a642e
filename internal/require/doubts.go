package require

import (
	"fmt"
	"slices"
	"strings"
)

// Doubts returns a sentence for each part of the condition that is valid, but probably a mistake.
func (e *Expr) Doubts() []string { return e.doubts }

func (p *parser) doubts() (all []string) {
	for _, index := range p.indices() {
		if meant := builtinLike(index); meant != "" {
			all = append(all, fmt.Sprintf("%s is not built in, so only nodes with such an index fit; did you mean %s?", index, meant))
		}
	}
	ts := append([]token{{}}, p.tokens...) // a token of kind end stands at both ends
	is := func(t token, signs string) bool {
		return t.kind == sign && slices.Contains(strings.Fields(signs), t.text)
	}
	for i := 2; i+2 < len(ts); i++ {
		if !is(ts[i], "< <= > >= == !=") || is(ts[i-2], "+ - * /") || is(ts[i+2], "+ - * /") {
			continue
		}
		what, size := ts[i-1], ts[i+1]
		if what.kind == number {
			what, size = size, what
		}
		if what.kind == name && (what.text == "mem" || what.text == "memtotal") && size.value > 0 && size.value < 1<<20 && strings.Trim(size.text, ".0123456789") == "" {
			all = append(all, fmt.Sprintf("%s is compared with %s bytes; add a unit, such as %[2]sMiB or %[2]sGiB", what.text, size.text))
		}
	}
	return all
}

var synonyms = map[string]string{"memory": "mem", "ram": "mem", "memfree": "mem", "cores": "cpus", "ncpus": "cpus", "nproc": "cpus", "loadavg": "load"}

// builtinLike returns the built-in name that index resembles, or "". The first letters must agree,
// because gpus is a likely index.
func builtinLike(index string) string {
	index = strings.ToLower(index)
	letters := func(s string) string { return string(slices.Sorted(slices.Values([]byte(s)))) }
	for _, known := range Names() {
		if index[0] == known[0] && (letters(index) == letters(known) || oneEdit(index, known)) {
			return known
		}
	}
	return synonyms[index]
}

// oneEdit reports whether a and b differ in at most one added or changed byte.
func oneEdit(a, b string) bool {
	for a != "" && b != "" && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	for a != "" && b != "" && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	return len(a) <= 1 && len(b) <= 1
}
