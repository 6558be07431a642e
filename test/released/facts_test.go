package released

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

const columnMark = " | "

var (
	titles     = regexp.MustCompile(`^[A-Z]([^a-z]|n1)*  [^a-z]+$`)
	gap        = regexp.MustCompile(`  +`)
	metricType = regexp.MustCompile(`^# TYPE (mosix_\w+) (\w+)$`)
	sample     = regexp.MustCompile(`^(mosix_\w+)(\{.*\})? `)
	label      = regexp.MustCompile(`(\w+)="`)

	// byChance matches the keys that an answer has only at times.
	byChance = regexp.MustCompile(`\.(link_\w+|links(\[\])?|(warnings|remarks)\[\].*|inputs\b.*|(today|week)\.(users|nodes).*|progress\b.*|detail|` +
		`(jobs\[\]\.refusals|unfit)\[\].*|probes\[\]\.error|moves\[\]\.saved_seconds)$`)
)

// shapes returns what a script may rely on in the output of a command: the titles of tables, the
// keys of JSON with their types, the status of HTTP, and metrics with their labels.
func shapes(output string) (facts []string) {
	tables := 0
	for line := range strings.Lines(output) {
		line = strings.TrimSpace(line)
		if titles.MatchString(line) {
			tables++
			facts = append(facts, fmt.Sprintf("table %d: %s", tables, gap.ReplaceAllString(line, columnMark)))
		} else if strings.HasPrefix(line, "HTTP ") {
			facts = append(facts, line)
		} else if m := metricType.FindStringSubmatch(line); m != nil {
			facts = append(facts, "metric "+m[1]+": "+m[2])
		} else if m := sample.FindStringSubmatch(line); m != nil {
			for _, l := range label.FindAllStringSubmatch(m[2], -1) {
				facts = append(facts, "metric "+m[1]+": label "+l[1])
			}
		}
	}
	walkOutput(output, func(path string, v json.RawMessage) {
		if path != "" && !byChance.MatchString(path) {
			facts = append(facts, "json "+path+": "+typeOf(v))
		}
	})
	slices.Sort(facts)
	return slices.Compact(facts)
}

// values returns the strings, numbers and booleans in the JSON of output whose path matches.
func values(output string, paths *regexp.Regexp) (facts []string) {
	walkOutput(output, func(path string, v json.RawMessage) {
		if v[0] != '{' && v[0] != '[' && paths.MatchString(path) {
			facts = append(facts, "value "+path+" = "+string(v))
		}
	})
	slices.Sort(facts)
	return slices.Compact(facts)
}

// walkOutput visits the JSON at the beginning of an output, or after its status of HTTP. JSON behind
// other text does not count, because jq could not read it.
func walkOutput(output string, visit func(path string, v json.RawMessage)) {
	if strings.HasPrefix(output, "HTTP ") {
		_, output, _ = strings.Cut(output, "\n")
	}
	var v json.RawMessage
	for dec := json.NewDecoder(strings.NewReader(output)); dec.Decode(&v) == nil; {
		walkJSON("", v, visit)
	}
}

// walkJSON visits v and each value in it. The paths are those of jq.
func walkJSON(path string, v json.RawMessage, visit func(path string, v json.RawMessage)) {
	var object map[string]json.RawMessage
	var array []json.RawMessage
	visit(path, v)
	if json.Unmarshal(v, &object) == nil {
		for key, member := range object {
			walkJSON(path+"."+key, member, visit)
		}
	} else if json.Unmarshal(v, &array) == nil {
		for _, element := range array {
			walkJSON(path+"[]", element, visit)
		}
	}
}

func typeOf(v json.RawMessage) string {
	switch v[0] {
	case '{':
		return "object"
	case '[':
		return "array"
	case '"':
		return "string"
	case 't', 'f':
		return "boolean"
	case 'n':
		return "null"
	}
	return "number"
}
