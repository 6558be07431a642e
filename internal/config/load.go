package config

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"
)

// DropInDir returns the directory whose *.toml files override the main file at path.
func DropInDir(path string) string { return filepath.Join(filepath.Dir(path), "conf.d") }

// FileError says which file makes the configuration invalid.
type FileError struct {
	File string
	Err  error
}

func (e *FileError) Error() string { return fmt.Sprintf("read configuration %s: %v", e.File, e.Err) }
func (e *FileError) Unwrap() error { return e.Err }

// DropIns returns the drop-in files of the main file at path, in the order in which they apply. It
// leaves out hidden files and other suffixes, such as .toml~ and .toml.dpkg-old.
func DropIns(path string) (files []string, err error) {
	dir := DropInDir(path)
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, &FileError{dir, err}
	}
	for _, e := range entries {
		if name := e.Name(); strings.HasSuffix(name, ".toml") && !strings.HasPrefix(name, ".") {
			files = append(files, filepath.Join(dir, name))
		}
	}
	// With --config /tmp/x.toml, any user could otherwise set indices, a command that root runs.
	if parent, err := os.Stat(filepath.Dir(dir)); len(files) > 0 && (err != nil || parent.Mode()&0o002 != 0) {
		return nil, &FileError{dir, cmp.Or(err, errors.New("every user could have made this directory: keep the configuration in a directory of its own"))}
	}
	return files, nil
}

// WhyIgnored says why the files of Ignored have no effect.
const WhyIgnored = "ignored, because its name does not end in .toml"

// setAside matches the names that editors, package managers and people give to files that must not apply.
var setAside = regexp.MustCompile(`^[.#]|^README|~$|\.(dpkg-\w+|ucf-\w+|rpm\w+|bak|old|orig|off|disabled)$`)

// Ignored returns the files in DropInDir(path) that do not apply, although their author may expect it.
func Ignored(path string) (files []string) {
	dir := DropInDir(path)
	entries, _ := os.ReadDir(dir) // Load reports a directory that cannot be read
	for _, e := range entries {
		if !strings.HasSuffix(e.Name(), ".toml") && !setAside.MatchString(e.Name()) {
			files = append(files, filepath.Join(dir, e.Name()))
		}
	}
	return files
}

// source is one file of the configuration.
type source struct {
	file    string
	content []byte
}

// readSources reads the main file at path and its drop-ins. given is as in Load.
func readSources(path string, given bool) (sources []source, err error) {
	dropIns, err := DropIns(path)
	if err != nil {
		return nil, err
	}
	total := 0
	for i, file := range append([]string{path}, dropIns...) {
		read := ReadFile
		if i == 0 {
			read = readLimited // mosixd --check --config /dev/stdin reads a pipe
		}
		b, err := read(file)
		if err != nil && (i > 0 || given || !errors.Is(err, fs.ErrNotExist)) {
			return nil, &FileError{file, err}
		}
		total += len(b)
		if total > maxTotalBytes {
			return nil, &FileError{file, fmt.Errorf("with this file, the configuration has more than %d MiB: remove files from conf.d", maxTotalBytes>>20)}
		}
		sources = append(sources, source{file, b})
	}
	return sources, nil
}

// Load returns the defaults with the settings of the file at path, and then those of its drop-ins. A
// missing main file is an error only if given is true, which means that the user named the file.
// Each error is a *FileError.
func Load(path string, given bool) (Config, error) {
	c := Default()
	sources, err := readSources(path, given)
	if err != nil {
		return c, err
	}
	for _, s := range sources {
		if err := Decode(s.content, &c, "docs/configuration.md"); err != nil {
			return c, &FileError{s.file, err}
		}
	}
	for i, s := range c.Seeds { // copied addresses often have a space at the end
		c.Seeds[i] = strings.TrimSpace(s)
	}
	c.Bind = strings.TrimSpace(c.Bind)
	// For these keys, an empty string means the default. The example file has such values in
	// comments, and an administrator may uncomment a line without filling it in.
	d := Default()
	c.Name = cmp.Or(c.Name, d.Name)
	c.StateDir = cmp.Or(c.StateDir, d.StateDir)
	c.RunDir = cmp.Or(c.RunDir, d.RunDir)
	c.Policy = cmp.Or(c.Policy, d.Policy)
	c.LogLevel = cmp.Or(c.LogLevel, d.LogLevel)
	if err := c.Check(); err != nil {
		m := blamed.FindStringSubmatch(err.Error())
		file, line := origin(sources, m[1], m[2])
		return c, &FileError{file, fmt.Errorf("%s%w", line, err)}
	}
	return c, nil
}

// blamed matches the one or two keys with which an error of Check begins. It matches every text.
var blamed = regexp.MustCompile(`^([a-z_.]*)(?: = \S+, ([a-z_.]+) = )?`)

// origin returns the last file that sets one of the keys, and the place in it as Line gives it. If
// no file does, it returns the main file.
func origin(sources []source, keys ...string) (file, line string) {
	for _, s := range slices.Backward(sources) {
		text := tomlText(s.content)
		md, _ := toml.Decode(text, &struct{}{}) // a file with an error sets no key
		for _, set := range md.Keys() {
			if slices.Contains(keys, strings.ToLower(set.String())) { // Decode ignores the case of keys
				return s.file, Line(text, set.String(), 0)
			}
		}
	}
	return sources[0].file, ""
}

// FileOf returns the file in which a change of key takes effect: the last drop-in that sets the key,
// or else the main file at path.
func FileOf(path, key string) (string, error) {
	sources, err := readSources(path, false)
	if err != nil {
		return "", err
	}
	file, _ := origin(sources, key)
	return file, nil
}
