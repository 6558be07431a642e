package wide

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// A wrapper is the link CACHE/mosix/wide/HASH/TOOL/TOOL to mosixctl. HASH stands for the path of
// mosixctl. Each tool has its own directory, so that PATH can have any subset of them.
const wrapperRoot = "/mosix/wide"

var tools = []string{"nproc", "make", "gmake", "ninja", "cmake", "cargo", "parallel"}

func isWrapperDir(dir string) bool {
	return strings.HasSuffix(filepath.Dir(filepath.Dir(dir)), wrapperRoot)
}

// pathWithout returns the directories of PATH without the wrappers of some tools.
func pathWithout(hidden ...string) []string {
	return slices.DeleteFunc(filepath.SplitList(os.Getenv("PATH")), func(dir string) bool {
		return isWrapperDir(dir) && slices.Contains(hidden, filepath.Base(dir))
	})
}

func setPath(dirs []string) error { return os.Setenv("PATH", strings.Join(dirs, ":")) }

// findTool returns the first program of that name on PATH that is not a wrapper, or "".
func findTool(name string) string { return findIn(pathWithout(), name) }

// findWrapped returns the tool of the wrapper arg0. A program before the wrapper on PATH may be a script that has called it.
func findWrapped(arg0 string) string {
	dirs, name := pathWithout(), filepath.Base(arg0)
	own := slices.Index(dirs, filepath.Dir(arg0))
	return cmp.Or(findIn(dirs[own+1:], name), findIn(dirs, name))
}

func findIn(dirs []string, name string) string {
	for _, dir := range dirs {
		path, err := exec.LookPath(filepath.Clean(dir) + "/" + name)
		if err == nil && !isWrapperDir(dir) && !sameFile(path, "/proc/self/exe") {
			return path
		}
	}
	return ""
}

// installWrappers puts wrappers first on PATH. They are in the user's cache, or else below spare.
func installWrappers(spare string) error {
	cache, err := os.UserCacheDir()
	if err == nil {
		err = installBelow(cache)
	}
	if err != nil && spare != "" {
		err = installBelow(spare)
	}
	if err != nil {
		return fmt.Errorf("make the wrappers: %w; set XDG_CACHE_HOME to a directory that you can write", err)
	}
	return nil
}

func installBelow(cache string) error {
	if strings.Contains(cache, ":") {
		return fmt.Errorf("%s cannot be on PATH, because it has a colon", cache)
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	hash := fmt.Sprintf("%.4x", sha256.Sum256([]byte(self)))
	var dirs []string
	for _, tool := range tools {
		if findTool(tool) == "" { // a script must still see that the tool is missing
			continue
		}
		dir := filepath.Join(cache, wrapperRoot, hash, tool)
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return err
		}
		link := filepath.Join(dir, tool)
		if err := os.Symlink(self, link); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
		if !sameFile(link, self) {
			return fmt.Errorf("%s is not a link to %s", link, self)
		}
		dirs = append(dirs, dir)
	}
	if len(dirs) == 0 {
		return nil
	}
	return setPath(slices.Concat(dirs, pathWithout(tools...)))
}
