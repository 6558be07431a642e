package cluster

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
)

// Compile runs cc with args, and writes the program to out. It keeps programs in the user's cache
// directory, by a hash of the compiler's version, args and the preprocessed sources.
func Compile(out string, args ...string) error {
	version, err := compilerVersion()
	if err != nil {
		return err
	}
	sources, err := output("cc", append([]string{"-E"}, args...)...)
	if err != nil {
		return err
	}
	cache, err := os.UserCacheDir()
	dir := filepath.Join(cache, "mosix", "cc")
	if err != nil || os.MkdirAll(dir, 0o700) != nil { // the user has no home to write to
		return compile(out, args)
	}
	kept := filepath.Join(dir, fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(sources, "%q %q", version, args))))
	if _, err := os.Stat(kept); err != nil {
		if err := keep(kept, args); err != nil {
			return err
		}
	}
	// A file that this process writes can stay open in a child of another test, and then cannot be executed.
	_, err = output("install", "-m", "755", kept, out)
	return err
}

var compilerVersion = sync.OnceValues(func() ([]byte, error) { return output("cc", "--version") })

// keep compiles to path. Other tests never see a part of that file.
func keep(path string, args []string) (err error) {
	dir, err := os.MkdirTemp(filepath.Dir(path), "new-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	program := filepath.Join(dir, "program")
	if err := compile(program, args); err != nil {
		return err
	}
	return os.Rename(program, path)
}

func compile(out string, args []string) error {
	if _, err := output("cc", append([]string{"-o", out}, args...)...); err != nil {
		return err
	}
	return os.Chmod(out, 0o755)
}

// output returns the standard output of a command. Its error has the command and its standard error.
func output(name string, args ...string) ([]byte, error) {
	var complaints bytes.Buffer
	c := exec.Command(name, args...)
	c.Stderr = &complaints
	out, err := c.Output()
	if err != nil {
		return nil, fmt.Errorf("%v: %w\n%s", c, err, &complaints)
	}
	return out, nil
}
