// Package userdb gives names to the user IDs of guests, for programs such as top. It writes drop-in
// records of systemd's user database, which nss-systemd(8) reads. Its one invariant: it changes no record
// that another program has written.
package userdb

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"

	"mosix/internal/procfs"
)

// Dir is the directory for records that end with the next boot.
const Dir = "/run/userdb"

const prefix, suffix = "mosix-", ".user"

// Names manages the records of mosix in one directory.
type Names struct {
	Dir string

	mu    sync.Mutex
	fresh map[uint32]bool // IDs that Add has named since the last Sweep; their processes may not exist yet
}

// record is a JSON user record of systemd. The account is locked, and has no password and no shell.
type record struct {
	UserName      string `json:"userName"`
	RealName      string `json:"realName"`
	UID           uint32 `json:"uid"`
	GID           uint32 `json:"gid"`
	Disposition   string `json:"disposition"`
	Locked        bool   `json:"locked"`
	HomeDirectory string `json:"homeDirectory"`
	Shell         string `json:"shell"`
}

var unfit = regexp.MustCompile(`[^a-zA-Z0-9_-]`)

// Add names uid "mosix-LABEL-ID", with the ID in hexadecimal. Call it before a process gets the ID:
// top remembers that an ID had no name.
func (n *Names) Add(uid uint32, label string) error {
	const most = 16 // a name has at most 31 bytes
	label = unfit.ReplaceAllString(label, "_")
	name := fmt.Sprintf("%s%s-%x", prefix, label[:min(len(label), most)], uid)
	text, err := json.Marshal(record{name, "mosix " + label, uid, uid, "container", true, "/", "/usr/sbin/nologin"})
	if err != nil {
		return err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.fresh == nil {
		n.fresh = map[uint32]bool{}
	}
	n.fresh[uid] = true
	if os.Mkdir(n.Dir, 0o755) == nil {
		_ = os.Chmod(n.Dir, 0o755) // despite the umask
	}
	// The link comes first, because Sweep finds a record by its link.
	if err := os.Symlink(name+suffix, filepath.Join(n.Dir, fmt.Sprint(uid, suffix))); err != nil {
		return err
	}
	file := filepath.Join(n.Dir, name+suffix)
	return errors.Join(os.WriteFile(file, text, 0o644), os.Chmod(file, 0o644))
}

// Sweep removes the names of IDs that no process in a den has, also those from earlier agents. It spares
// a name that was added since the last Sweep, unless all is true.
func (n *Names) Sweep(all bool, inDen func(pid int) bool) error {
	n.mu.Lock()
	own := n.listLocked()
	for uid := range n.fresh {
		if !all {
			delete(own, uid)
		}
	}
	n.fresh = nil
	n.mu.Unlock()
	if len(own) == 0 {
		return nil
	}
	pids, err := procfs.Default.PIDs()
	if err != nil {
		return err
	}
	for _, pid := range pids {
		if st, err := procfs.Default.Status(pid); err == nil && own[st.UID.Real] != "" && inDen(pid) {
			delete(own, st.UID.Real)
		}
	}
	var errs []error
	for uid, file := range own {
		for _, name := range []string{file, fmt.Sprint(uid, suffix)} {
			if err := os.Remove(filepath.Join(n.Dir, name)); !errors.Is(err, fs.ErrNotExist) {
				errs = append(errs, err)
			}
		}
	}
	return errors.Join(errs...)
}

// listLocked returns the file of each record that Add has written.
func (n *Names) listLocked() map[uint32]string {
	own := map[uint32]string{}
	entries, _ := os.ReadDir(n.Dir) // it is missing before the first guest
	for _, e := range entries {
		uid, err := strconv.ParseUint(strings.TrimSuffix(e.Name(), suffix), 10, 32)
		if err != nil {
			continue
		}
		file, _ := os.Readlink(filepath.Join(n.Dir, e.Name()))
		if strings.HasPrefix(file, prefix) && strings.HasSuffix(file, fmt.Sprintf("-%x%s", uid, suffix)) {
			own[uint32(uid)] = file
		}
	}
	return own
}
