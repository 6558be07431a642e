package wide

import (
	"cmp"
	"debug/elf"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"mosix/cmd/mosixctl/wide/plan"
)

// IsWrapper reports whether mosixctl was started under the name of a tool.
func IsWrapper(arg0 string) bool { return slices.Contains(tools, filepath.Base(arg0)) }

// ExecTool replaces this wrapper by its tool, and returns only if that fails.
func ExecTool(arg0 string, args []string) (err error) {
	tool := filepath.Base(arg0)
	path := findWrapped(arg0)
	if path == "" {
		return fmt.Errorf("PATH has only the wrapper of %s: %w", tool, fs.ErrNotExist)
	}
	if r, ok := Current(); ok {
		args, err = r.adapt(tool, path, args)
		if err != nil {
			return err
		}
	}
	// $(MAKE) -j$(nproc) needs the wrapper again. Any other program may search PATH for its own name,
	// as cmake and the shims of pyenv do, and must not find the wrapper.
	if !isMakeItself(path) {
		if err := setPath(pathWithout(tool)); err != nil {
			return err
		}
	}
	if arg0 != tool {
		arg0 = path
	}
	return syscall.Exec(path, slices.Concat([]string{arg0}, args), os.Environ())
}

// isMakeItself is false for a script or a launcher with the name of make.
func isMakeItself(path string) bool {
	target, err := filepath.EvalSymlinks(path)
	if err != nil || !slices.Contains([]string{"make", "gmake"}, filepath.Base(target)) {
		return false
	}
	program, err := elf.Open(target)
	if err != nil {
		return false
	}
	defer program.Close()
	return true
}

// adapt sets the environment for the tool at path, and returns its arguments.
func (r Run) adapt(tool, path string, args []string) ([]string, error) {
	switch {
	case tool == "nproc": // it prints this variable, and starts no program that could inherit it
		return args, r.setDefault("OMP_NUM_THREADS")
	case tool == "parallel":
		return plan.ParallelArgs(args, parallelSettings(), r.Count), nil
	case tool == "cmake" && (len(args) < 2 || args[0] != "--build"): // it stores the path of the tool that it finds
		return args, setPath(pathWithout("make", "gmake", "ninja"))
	}
	return r.adaptBuild(tool, path, args)
}

func (r Run) adaptBuild(tool, path string, args []string) ([]string, error) {
	variable := plan.JobsVariable[tool]
	call := plan.Call{Tool: tool, Args: args, MakeFlags: os.Getenv(makeFlags), Variable: os.Getenv(variable)}
	shorter, admitted := r.jobserver().Admits(call)
	isSubMake := os.Getenv("MAKELEVEL") != "" && r.Dir != ""
	count := strconv.Itoa(r.Count)
	switch {
	case !admitted:
		return args, r.leave()
	case tool == "ninja" && isOldNinja(path):
		return slices.Concat([]string{"-j" + count}, shorter), r.leave()
	case tool == "cmake" && isOldNinja(buildProgram(args[1])):
		return shorter, errors.Join(os.Setenv(variable, count), r.leave())
	case !isSubMake && !r.announceBuild():
		return args, r.leave()
	}
	if err := r.join(); err != nil { // the jobserver has ended, or a sandbox hides its directory
		return args, r.leave()
	}
	return shorter, os.Unsetenv(variable)
}

// isOldNinja reports whether path is a ninja that knows no jobserver.
func isOldNinja(path string) bool {
	if !strings.HasPrefix(filepath.Base(path), "ninja") {
		return false
	}
	ninja := exec.Command(path, "--version")
	ninja.Env = append(os.Environ(), "PATH="+strings.Join(pathWithout(tools...), ":"))
	version, err := ninja.Output()
	return err == nil && !plan.NinjaTakesTokens(string(version))
}

var makeProgram = regexp.MustCompile(`(?m)^CMAKE_MAKE_PROGRAM:\w+=(.*)$`)

// buildProgram returns the tool that cmake --build runs in dir, or "".
func buildProgram(dir string) string {
	cache, _ := os.ReadFile(filepath.Join(dir, "CMakeCache.txt")) // cmake itself reports a missing file
	m := makeProgram.FindSubmatch(cache)
	if m == nil {
		return ""
	}
	return string(m[1])
}

// parallelSettings returns the options that GNU parallel reads before its arguments.
func parallelSettings() string {
	home := os.Getenv("HOME")
	settings := os.Getenv("PARALLEL")
	for _, file := range []string{
		"/etc/parallel/config",
		cmp.Or(os.Getenv("PARALLEL_HOME"), home+"/.parallel") + "/config",
		cmp.Or(os.Getenv("XDG_CONFIG_HOME"), home+"/.config") + "/parallel/config",
		home + "/.parallelrc",
	} {
		text, _ := os.ReadFile(file) // each file is optional
		settings += "\n" + string(text)
	}
	return settings
}
