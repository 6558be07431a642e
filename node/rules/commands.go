package rules

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
	"unicode"

	"mosix/internal/procfs"
)

// This file finds the names by which rules know a process, and the rules that can never match.

// command has the names of a process.
type command struct {
	comm   string   // the kernel's name, at most 15 bytes
	exe    string   // its program, without symbolic links
	script string   // the argument that names its script, or ""
	paths  []string // its program and its script; relative if the directory is not known

	container, unit string
}

// commandOf reads the names of a process. They stay at home while the process is away.
func commandOf(pid int) command {
	comm, _ := procfs.Default.Comm(pid) // these fail only if the process has ended
	args, _ := procfs.Default.Cmdline(pid)
	exe, _ := procfs.Default.Link(pid, "exe")
	c := newCommand(comm, strings.TrimSuffix(exe, " (deleted)"), args, directoriesOf(pid))
	c.container, c.unit = PlaceOf(pid)
	return c
}

// directoriesOf returns the working directory of a process, and the one that its shell had.
func directoriesOf(pid int) []string {
	cwd, _ := procfs.Default.Link(pid, "cwd")
	return []string{cwd, cmp.Or(procfs.Default.Getenv(pid, "PWD"), cwd)}
}

// CommOf returns the name that the kernel gives to a process that executes file.
func CommOf(file string) string {
	name := path.Base(file)
	return name[:min(len(name), 15)]
}

// newCommand returns the names of a process with this program and these arguments. A relative path
// of a script may begin in any of dirs.
func newCommand(comm, exe string, args, dirs []string) command {
	script := scriptOf(exe, args)
	c := command{comm: comm, exe: exe, script: script, paths: []string{exe}}
	for i, word := range args {
		switch {
		case i == 0:
			c.paths = append(c.paths, path.Clean(word))
		// After a #! line, the kernel names the process after the script, which is argument 1 or 2.
		case word == script && word != "", i <= 2 && CommOf(word) == comm && comm != CommOf(args[0]):
			for _, dir := range dirs {
				if path.IsAbs(word) {
					dir = ""
				}
				c.paths = append(c.paths, path.Join(dir, word))
			}
		}
	}
	return c
}

// interpreter describes the options that may stand before the name of a script.
type interpreter struct {
	inline   string // letters of options that give the program's text, so that there is no script
	valued   string // letters of options whose value is the rest of the word, or else the next word
	attached string // letters of options whose value is the rest of the word
	long     string // other options whose value is the next word
}

var shell = interpreter{inline: "cs", valued: "oO", long: "--rcfile --init-file"}

var interpreters = map[string]interpreter{
	"sh": shell, "bash": shell, "dash": shell, "ksh": shell, "zsh": shell, "csh": shell, "tcsh": shell, "fish": shell,
	"python": {inline: "c", valued: "WX", attached: "m", long: "--check-hash-based-pycs"},
	"pypy":   {inline: "c", valued: "WX", attached: "m", long: "--jit"},
	"perl":   {inline: "eE", valued: "I", attached: "CDFMVdimx"},
	"ruby":   {inline: "e", valued: "CEIr", attached: "FKWix"},
	"node":   {inline: "ep", valued: "Cr", long: "--require --import --loader --conditions --env-file"},
	"php":    {inline: "r", valued: "cdz"},
	"lua":    {valued: "el"}, "luajit": {valued: "ejl", attached: "O"},
	"julia": {inline: "eE", valued: "CJLpt", long: "--threads --procs --sysimage --load"},
	"java":  {attached: "DXacdejsv", long: "-cp -classpath --class-path -p --module-path --add-modules --add-opens --add-exports"},
	"awk":   {valued: "Fv"}, "gawk": {valued: "Fv"}, "mawk": {valued: "FWv"},
	"R": {inline: "e"}, "Rscript": {inline: "e"}, "octave": {valued: "p", long: "--eval --path"}, "tclsh": {},
}

