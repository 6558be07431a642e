package config

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"regexp"
	"strings"
)

const (
	maxFileBytes  = 1 << 20
	maxTotalBytes = 8 << 20 // of the main file and its drop-ins
	maxDepth      = 16      // the TOML library needs memory in the square of the depth of a key
)

// ReadFile returns the content of a drop-in or a rules file, up to 1 MiB. It refuses a pipe, because
// the agent reads these files repeatedly, and would wait for a writer.
func ReadFile(path string) ([]byte, error) {
	if st, err := os.Stat(path); err == nil && st.Mode()&fs.ModeNamedPipe != 0 {
		return nil, errors.New("it is a pipe: want a regular file")
	}
	return readLimited(path)
}

// readLimited counts the bytes that it reads, because a device or a pipe has no size.
func readLimited(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxFileBytes+1))
	if len(b) > maxFileBytes {
		return nil, fmt.Errorf("it is larger than %d MiB: check that it is the right file", maxFileBytes>>20)
	}
	return b, err
}

// quoted matches the strings and comments of TOML.
var quoted = regexp.MustCompile(`"""(?s:\\.|.)*?"{3,5}|'''(?s:.)*?'{3,5}|"(?:\\.|[^"\\\r\n])*"|'[^'\r\n]*'|#[^\r\n]*`)

// Bare returns a TOML text without its strings and comments. All lines keep their numbers.
func Bare(text string) string {
	return quoted.ReplaceAllStringFunc(text, func(s string) string { return strings.Repeat("\n", strings.Count(s, "\n")) })
}

// checkDepth refuses a TOML text whose brackets or dotted keys are nested deeper than maxDepth.
func checkDepth(text string) error {
	line, depth := 1, 0
	open := []int{0} // the depth at the top, and inside each open bracket
	for _, c := range Bare(text) {
		switch c {
		case '[', '{':
			depth++
			open = append(open, depth)
		case ']', '}':
			open = open[:max(1, len(open)-1)]
		case '.':
			depth++
		case ',':
			depth = open[len(open)-1]
		case '\n':
			depth = open[len(open)-1]
			line++
		}
		if depth > maxDepth {
			return fmt.Errorf("line %d: more than %d open brackets or dots outside of quotes: no setting needs so many", line, maxDepth)
		}
	}
	return nil
}
