package control

import (
	"context"
	"errors"
	"os/exec"
	"os/user"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Account is a user of this machine.
type Account struct {
	Name     string
	UID, GID uint32
	Home     string
}

// Groups returns the groups of the user. It asks id, because package user does not see LDAP or SSSD.
func (a Account) Groups() (gids []uint32) {
	for word := range strings.FieldsSeq(a.askID("-G")) {
		if gid, err := strconv.ParseUint(word, 10, 32); err == nil {
			gids = append(gids, uint32(gid))
		}
	}
	return gids
}

// NamedGroups is like Groups, with the name of each group.
func (a Account) NamedGroups() map[string]uint32 {
	gids, names := a.Groups(), strings.Split(strings.TrimSuffix(a.askID("-Gnz"), "\x00"), "\x00")
	out := map[string]uint32{}
	if len(gids) == len(names) { // otherwise the groups have just changed
		for i, name := range names {
			out[name] = gids[i]
		}
	}
	return out
}

func (a Account) askID(flags string) string {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	out, _ := exec.CommandContext(ctx, "id", flags, "--", a.Name).Output() // without an answer it has only its own group
	return string(out)
}

// AccountOf returns the user with a UID.
func AccountOf(uid uint32) (Account, bool) {
	a, ok := findAccount(strconv.Itoa(int(uid)), user.LookupId)
	return a, ok && a.UID == uid
}

// AccountNamed returns the user with a name.
func AccountNamed(name string) (Account, bool) {
	a, ok := findAccount(name, user.Lookup)
	return a, ok && a.Name == name // getent treats a numeric name as a UID
}

// findAccount asks getent if lookup fails: without cgo, package user does not see LDAP or SSSD.
func findAccount(key string, lookup func(string) (*user.User, error)) (Account, bool) {
	u, err := lookup(key)
	if err != nil {
		f := strings.Split(getent(key), ":")
		if len(f) < 6 {
			return Account{}, false
		}
		u = &user.User{Username: f[0], Uid: f[2], Gid: f[3], HomeDir: f[5]}
	}
	uid, uidErr := strconv.ParseUint(u.Uid, 10, 32)
	gid, gidErr := strconv.ParseUint(u.Gid, 10, 32)
	return Account{u.Username, uint32(uid), uint32(gid), u.HomeDir}, errors.Join(uidErr, gidErr) == nil
}

// passwdLines caches the output of getent for up to a minute.
var passwdLines struct {
	mu    sync.Mutex
	byKey map[string]string
	since time.Time
}

// getent returns the passwd line for a name or UID, or "".
func getent(key string) string {
	if key == "" || len(key) > 256 {
		return ""
	}
	c := &passwdLines
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.since) > time.Minute || len(c.byKey) > 1000 {
		c.byKey, c.since = map[string]string{}, time.Now()
	}
	if _, ok := c.byKey[key]; !ok {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		line, _ := exec.CommandContext(ctx, "getent", "passwd", "--", key).Output()
		c.byKey[key] = string(line)
	}
	return c.byKey[key]
}

// UserName returns the name of the user with this UID, or else the UID in decimal.
func UserName(uid uint32) string {
	if a, ok := AccountOf(uid); ok {
		return a.Name
	}
	return strconv.Itoa(int(uid))
}
