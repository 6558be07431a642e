package unit

import (
	"regexp"
	"slices"
	"strings"

	systemd "github.com/coreos/go-systemd/v22/unit"
)

// line is a setting in the section [Service].
type line struct{ file, key, value string }

// The settings of systemd.exec(5) that install a seccomp filter. The last line of a switch counts.
// The lines of a list add up, and an empty one clears the list.
var (
	switches = []string{"DynamicUser", "LockPersonality", "MemoryDenyWriteExecute", "PrivateDevices", "ProtectClock", "ProtectHostname",
		"ProtectKernelLogs", "ProtectKernelModules", "ProtectKernelTunables", "RestrictRealtime", "RestrictSUIDSGID"}
	lists = []string{"RestrictAddressFamilies", "RestrictNamespaces", "SystemCallArchitectures", "SystemCallFilter", "SystemCallLog"}
	off   = []string{"", "0", "no", "n", "false", "f", "off"}
)

// heading matches the comment that systemctl cat prints before each file.
var heading = regexp.MustCompile(`(?:\A|\n\n)# (/\S+)\n`)

// filterLines returns the lines in the output of systemctl cat that are in effect and install a filter.
func filterLines(cat string) (lines []line) {
	bodies := heading.Split(cat, -1)
	for i, match := range heading.FindAllStringSubmatch(cat, -1) {
		options, _ := systemd.DeserializeOptions(strings.NewReader(bodies[i+1] + "\n")) // systemd skips bad lines too
		for _, o := range options {
			isSwitch := slices.Contains(switches, o.Name)
			if o.Section != "Service" || !isSwitch && !slices.Contains(lists, o.Name) {
				continue
			}
			value := strings.Join(strings.Fields(strings.ReplaceAll(o.Value, "\\\n", " ")), " ")
			isOff := slices.Contains(off, strings.ToLower(value))
			if isSwitch || isOff {
				lines = slices.DeleteFunc(lines, func(l line) bool { return l.key == o.Name })
			}
			if !isOff {
				lines = append(lines, line{match[1], o.Name, value})
			}
		}
	}
	return lines
}

// describe quotes lines, and names their files.
func describe(lines []line) string {
	var parts []string
	for i, l := range lines {
		text := l.key + "=" + l.value
		if i+1 == len(lines) || lines[i+1].file != l.file {
			text += " in " + l.file
		}
		parts = append(parts, text)
	}
	return strings.Join(parts, ", ")
}

// sets has the members of each set of system calls, such as @basic-io. A member can be another set.
type sets map[string][]string

// parseSets parses the output of systemd-analyze syscall-filter.
func parseSets(text string) sets {
	s, name := sets{}, ""
	for l := range strings.Lines(text) {
		if word := strings.TrimSpace(l); l[0] == '@' {
			name = word
		} else if word != "" && word[0] != '#' {
			s[name] = append(s[name], word)
		}
	}
	return s
}

// contain reports whether call is one of words, or in a set that they name.
func (s sets) contain(words []string, call string) bool {
	seen := map[string]bool{}
	for todo := slices.Clone(words); len(todo) > 0; todo = todo[1:] {
		word, _, _ := strings.Cut(todo[0], ":") // an error number may follow
		if word == call {
			return true
		}
		if !seen[word] {
			seen[word], todo = true, append(todo, s[word]...)
		}
	}
	return false
}

// forbidding returns the lines because of which call does not simply pass: at most one of SystemCallFilter=,
// and one of SystemCallLog=. No other setting concerns the calls that a shadow needs.
func forbidding(lines []line, call string, s sets) (found []line) {
	for _, key := range []string{"SystemCallFilter", "SystemCallLog"} {
		var cause []line
		first := true
		for _, l := range lines {
			if l.key != key {
				continue
			}
			value, inverted := strings.CutPrefix(l.value, "~")
			words, forbids := strings.Fields(value), inverted == (key == "SystemCallFilter")
			if first && !forbids { // such a first line forbids all calls that it does not name
				if cause = []line{l}; key == "SystemCallFilter" {
					words = append(words, "@default")
				}
			}
			if first = false; s.contain(words, call) {
				if cause = nil; forbids {
					cause = []line{l}
				}
			}
		}
		found = append(found, cause...)
	}
	return found
}
