package workloads

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"

	"mosix/test/cluster"
)

// Programs builds the programs of a test.
type Programs struct {
	Dir string

	mu    sync.Mutex
	built map[string]error
}

// ErrMissing means that this machine lacks the compiler or interpreter of a program.
var ErrMissing = errors.New("this machine cannot build it")

// NewPrograms returns Programs that builds into dir.
func NewPrograms(dir string) *Programs {
	return &Programs{Dir: dir, built: map[string]error{}}
}

// Build builds the program name and returns its path. The error is ErrMissing if this machine
// cannot build or run it.
func (p *Programs) Build(name string) (string, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	out := filepath.Join(p.Dir, Program(name))
	err, done := p.built[name]
	if !done {
		err = p.build(name, out)
		p.built[name] = err
	}
	return out, err
}

// BuildAll builds the programs that the workloads of list use. missing has the reason for each
// workload that cannot run here.
func (p *Programs) BuildAll(list []Workload) (files []string, missing map[string]error) {
	missing = map[string]error{}
	seen := map[string]bool{}
	for _, w := range list {
		for _, name := range w.Uses {
			f, err := p.Build(name)
			if err != nil {
				missing[w.Name] = err
			} else if !seen[name] {
				files = append(files, f)
			}
			seen[name] = true
		}
	}
	return files, missing
}

func (p *Programs) build(name, out string) error {
	root, err := cluster.ModuleRoot()
	if err != nil {
		return err
	}
	data := filepath.Join(root, "test", "workloads", "testdata")
	if src := filepath.Join(data, "scripts", name); exists(src) {
		b, err := os.ReadFile(src)
		if err != nil {
			return err
		}
		interpreter := strings.TrimPrefix(strings.SplitN(string(b), "\n", 2)[0], "#!")
		if !exists(interpreter) {
			return fmt.Errorf("%s needs %s: %w", name, interpreter, ErrMissing)
		}
		return os.WriteFile(out, b, 0o755)
	}
	if exists(filepath.Join(data, "go", name)) {
		c := exec.Command("go", "build", "-o", out, "./test/workloads/testdata/go/"+name)
		c.Dir = root
		c.Env = append(os.Environ(), "CGO_ENABLED=0")
		if b, err := c.CombinedOutput(); err != nil {
			return fmt.Errorf("build %s: %w\n%s", name, err, b)
		}
		return nil
	}
	src := filepath.Join(data, "c", name+".c")
	if !exists(src) {
		return fmt.Errorf("there is no program %q in %s", name, data)
	}
	if _, err := exec.LookPath("cc"); err != nil {
		return fmt.Errorf("%s needs a C compiler: %w", name, ErrMissing)
	}
	return cluster.Compile(out, "-O2", "-Wall", "-Wextra", "-Werror", "-pthread", src, "-lm")
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
