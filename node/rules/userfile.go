package rules

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"mosix/internal/config"
	"mosix/internal/kern"
	"mosix/node/control"
)

// This file reads and parses the rules of one user. The user controls the path and the content, so
// the agent reads with that user's rights, and limits the work that the content can cause.

const (
	userRulesPath  = ".config/mosix/rules.toml" // in the home directory
	mostUserBytes  = 16 << 10
	mostUserRules  = 100
	mostUserLevels = 200   // the TOML library needs memory in the square of the depth of a key
	overflowUID    = 65534 // NFS shows this owner if it cannot map the real one
)

// userFile is the result of one reading of a user's rules.
type userFile struct {
	account control.Account // zero: the user has no account
	path    string          // "": the user has no home directory of their own
	exists  bool
	text    []byte
	list    []rule // after an error: the last valid rules
	err     error
}

// isEmpty reports whether the file is empty or missing.
func (f userFile) isEmpty() bool { return len(f.text) == 0 && f.err == nil }

// problem says why the file cannot be read.
func (f userFile) problem() string {
	return fmt.Sprintf("%s: %v", cmp.Or(f.path, "~/"+userRulesPath), f.err)
}

// readUserFile reads the rules of an account. last is the previous result. The call blocks for as
// long as the file system does.
func readUserFile(a control.Account, last userFile) userFile {
	f := readHomeFile(a, userRulesPath, func(f *userFile) error { return f.load(last) })
	if f.err != nil {
		f.list = last.list
	}
	return f
}

// readHomeFile calls load with the rights of account a, for a file in its home directory.
func readHomeFile(a control.Account, name string, load func(*userFile) error) userFile {
	if !filepath.IsAbs(a.Home) {
		return userFile{}
	}
	f := userFile{account: a, path: filepath.Join(a.Home, name)}
	read := func() error { return load(&f) }
	if f.err = kern.AsUser(a.UID, a.GID, nil, read); errors.Is(f.err, fs.ErrPermission) {
		f.err = kern.AsUser(a.UID, a.GID, a.Groups(), read) // Groups starts a program, so it comes second
	}
	return f
}

// loadText reads the file of f, if there is one. existed says that the last reading has found it.
func (f *userFile) loadText(existed bool) (err error) {
	home, homeErr := os.Stat(f.account.Home)
	if homeErr == nil && !isOwnHome(f.account, home) {
		f.path = ""
		return nil
	}
	f.text, err = readOwnFile(f.path, f.account.UID)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		if _, linkErr := os.Lstat(f.path); linkErr == nil {
			err = errors.New("it is a symbolic link to a missing file")
		} else if homeErr != nil && existed {
			err = errors.New("the home directory is missing; is it mounted?")
		} else {
			return nil
		}
	}
	f.exists = true
	return err
}

// load fills in f. The calling thread has the user's rights, also for the paths that rules name.
func (f *userFile) load(last userFile) error {
	err := f.loadText(last.exists)
	if err != nil || !f.exists {
		return err
	}
	if last.err == nil && bytes.Equal(f.text, last.text) {
		f.list = slices.Clone(last.list)
	} else if f.list, err = parseUserRules(f.text); err != nil {
		return err
	}
	for i := range f.list {
		f.list[i].resolve()
	}
	return nil
}

// isOwnHome reports whether a home directory can hold rules for the account. In a home such as /tmp,
// another user could put a file that keeps the account's programs from moving.
func isOwnHome(a control.Account, home fs.FileInfo) bool {
	if owner := ownerOf(home); owner != 0 || a.UID == 0 {
		return owner == a.UID || owner == overflowUID
	}
	_, err := os.Stat(a.Home + "/.")
	return home.Mode()&0o002 == 0 && !errors.Is(err, fs.ErrPermission)
}

func ownerOf(st fs.FileInfo) uint32 { return st.Sys().(*syscall.Stat_t).Uid }

// readOwnFile returns the content of a regular file that belongs to uid.
func readOwnFile(path string, uid uint32) ([]byte, error) {
	f, err := kern.OpenUntrusted(path)
	if err != nil {
		return nil, errors.Unwrap(err) // the caller names the path
	}
	defer f.Close()
	st, err := f.Stat()
	switch {
	case err != nil:
		return nil, err
	case !st.Mode().IsRegular():
		return nil, errors.New("it is not a regular file")
	case ownerOf(st) != uid:
		return nil, errors.New("it belongs to another user; make a copy that is yours")
	case st.Mode()&0o002 != 0:
		return nil, errors.New("all users may write to it; change that with chmod o-w")
	}
	b, err := io.ReadAll(io.LimitReader(f, mostUserBytes+1))
	if len(b) > mostUserBytes {
		return nil, fmt.Errorf("it is larger than %d KiB", mostUserBytes>>10)
	}
	return b, err
}

// parseUserRules is parseRules with the limits for users.
func parseUserRules(b []byte) (list []rule, err error) {
	defer func() { // a fault in a parser must not let one user end the agent
		if p := recover(); p != nil {
			list, err = nil, fmt.Errorf("the parser has failed: %v", p)
		}
	}()
	bare := config.Bare(config.Text(b))
	if strings.Count(bare, ".")+strings.Count(bare, "{") > mostUserLevels {
		return nil, fmt.Errorf("it has more than %d tables in braces or keys with dots", mostUserLevels)
	}
	return parseSomeRules(b, mostUserRules)
}

// tooCostly reports whether matching a command with a user's rules could take more than milliseconds.
// The user chooses both, and each byte after a * may be compared with each byte of a name.
func tooCostly(list []rule, c command) bool {
	wild, names := 0, len(c.container)+len(c.unit)
	for _, r := range list {
		for _, pattern := range []string{r.Command, r.resolved, r.Container, r.Unit} {
			_, rest, _ := strings.Cut(pattern, "*")
			wild += len(rest)
		}
	}
	for _, p := range c.paths {
		names += len(p) + 32
	}
	return (wild+len(list))*names > 1<<20
}
