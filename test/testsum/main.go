// Command testsum reads the output of "go test -json" and prints a summary: a line for each
// package, the output of failed tests, the reasons of skipped ones, what tests report by T.Attr,
// and the totals.
//
//	go test -json ./... | testsum [-name unit] [-save FILE]
//	testsum -total FILE…
//
// The last line is always "N passed, N failed, N skipped". The exit status is 1 if a test failed, a
// package did not build, or no test ran.
package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
)

func main() {
	name := flag.String("name", "tests", "name of this run in the summary")
	save := flag.String("save", "", "write the summary to this file, for -total")
	total := flag.Bool("total", false, "add up the summaries in the given files")
	flag.Parse()

	var err error
	if *total {
		err = printTotal(os.Stdout, flag.Args())
	} else {
		err = run(os.Stdin, os.Stdout, *name, *save)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "testsum:", err)
		os.Exit(1)
	}
}

func run(in io.Reader, out io.Writer, name, save string) error {
	s, err := summarize(in, out, name)
	if err != nil {
		return err
	}
	s.print(out, false)
	if save != "" {
		b, err := json.MarshalIndent(s, "", "  ")
		if err == nil {
			err = os.WriteFile(save, b, 0o644)
		}
		if err != nil {
			return err
		}
	}
	return s.verdict()
}

func printTotal(out io.Writer, files []string) error {
	sum := summary{Name: "total"}
	for _, f := range files {
		b, err := os.ReadFile(f)
		if err != nil {
			return err
		}
		var s summary
		if err := json.Unmarshal(b, &s); err != nil {
			return fmt.Errorf("read %s: %w", f, err)
		}
		fmt.Fprintf(out, "%-8s %6d run  %6d passed  %4d failed  %4d skipped  %7.1f s\n",
			s.Name, s.ran(), s.Passed, len(s.Failed), len(s.Skipped), s.Seconds)
		sum.add(s)
	}
	sum.print(out, true)
	return sum.verdict()
}

// verdict returns an error if the run has failed.
func (s *summary) verdict() error {
	switch {
	case len(s.Failed) > 0:
		return fmt.Errorf("%d failed", len(s.Failed))
	case s.ran() == 0:
		return errors.New("no test ran")
	}
	return nil
}
