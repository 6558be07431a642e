// Package require parses conditions that say on which nodes a process may run, and rankings of
// nodes. They are similar to the resource requirements of the batch system LSF:
//
//	cpus >= 4 && mem >= 8GiB && feature("avx512f") && tag("lab")
//
// Its one invariant: an expression that was parsed can be evaluated. Parse detects every kind of
// error, including type errors, and reports the column.
//
// Numbers can be compared with numbers, and strings with strings. Sizes may have units (KiB to
// TiB). A name that is not in Names is an external index: a number that a node's configured
// "indices" command prints. A condition that depends on an index is false for nodes without that
// index.
package require

import (
	"fmt"
	"slices"
	"sort"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Node has the properties of a node that expressions can use.
type Node struct {
	Name     string
	Numbers  map[string]float64 // values of the built-in Names and of external indices
	Features []string           // features of its processor, such as avx2
	Tags     []string
}

// Names returns the names of the numbers that every node has.
func Names() []string {
	return []string{"age", "away", "cpus", "guests", "load", "mem", "memtotal", "speed"}
}

// Error is a syntax or type error in an expression.
type Error struct {
	Column int // byte position in the expression, starting at 1
	Why    string
}

func (e *Error) Error() string { return fmt.Sprintf("column %d: %s", e.Column, e.Why) }

// Expr is a condition.
type Expr struct {
	text   string
	holds  func(Node) (value, bool)
	names  []string
	doubts []string
}

// String returns the text that was parsed.
func (e *Expr) String() string { return e.text }

// Indices returns the external indices that the expression uses.
func (e *Expr) Indices() []string { return e.names }

// Holds reports whether n meets the condition. It returns false if the result depends on an index
// that n lacks.
func (e *Expr) Holds(n Node) bool {
	v, ok := e.holds(n)
	return ok && v.yes
}

// value is the value of a term. The kind of the term says which field is used.
type value struct {
	number float64
	word   string
	yes    bool
}

type kind int

const (
	isNumber kind = iota
	isWord
	isCondition
)

func (k kind) String() string { return [...]string{"a number", "a word", "a condition"}[k] }

// term is a parsed part of an expression.
type term struct {
	kind kind
	at   int                      // offset in the text, in bytes
	of   func(Node) (value, bool) // value for a node; false if the node lacks an index
}

// Parse parses a condition.
func Parse(text string) (*Expr, error) {
	p := &parser{text: text}
	if err := p.scan(); err != nil {
		return nil, err
	}
	t, err := p.or()
	if err == nil && p.next().text == "," {
		err = p.fail(p.next(), `"," is not expected here; write decimals with a point, and join conditions with &&`)
	}
	if err == nil && p.next().kind != end {
		err = p.fail(p.next(), "%q is not expected here", p.next().text)
	}
	if err == nil && t.kind != isCondition {
		err = &Error{t.at + 1, fmt.Sprintf("this is %v: want a condition, such as load < 1", t.kind)}
	}
	if err != nil {
		return nil, err
	}
	return &Expr{text: text, holds: t.of, names: p.indices(), doubts: p.doubts()}, nil
}

// Order ranks nodes.
type Order struct {
	by    []term
	names []string
}

// ParseOrder parses numeric expressions separated by commas, such as "load, -mem". The node with
// the smallest first value is the best; the following values break ties.
func ParseOrder(text string) (o Order, err error) {
	p := &parser{text: text}
	if err := p.scan(); err != nil {
		return o, err
	}
	for {
		t, err := p.sum()
		if err == nil && t.kind != isNumber {
			err = &Error{t.at + 1, fmt.Sprintf("this is %v: want a number, such as load or -mem", t.kind)}
		}
		if err != nil {
			return o, err
		}
		o.by = append(o.by, t)
		if p.next().kind == end {
			o.names = p.indices()
			return o, nil
		}
		if !p.take(",") {
			return o, p.fail(p.next(), "%q is not expected here; numbers are separated by commas", p.next().text)
		}
	}
}

// Indices returns the external indices that the order uses.
func (o Order) Indices() []string { return o.names }

// Sort sorts ns from the best to the worst node. Nodes that lack an index come last. The sort is
// stable.
func (o Order) Sort(ns []Node) {
	sort.SliceStable(ns, func(i, k int) bool {
		for _, t := range o.by {
			a, okA := t.of(ns[i])
			b, okB := t.of(ns[k])
			if okA != okB {
				return okA
			}
			if okA && a.number != b.number {
				return a.number < b.number
			}
		}
		return false
	})
}

// ---- tokens

type tokenKind int

const (
	end tokenKind = iota
	number
	name
	word
	sign
)

type token struct {
	kind  tokenKind
	text  string
	at    int // offset in the text, in bytes
	value float64
}

type parser struct {
	text   string
	tokens []token
	pos    int
	asked  []string
	depth  int
}

func (p *parser) fail(t token, format string, args ...any) error {
	if t.kind == end {
		return &Error{t.at + 1, "the expression ends too early"}
	}
	return &Error{t.at + 1, fmt.Sprintf(format, args...)}
}

// Unit returns the shift for a unit of sizes, such as 10 for KiB. K, Ki, KB and KiB mean the same,
// in any letter case, and likewise for M, G and T.
func Unit(s string) (shift uint, ok bool) {
	if s = strings.ToUpper(s); s == "" || s == "B" {
		return 0, true
	}
	i := strings.IndexByte("KMGT", s[0])
	return 10 * uint(i+1), i >= 0 && slices.Contains([]string{"", "I", "B", "IB"}, s[1:])
}

func (p *parser) scan() error {
	s := p.text
	letter := func(c byte) bool { return c == '_' || c < 0x80 && unicode.IsLetter(rune(c)) }
	digit := func(c byte) bool { return c >= '0' && c <= '9' }
	for i := 0; i < len(s); {
		c, from := s[i], i
		switch {
		case c == ' ' || c == '\t' || c == '\n':
			i++
		case digit(c) || c == '.' && i+1 < len(s) && digit(s[i+1]):
			for i < len(s) && (digit(s[i]) || s[i] == '.') {
				i++
			}
			v, err := strconv.ParseFloat(s[from:i], 64)
			if err != nil {
				return &Error{from + 1, fmt.Sprintf("%q is not a number", s[from:i])}
			}
			if rest := strings.TrimLeftFunc(s[i:], unicode.IsSpace); rest != "" && strings.IndexByte("KMGTkmgt", rest[0]) >= 0 {
				i = len(s) - len(rest) // a space before the unit
			}
			unit := i
			for i < len(s) && (letter(s[i]) || digit(s[i])) {
				i++
			}
			shift, ok := Unit(s[unit:i])
			if !ok {
				return &Error{unit + 1, fmt.Sprintf("%q is not a unit: want KiB, MiB, GiB or TiB", s[unit:i])}
			}
			p.tokens = append(p.tokens, token{number, s[from:i], from, v * float64(uint64(1)<<shift)})
		case letter(c):
			for i < len(s) && (letter(s[i]) || digit(s[i])) {
				i++
			}
			p.tokens = append(p.tokens, token{name, s[from:i], from, 0})
		case c == '"' || c == '\'':
			to := strings.IndexByte(s[i+1:], c)
			if to < 0 {
				return &Error{from + 1, "the closing quote is missing"}
			}
			i += to + 2
			p.tokens = append(p.tokens, token{word, s[from+1 : i-1], from, 0})
		default:
			two := s[i:min(i+2, len(s))]
			if slices.Contains([]string{"&&", "||", ">=", "<=", "==", "!="}, two) {
				i += 2
			} else if strings.IndexByte("()<>!+-*/,", c) >= 0 {
				i++
			} else {
				hint := ""
				if c == '=' || c == '&' || c == '|' {
					hint = fmt.Sprintf("; did you mean %c%c?", c, c)
				}
				r, size := utf8.DecodeRuneInString(s[i:])
				if unicode.IsSpace(r) { // a no-break space, often copied from a web page
					i += size
					continue
				}
				return &Error{from + 1, fmt.Sprintf("unexpected %q%s", s[i:i+size], hint)}
			}
			p.tokens = append(p.tokens, token{sign, s[from:i], from, 0})
		}
	}
	p.tokens = append(p.tokens, token{end, "", len(s), 0})
	return nil
}

func (p *parser) next() token { return p.tokens[p.pos] }

// take consumes the next token if it is the operator or punctuation s, and reports whether it did.
func (p *parser) take(s string) bool {
	if t := p.next(); t.kind == sign && t.text == s {
		p.pos++
		return true
	}
	return false
}

// indices returns the external indices that the expression uses, sorted, each once.
func (p *parser) indices() []string {
	slices.Sort(p.asked)
	p.asked = slices.Compact(p.asked)
	return p.asked
}

// ---- grammar, from the lowest operator precedence to the highest

func (p *parser) or() (term, error)  { return p.joined("||", p.and) }
func (p *parser) and() (term, error) { return p.joined("&&", p.not) }

func (p *parser) joined(op string, part func() (term, error)) (term, error) {
	left, err := part()
	for err == nil && p.take(op) {
		at := p.tokens[p.pos-1]
		var right term
		if right, err = part(); err != nil {
			break
		}
		for _, t := range []term{left, right} {
			if t.kind != isCondition {
				return left, &Error{t.at + 1, fmt.Sprintf("this is %v; %s joins conditions", t.kind, at.text)}
			}
		}
		a, b, all := left.of, right.of, op == "&&"
		left = term{isCondition, left.at, func(n Node) (value, bool) {
			x, okX := a(n)
			y, okY := b(n)
			switch {
			case okX && x.yes != all:
				return x, true
			case okY && y.yes != all:
				return y, true
			}
			return value{yes: all}, okX && okY
		}}
	}
	return left, err
}

func (p *parser) not() (term, error) {
	return p.signed("!", isCondition, p.comparison, func(v value) value { return value{yes: !v.yes} })
}

// signed parses a term of kind k after any number of prefix operators op. Each operator changes the
// value with apply. Without an operator, signed returns the result of part.
func (p *parser) signed(op string, k kind, part func() (term, error), apply func(value) value) (term, error) {
	at := p.next()
	if !p.take(op) {
		return part()
	}
	if p.depth++; p.depth > maxDepth {
		return term{}, p.fail(at, "too many nested parentheses or signs")
	}
	t, err := p.signed(op, k, part, apply)
	p.depth--
	if err == nil && t.kind != k {
		err = &Error{t.at + 1, fmt.Sprintf("this is %v; %s needs %v", t.kind, op, k)}
	}
	return term{k, at.at, func(n Node) (value, bool) {
		v, ok := t.of(n)
		return apply(v), ok
	}}, err
}

func (p *parser) comparison() (term, error) {
	left, err := p.sum()
	if err != nil {
		return left, err
	}
	for _, op := range []string{">=", "<=", "==", "!=", "<", ">"} {
		at := p.next()
		if !p.take(op) {
			continue
		}
		right, err := p.sum()
		switch {
		case err != nil:
			return left, err
		case left.kind != right.kind:
			return left, p.fail(at, "%v cannot be compared with %v", left.kind, right.kind)
		case left.kind == isCondition, left.kind == isWord && op != "==" && op != "!=":
			return left, p.fail(at, "%v cannot be compared with %s", left.kind, op)
		}
		a, b := left.of, right.of
		return term{isCondition, left.at, func(n Node) (value, bool) {
			x, okX := a(n)
			y, okY := b(n)
			return value{yes: compare(x, y, op)}, okX && okY
		}}, nil
	}
	return left, nil
}

// compare compares two numbers or two strings. It ignores case, because node names are
// case-insensitive.
func compare(x, y value, op string) bool {
	same := x.number == y.number && strings.EqualFold(x.word, y.word)
	switch op {
	case ">=":
		return x.number >= y.number
	case "<=":
		return x.number <= y.number
	case "<":
		return x.number < y.number
	case ">":
		return x.number > y.number
	case "!=":
		return !same
	}
	return same
}

func (p *parser) sum() (term, error)     { return p.arithmetic([]string{"+", "-"}, p.product) }
func (p *parser) product() (term, error) { return p.arithmetic([]string{"*", "/"}, p.unary) }

func (p *parser) arithmetic(ops []string, part func() (term, error)) (term, error) {
	left, err := part()
	for err == nil {
		at := p.next()
		if at.kind != sign || !slices.Contains(ops, at.text) {
			return left, nil
		}
		p.pos++
		right, err := part()
		if err != nil {
			return left, err
		}
		if left.kind != isNumber || right.kind != isNumber {
			return left, p.fail(at, "%s needs numbers on both sides", at.text)
		}
		a, b, op := left.of, right.of, at.text
		left = term{isNumber, left.at, func(n Node) (value, bool) {
			x, okX := a(n)
			y, okY := b(n)
			switch op {
			case "+":
				x.number += y.number
			case "-":
				x.number -= y.number
			case "*":
				x.number *= y.number
			case "/":
				x.number /= y.number
			}
			return x, okX && okY
		}}
	}
	return left, err
}

func (p *parser) unary() (term, error) {
	return p.signed("-", isNumber, p.primary, func(v value) value { return value{number: -v.number} })
}

const maxDepth = 100

func (p *parser) primary() (term, error) {
	t := p.next()
	p.pos = min(p.pos+1, len(p.tokens)-1)
	fixed := func(k kind, v value) (term, error) {
		return term{k, t.at, func(Node) (value, bool) { return v, true }}, nil
	}
	switch {
	case t.kind == number:
		return fixed(isNumber, value{number: t.value})
	case t.kind == word:
		return fixed(isWord, value{word: t.text})
	case t.kind == name && p.take("("):
		return p.call(t)
	case t.kind == name && t.text == "name":
		return term{isWord, t.at, func(n Node) (value, bool) { return value{word: n.Name}, true }}, nil
	case t.kind == name && (t.text == "true" || t.text == "false"):
		return fixed(isCondition, value{yes: t.text == "true"})
	case t.kind == name:
		if !slices.Contains(Names(), t.text) {
			p.asked = append(p.asked, t.text)
		}
		return term{isNumber, t.at, func(n Node) (value, bool) {
			v, ok := n.Numbers[t.text]
			return value{number: v}, ok
		}}, nil
	case t.kind == sign && t.text == "(":
		if p.depth++; p.depth > maxDepth {
			return term{}, p.fail(t, "too many nested parentheses or signs")
		}
		in, err := p.or()
		p.depth--
		if err == nil && !p.take(")") {
			err = p.fail(p.next(), "%q is not expected here; a ) is missing", p.next().text)
		}
		return in, err
	}
	return term{}, p.fail(t, "%q is not expected here: want a number, a name, a word in quotes or (", t.text)
}

// call parses the argument of feature or tag, after the opening parenthesis.
func (p *parser) call(f token) (term, error) {
	has := map[string]func(Node) []string{
		"feature": func(n Node) []string { return n.Features },
		"tag":     func(n Node) []string { return n.Tags },
	}[f.text]
	if has == nil {
		return term{}, p.fail(f, "there is no %s(): want feature(\"...\") or tag(\"...\")", f.text)
	}
	arg := p.next()
	if arg.kind != word {
		return term{}, p.fail(arg, "%s() needs a word in quotes", f.text)
	}
	p.pos++
	if !p.take(")") {
		return term{}, p.fail(p.next(), "%q is not expected here; a ) is missing", p.next().text)
	}
	return term{isCondition, f.at, func(n Node) (value, bool) { return value{yes: slices.Contains(has(n), arg.text)}, true }}, nil
}
