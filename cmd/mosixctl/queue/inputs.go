package queue

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"mosix/internal/config"
)

// Limits of a queue.
const (
	MaxJobs       = 1_000_000
	MaxRunning    = 5000 // each running job needs an OS thread that waits for it
	MaxStatus     = 101  // the exit status counts failed jobs up to this number
	maxInputBytes = 64 << 20
)

// Source is one list of inputs: the lines of File, or Words if File is empty.
type Source struct {
	File  string // "-" is standard input
	Words []string
	// Warn is set if the lines of File are commands. Read calls it for the doubtful ones.
	Warn func(string)
}

// IsMark reports whether a word of a command line begins a list of inputs.
func IsMark(word string) bool {
	word = strings.TrimSuffix(word, "+")
	return word == ":::" || word == "::::"
}

// Split divides a command line at ::: and ::::.
func Split(args []string) (command []string, sources []Source, err error) {
	mark := ""
	for _, word := range args {
		switch {
		case word == ":::+" || word == "::::+":
			return nil, nil, fmt.Errorf("the queue lacks %s of GNU parallel: join the lists with paste, and use --colsep", word)
		case word == ":::":
			mark, sources = word, append(sources, Source{})
		case word == "::::":
			mark = word
		case mark == ":::":
			last := &sources[len(sources)-1]
			last.Words = append(last.Words, word)
		case mark == "::::" && word == "":
			return nil, nil, errors.New("the name of a file is empty")
		case mark == "::::":
			sources = append(sources, Source{File: word})
		default:
			command = append(command, word)
		}
	}
	return command, sources, nil
}

// Read returns the inputs. If null is true, zero bytes separate the inputs in a file. Empty lines
// are skipped.
func (s Source) Read(stdin io.Reader, null bool) ([]string, error) {
	if s.File == "" {
		return s.Words, nil
	}
	name, in := "standard input", stdin
	if s.File != "-" {
		f, err := os.Open(s.File)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		name, in = s.File, f
	}
	b, err := io.ReadAll(io.LimitReader(in, maxInputBytes+1))
	if err != nil {
		return nil, err
	}
	if len(b) > maxInputBytes {
		return nil, fmt.Errorf("%s has more than %d MiB; split it", name, maxInputBytes>>20)
	}
	text, separator := string(b), "\x00"
	if !null {
		text, separator = strings.ReplaceAll(config.Text(b), "\r\n", "\n"), "\n"
		if strings.Contains(text, "\x00") {
			return nil, fmt.Errorf("%s contains zero bytes; if they separate the inputs, add -0", name)
		}
		if !strings.Contains(text, "\n") {
			separator = "\r"
		}
		if s.Warn != nil {
			warnOfDoubts(name, text, separator, s.Warn)
		}
	}
	var inputs []string
	for line := range strings.SplitSeq(text, separator) {
		if line == "" {
			continue
		}
		if inputs = append(inputs, line); len(inputs) > MaxJobs {
			return nil, fmt.Errorf("%s has more than %d lines; split it", name, MaxJobs)
		}
	}
	return inputs, nil
}
