package config

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"

	"github.com/BurntSushi/toml"
	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Text converts the content of a text file to UTF-8 without a byte-order mark. Files in UTF-16 must
// have that mark.
func Text(b []byte) string {
	out, _, err := transform.Bytes(unicode.BOMOverride(encoding.Nop.NewDecoder()), b)
	if err != nil {
		return string(b)
	}
	return string(out)
}

// tomlText is like Text, and also accepts lines that end in CR alone.
func tomlText(b []byte) string {
	text := Text(b)
	if !strings.Contains(text, "\n") {
		return strings.ReplaceAll(text, "\r", "\n")
	}
	return text
}

// Decode parses TOML into v, and refuses keys that v does not have. Errors name the line, the key
// and the expected type. manual names the place that lists the keys.
func Decode(b []byte, v any, manual string) error {
	text := tomlText(b)
	if err := checkDepth(text); err != nil {
		return err
	}
	md, err := toml.Decode(text, v)
	if err != nil {
		return plain(err)
	}
	if u := md.Undecoded(); len(u) > 0 {
		return fmt.Errorf("%skey %q is not known; %s lists the keys", Line(text, u[0].String(), 0), u[0], manual)
	}
	return nil
}

var setting = regexp.MustCompile(`^\s*(\[*)\s*([^=\[\]#]+?)\s*[=\]]`)

// Line returns "line N: " for the line of a TOML text that sets a key or begins a table, or "" if
// there is none. If several lines match, nth selects one of them, counted from 0.
func Line(text, key string, nth int) string {
	table := ""
	for i, line := range strings.Split(text, "\n") {
		m := setting.FindStringSubmatch(line)
		if m == nil {
			continue
		}
		name := strings.NewReplacer(`"`, "", "'", "", " ", "").Replace(m[2])
		if m[1] != "" {
			table = name + "."
		} else {
			name = table + name
		}
		if name != key && (m[1] != "" || !strings.HasPrefix(key, name+".")) { // the second condition matches keys inside an inline table
			continue
		}
		if nth == 0 {
			return fmt.Sprintf("line %d: ", i+1)
		}
		nth--
	}
	return ""
}

var (
	place     = regexp.MustCompile(`^toml: (?:line (\d+))?:? ?(?:\(last key "([^"]*)"\))?:? ?`)
	mismatch  = regexp.MustCompile(`^incompatible types: TOML value has type (\S+(?: any)?); destination has type (.+)$`)
	noTable   = regexp.MustCompile(`^type mismatch for \S+: expected table but found (.+)$`)
	bareWord  = regexp.MustCompile(`^expected value but found (.+) instead$`)
	badNumber = regexp.MustCompile(`^Invalid (?:float|integer)(?: value:)? "([^"]*)"$`)
	wordsHave = map[string]string{"string": "a text", "int64": "a whole number", "float64": "a number with a point", "bool": "true or false",
		"[]any": "a list", "map[string]any": "a table"}
	wordsWant = map[string]string{"string": `a text in quotes: "…"`, "integer": "a whole number, without quotes", "float": "a number, without quotes",
		"boolean": "true or false, without quotes", "slice": `a list: ["…", "…"]`}
)

// plain rewrites an error of the TOML library for administrators. The original errors name Go
// types.
func plain(err error) error {
	text := err.Error()
	at := place.FindStringSubmatch(text)
	if at == nil {
		return err
	}
	where, rest := "", text[len(at[0]):]
	if at[1] != "" {
		where = "line " + at[1] + ": "
	}
	if at[2] != "" {
		where += at[2] + ": "
	}
	have := func(kind string) string { return cmp.Or(wordsHave[kind], kind) }
	if m := mismatch.FindStringSubmatch(rest); m != nil {
		if at[2] == "rule" && m[1] == "map[string]any" {
			return fmt.Errorf("%sbegin each rule with [[rule]], in double brackets", where)
		}
		if want := wordsWant[m[2]]; want != "" {
			return fmt.Errorf("%swant %s, and this is %s", where, want, have(m[1]))
		}
	}
	if m := noTable.FindStringSubmatch(rest); m != nil {
		return fmt.Errorf("%swant a table: { key = value, … }, and this is %s", where, have(m[1]))
	}
	if m := bareWord.FindStringSubmatch(rest); m != nil {
		switch {
		case strings.ContainsAny(m[1], "“”„‟‘’‚«»"):
			return fmt.Errorf(`%swant straight quotes (") around a text, and this begins with %s`, where, m[1])
		case m[1] == `'\u00a0'`:
			return fmt.Errorf("%swant a space or a value, and this is a no-break space, which looks the same: type the space again", where)
		}
		return fmt.Errorf(`%swant a number, true, false, or a text in quotes ("…"), and this begins with %s`, where, m[1])
	}
	if m := badNumber.FindStringSubmatch(rest); m != nil {
		return fmt.Errorf(`%s%s is not a number, and a text needs quotes: "…"`, where, m[1])
	}
	if text, ok := strings.CutPrefix(rest, "invalid datetime: "); ok { // as in guest_hours = 19:00-07:00
		return fmt.Errorf("%sa text needs quotes: %s", where, text)
	}
	if number, ok := strings.CutSuffix(rest, " is out of range for int64"); ok {
		return fmt.Errorf("%s%s is too large", where, number)
	}
	if strings.HasSuffix(rest, "or EOF, but got ',' instead") {
		return fmt.Errorf(`%sa comma follows the value: write decimals with a point, and a list in brackets: ["…", "…"]`, where)
	}
	if strings.Contains(rest, "invalid UTF-8") {
		return fmt.Errorf("%s%s: save the file as UTF-8", where, rest)
	}
	return fmt.Errorf("%s%s", where, rest)
}