func interpreterOf(file string) (interpreter, bool) {
	in, ok := interpreters[strings.TrimSuffix(strings.TrimRight(path.Base(file), "0123456789.-"), "js")]
	return in, ok
}

// scriptOf returns the argument that names the script, module or class of an interpreter, or "".
func scriptOf(exe string, args []string) string {
	in, ok := interpreterOf(exe)
	if !ok && len(args) > 0 {
		in, ok = interpreterOf(args[0])
	}
	for i := 1; ok && i < len(args); i++ {
		word := args[i]
		at := strings.IndexAny(word, in.inline+in.valued+in.attached)
		switch {
		case word == "-":
			return ""
		case strings.HasPrefix(word, "--file="): // Rscript executes R with this option
			return word[len("--file="):]
		case word == "" || word[0] != '-' && word[0] != '+':
			return word
		case slices.Contains(strings.Fields(in.long), word):
			i++
		case at < 0 || strings.HasPrefix(word, "--"):
		case strings.Contains(in.inline, word[at:at+1]):
			return ""
		case at == len(word)-1 && strings.Contains(in.valued, word[at:]):
			i++
		}
	}
	return ""
}

// matchPath reports whether a pattern matches a path. A relative pattern is compared with as many of
// the path's last names as it has itself.
func matchPath(pattern, file string) bool {
	if names := strings.Split(file, "/"); !path.IsAbs(pattern) {
		file = strings.Join(names[max(0, len(names)-1-strings.Count(pattern, "/")):], "/")
	}
	ok, _ := path.Match(pattern, file)
	return ok && file != ""
}

// doubtAbout returns why the name of a command is probably mistyped, or "".
func doubtAbout(name string) string {
	installed := func(name string) bool { _, err := exec.LookPath(name); return err == nil }
	switch lower := strings.ToLower(name); {
	case strings.HasSuffix(name, "."):
		return "the period at its end counts as part of the name"
	case strings.ContainsFunc(name, func(r rune) bool { return r >= '！' && r <= '～' }):
		return "it has full-width letters, which do not match ordinary ones"
	case lower != name && !strings.Contains(name, "/") && installed(lower) && !installed(name):
		return fmt.Sprintf("letter case counts; did you mean %q?", lower)
	}
	return ""
}

// whyUnmatched returns why rule i can never apply, or "".
func whyUnmatched(list []rule, i int) string {
	name := list[i].Command
	first, rest, spaced := strings.Cut(name, " ")
	_, interprets := interpreterOf(first)
	switch {
	case strings.TrimSpace(name) != name || strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsPrint(r) }):
		return "it has a space at one end, or an invisible character"
	case strings.TrimSpace(list[i].Container) != list[i].Container || strings.TrimSpace(list[i].Unit) != list[i].Unit:
		return "its container or unit has a space at one end"
	case spaced && (interprets || strings.ContainsAny(rest[:1], "-/") || len(name) > 15 && !path.IsAbs(name)):
		return "rules do not see arguments; name only the program or the script"
	case strings.ContainsAny(name[:1], `~^"'“‘`) || strings.ContainsAny(name, "$|{,"):
		return "only *, ? and [] are special; write one rule for each name or full path"
	case path.Clean(name) != name || strings.HasPrefix(name, "../"):
		return "a path must not end with /, or contain //, ./ or ../"
	}
	if st, err := os.Stat(name); path.IsAbs(name) && err == nil && st.IsDir() {
		return "it is a directory; add /* for the programs in it"
	}
	for _, r := range list[:i] {
		// If * is the only wildcard of an earlier rule, it matches all that the wildcards here match.
		plain := !strings.ContainsAny(name, `[\`) && !(strings.ContainsAny(r.Command, "?[\\") && strings.ContainsAny(name, "*?"))
		wider := (r.Container == "" || r.Container == list[i].Container) && (r.Unit == "" || r.Unit == list[i].Unit)
		if wider && (r.Command == name || plain && matchPath(r.Command, name)) {
			return "the earlier rule for \"" + r.Command + "\" matches first"
		}
	}
	return ""
}
