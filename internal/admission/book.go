package admission

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"mosix/internal/replace"
)

// File is the file with the valid tokens of a node, in its state directory. It has hashes of the
// secrets, not the secrets.
const File = "tokens.json"

// maxTokens is the maximum number of valid tokens of a node.
const maxTokens = 1000

// ErrNotValid means that a token has expired, was used up, or comes from another node.
var ErrNotValid = errors.New("the token is not valid: it has expired, was used up or revoked, or is from another cluster. A new one comes from: sudo mosixctl cluster token")

// Book has the valid tokens of a node.
type Book struct {
	path string
	mu   sync.Mutex // held while the file is read and written
}

// Entry is a valid token. Later releases may add fields.
type Entry struct {
	Hash    []byte    `json:"hash"` // SHA-256 of the secret
	Made    time.Time `json:"made"`
	Expires time.Time `json:"expires"`
	Left    int       `json:"left"` // how many machines may still use the token; 0: any number
}

// ID returns the ID of the token, as Secret.ID does.
func (e Entry) ID() string { return idOf(e.Hash) }

// OpenBook returns the tokens of the node with this state directory.
func OpenBook(stateDir string) *Book { return &Book{path: filepath.Join(stateDir, File)} }

// New makes a token that expires after the duration valid. machines is the number of machines that
// may join with it; 0 means any number.
func (b *Book) New(valid time.Duration, machines int) (Secret, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	all, err := b.readLocked()
	if err != nil {
		return Secret{}, err
	}
	if len(all) >= maxTokens {
		return Secret{}, fmt.Errorf("%d tokens are valid, which is the maximum; wait until some expire, or revoke some: mosixctl cluster token list", len(all))
	}
	var s Secret
	rand.Read(s[:]) // never fails
	h := sha256.Sum256(s[:])
	return s, b.writeLocked(append(all, Entry{Hash: h[:], Made: time.Now().UTC(), Expires: time.Now().Add(valid).UTC().Truncate(time.Second), Left: machines}))
}

// Check returns ErrNotValid if no valid token has this secret.
func (b *Book) Check(s Secret) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	_, _, err := b.findLocked(s)
	return err
}

// Use records that a machine has joined with the secret. It removes the token if that was its last
// use.
func (b *Book) Use(s Secret) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	all, i, err := b.findLocked(s)
	if err != nil || all[i].Left == 0 {
		return err
	}
	if all[i].Left--; all[i].Left == 0 {
		all = slices.Delete(all, i, i+1)
	}
	return b.writeLocked(all)
}

// List returns the valid tokens, the oldest first.
func (b *Book) List() ([]Entry, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.readLocked()
}

// Revoke removes the token with this ID, and returns it when the change is on the disk. It returns
// ErrNotValid if no valid token has the ID.
func (b *Book) Revoke(id string) (Entry, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	all, err := b.readLocked()
	if err != nil {
		return Entry{}, err
	}
	i := slices.IndexFunc(all, func(e Entry) bool { return e.ID() == id })
	if i < 0 {
		return Entry{}, ErrNotValid
	}
	e := all[i]
	return e, b.writeLocked(slices.Delete(all, i, i+1))
}

// RevokeBefore removes the tokens that were made before the given time.
func (b *Book) RevokeBefore(before time.Time) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	all, err := b.readLocked()
	if len(all) == 0 {
		return err
	}
	return b.writeLocked(slices.DeleteFunc(all, func(e Entry) bool { return e.Made.Before(before) }))
}

// findLocked finds a token by its secret. It compares hashes, so its timing reveals nothing about
// the secret. The caller holds b.mu.
func (b *Book) findLocked(s Secret) ([]Entry, int, error) {
	all, err := b.readLocked()
	if err != nil {
		return nil, 0, err
	}
	h := sha256.Sum256(s[:])
	i := slices.IndexFunc(all, func(e Entry) bool { return slices.Equal(e.Hash, h[:]) })
	if i < 0 {
		return nil, 0, ErrNotValid
	}
	return all, i, nil
}

// readLocked returns the tokens that have not expired.
func (b *Book) readLocked() ([]Entry, error) {
	raw, err := os.ReadFile(b.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var all []Entry
	if err == nil {
		err = json.Unmarshal(raw, &all)
	}
	if err != nil {
		return nil, fmt.Errorf("read the tokens in %s: %w; remove the file to make new ones", b.path, err)
	}
	now := time.Now()
	return slices.DeleteFunc(all, func(e Entry) bool { return !now.Before(e.Expires) }), nil
}

func (b *Book) writeLocked(all []Entry) error {
	raw, err := json.Marshal(all)
	if err != nil {
		return err
	}
	if err := replace.File(b.path, raw, 0o600); err != nil {
		return fmt.Errorf("save the tokens: %w", err)
	}
	return nil
}
