package conformance

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"

	"mosix/test/cluster"
)

// Program is a C program with cases.
type Program struct {
	Name   string
	Number int    // of its group
	Group  string // subject of its cases
}

// Programs returns all programs, sorted by group.
func Programs() []Program {
	return []Program{
		{"tree", 1, "process tree"},
		{"clone", 1, "process tree"},
		{"exec", 2, "exec"},
		{"signals", 3, "signals"},
		{"threadsignals", 3, "signals"},
		{"blocked", 4, "blocked calls"},
		{"memory", 5, "memory"},
		{"files", 6, "descriptors"},
		{"channels", 6, "descriptors"},
		{"writes", 6, "descriptors"},
		{"sockets", 6, "descriptors"},
		{"pointers", 6, "descriptors"},
		{"terminals", 6, "descriptors"},
		{"self", 7, "/proc of itself"},
		{"identity", 8, "identity and time"},
		{"processor", 9, "processor"},
	}
}

// file returns the name of the program in a node. The prefix keeps it from hiding another program.
func (p Program) file() string { return "conf-" + p.Name }

// migrator is the name of testdata/migrate.c in a node.
const migrator = "conf-migrate"

// Case is a test of one behaviour.
type Case struct {
	Program Program
	Name    string
}

func (c Case) String() string { return c.Program.Name + "/" + c.Name }

// Suite has the built programs and their cases.
type Suite struct {
	Dir   string
	Files []string
	Cases []Case
}

// Build compiles all programs into dir, which every user must be able to read. Without a C compiler
// the error is exec.ErrNotFound.
func Build(dir string) (*Suite, error) {
	if _, err := exec.LookPath("cc"); err != nil {
		return nil, fmt.Errorf("the cases are written in C: %w", err)
	}
	root, err := cluster.ModuleRoot()
	if err != nil {
		return nil, err
	}
	s := &Suite{Dir: dir, Files: []string{filepath.Join(dir, migrator)}}
	if err := cluster.Compile(s.Files[0], filepath.Join(root, "test", "conformance", "testdata", "migrate.c")); err != nil {
		return nil, err
	}
	list := Programs()
	cases, errs := make([][]Case, len(list)), make([]error, len(list))
	two := make(chan struct{}, 2)
	var wg sync.WaitGroup
	for i, p := range list {
		out := filepath.Join(dir, p.file())
		s.Files = append(s.Files, out)
		wg.Add(1)
		go func() {
			defer wg.Done()
			two <- struct{}{}
			defer func() { <-two }()
			cases[i], errs[i] = p.build(filepath.Join(root, "test", "conformance", "testdata", "c", p.Name+".c"), out)
		}()
	}
	wg.Wait()
	for i, err := range errs {
		if err != nil {
			return nil, err
		}
		s.Cases = append(s.Cases, cases[i]...)
	}
	return s, nil
}

// build compiles one program and asks it for its cases. It links statically if this machine has the
// libraries for it.
func (p Program) build(source, out string) ([]Case, error) {
	args := []string{"-O2", "-pthread", source, "-lm"}
	if static := cluster.Compile(out, append([]string{"-static"}, args...)...); static != nil {
		if err := cluster.Compile(out, args...); err != nil {
			return nil, errors.Join(static, err)
		}
	}
	names, err := exec.Command(out, "list").Output()
	if err != nil {
		return nil, fmt.Errorf("ask %s for its cases: %w", p.Name, err)
	}
	var list []Case
	seen := map[string]bool{}
	for _, name := range strings.Fields(string(names)) {
		if seen[name] {
			return nil, fmt.Errorf("%s has two cases that are called %s", p.Name, name)
		}
		seen[name] = true
		list = append(list, Case{p, name})
	}
	if len(list) == 0 {
		return nil, fmt.Errorf("%s has no cases", p.Name)
	}
	return list, nil
}
