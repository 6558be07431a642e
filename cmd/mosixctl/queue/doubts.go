package queue

import (
	"fmt"
	"strings"
	"unicode"
)

// maxDoubts is the number of warnings about one file.
const maxDoubts = 10

func isComment(line string) bool {
	line = strings.TrimSpace(line)
	return line == "" || line[0] == '#'
}

// Doubt says why the shell may not read a command as its author meant it; "": there is no doubt.
func Doubt(command string) string {
	for _, r := range command {
		switch {
		case r > unicode.MaxASCII && unicode.IsSpace(r):
			return fmt.Sprintf("has a no-break or other special space (%U), at which the shell does not split words; type a plain space", r)
		case r == '\u200b' || r == '\ufeff' || r == '\r':
			return fmt.Sprintf("has an invisible character (%U), which becomes part of a word; delete it", r)
		case strings.ContainsRune("‘’“”„", r) && !strings.ContainsAny(command, `'"`):
			return fmt.Sprintf(`has a typographic quote (%c), which does not quote for the shell; type ' or "`, r)
		}
	}
	command = strings.TrimRight(command, " \t")
	if backslashes := len(command) - len(strings.TrimRight(command, `\`)); backslashes%2 == 1 {
		return `ends in \, but the next line is a job of its own; write the command in one line`
	}
	return ""
}

// warnOfDoubts calls warn for the doubtful commands of a file.
func warnOfDoubts(name, text, separator string, warn func(string)) {
	n, doubts := 0, 0
	for line := range strings.SplitSeq(text, separator) {
		if n++; isComment(line) {
			continue
		}
		if doubt := Doubt(line); doubt != "" {
			if doubts++; doubts <= maxDoubts {
				warn(fmt.Sprintf("%s: line %d %s", name, n, doubt))
			}
		}
	}
	if doubts > maxDoubts {
		warn(fmt.Sprintf("%s: %d lines in all are doubtful", name, doubts))
	}
}
