package rules

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"mosix/internal/replace"
	"mosix/node/api"
)

// choices keeps what users have said with mosixctl stay and mosixctl offer. Each choice is an empty
// file, such as 1000.stay. So a crash cannot damage the choices of other users.
type choices struct {
	dir string
	err error // why dir could not be read at the start

	mu    sync.Mutex
	files map[string]bool
}

// userChoice is what one user has said about all programs.
type userChoice struct{ stay, offer bool }

func (c *choices) open(stateDir string) {
	c.dir, c.files = filepath.Join(stateDir, "users"), map[string]bool{}
	all, err := os.ReadDir(c.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.err = fmt.Errorf("the saved choices of users cannot be read: %w; root must repair that and restart mosixd", err)
	}
	for _, f := range all {
		c.files[f.Name()] = true
	}
}

func choiceFile(uid uint32, op string) string { return fmt.Sprintf("%d.%s", uid, op) }

func (c *choices) of(uid uint32) userChoice {
	c.mu.Lock()
	defer c.mu.Unlock()
	return userChoice{stay: c.files[choiceFile(uid, api.OpStay)], offer: c.files[choiceFile(uid, api.OpOffer)]}
}

// apply saves the effect of a command. api.OpOffer also ends api.OpStay.
func (c *choices) apply(uid uint32, op string) error {
	stay, offer := choiceFile(uid, api.OpStay), choiceFile(uid, api.OpOffer)
	switch {
	case c.err != nil:
		return c.err
	case op == api.OpStay, op == api.OpNoStay:
		return c.set(stay, op == api.OpStay)
	case op == api.OpNoOffer:
		return c.set(offer, false)
	}
	if err := c.set(offer, true); err != nil {
		return err
	}
	return c.set(stay, false)
}

func (c *choices) set(name string, yes bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.files[name] == yes {
		return nil
	}
	path, err := filepath.Join(c.dir, name), os.MkdirAll(c.dir, 0o700)
	if err == nil && yes {
		err = replace.File(path, nil, 0o600)
	} else if err == nil {
		err = replace.Remove(path)
	}
	if err != nil {
		return fmt.Errorf("save your choice: %w", err)
	}
	c.files[name] = yes
	return nil
}
