package identity

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"mosix/internal/id"
	"mosix/internal/replace"
)

// AuthorityKeyFile is the file with the authority's private key. It is on the first node of the
// cluster, or is kept outside the cluster.
const AuthorityKeyFile = "authority.key"

// Authority signs the certificates of the nodes of one cluster. It is needed only to admit nodes.
type Authority struct {
	key     ed25519.PrivateKey
	warrant *Warrant // nil if key is the authority's; else the warrant of the signing node
}

// NewAuthority makes the authority of a new cluster and saves it in dir. It never overwrites an
// existing one, because that would exclude every node of the cluster.
func NewAuthority(dir string) (*Authority, error) {
	path := filepath.Join(dir, AuthorityKeyFile)
	if _, err := os.Lstat(path); err == nil {
		return nil, fmt.Errorf("make an authority: %s already exists and was not changed; use it, or another directory", path)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("make an authority: %w", err)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("make an authority: %w", err)
	}
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return nil, fmt.Errorf("make an authority: %w", err)
	}
	a := &Authority{key: key}
	if err := writePublic(filepath.Join(dir, AuthorityPubFile), a.Public()); err != nil {
		return nil, fmt.Errorf("make an authority: %w", err)
	}
	if err := writePrivate(path, key); err != nil {
		return nil, fmt.Errorf("make an authority: %w", err)
	}
	return a, nil
}

// LoadAuthority reads the authority that NewAuthority saved in dir.
func LoadAuthority(dir string) (*Authority, error) {
	key, err := readPrivate(filepath.Join(dir, AuthorityKeyFile))
	if err != nil {
		return nil, fmt.Errorf("read the cluster's authority: %w", err)
	}
	return &Authority{key: key}, nil
}

// Public returns the key with which nodes verify certificates.
func (a *Authority) Public() ed25519.PublicKey { return public(a.key) }

// Sign returns a certificate that binds key to the given node name. validity is its lifetime,
// starting now.
func (a *Authority) Sign(key ed25519.PublicKey, name id.Node, validity time.Duration) (Certificate, error) {
	return a.sign(key, name, uint64(time.Now().UnixNano()), validity) // the time serves as serial number, so no counter file is needed
}

// Renew returns the successor of old, with a serial number that is only 1 higher. So a removal that
// has not reached this node yet revokes both certificates.
//
// It refuses a serial number in the future, which no removal covers. A node with a warrant could sign
// such a certificate for itself, and would outlast its removal with the successor.
func (a *Authority) Renew(old Certificate, validity time.Duration) (Certificate, error) {
	if old.Serial > uint64(time.Now().UnixNano()) {
		return Certificate{}, fmt.Errorf("renew the certificate of %s: it was admitted in the future; check the clocks", old.Name)
	}
	return a.sign(old.Key, old.Name, old.Serial+1, validity)
}

func (a *Authority) sign(key ed25519.PublicKey, name id.Node, serial uint64, validity time.Duration) (Certificate, error) {
	if err := CheckName(name); err != nil {
		return Certificate{}, fmt.Errorf("sign a certificate: %w", err)
	}
	if len(key) != ed25519.PublicKeySize {
		return Certificate{}, fmt.Errorf("sign a certificate for %s: key of %d bytes, want %d", name, len(key), ed25519.PublicKeySize)
	}
	now := time.Now()
	c := Certificate{
		Name: name, Key: key,
		Serial:  serial,
		Expires: now.Add(validity).UTC().Truncate(time.Second),
		Warrant: a.warrant,
	}
	if w := a.warrant; w != nil && w.Expires.Before(c.Expires) {
		c.Expires = w.Expires
	}
	c.Signature = ed25519.Sign(a.key, c.signed())
	return c, nil
}

// Admit signs a certificate for the node key in stateDir, and writes it there with the authority's
// public key. It makes the node key if there is none. The caller copies the cluster key.
func (a *Authority) Admit(stateDir string, name id.Node, validity time.Duration) error {
	key, err := nodeKey(stateDir)
	if err != nil {
		return fmt.Errorf("admit %s: %w", name, err)
	}
	c, err := a.Sign(public(key), name, validity)
	if err != nil {
		return fmt.Errorf("admit %s: %w", name, err)
	}
	if err := writePublic(filepath.Join(stateDir, AuthorityPubFile), a.Public()); err != nil {
		return fmt.Errorf("admit %s: %w", name, err)
	}
	if err := writePEM(filepath.Join(stateDir, NodeCertFile), pemCertificate, c.Encode(), 0o644); err != nil {
		return fmt.Errorf("admit %s: %w", name, err)
	}
	return nil
}

// NodeKey returns the private key in stateDir. It makes one if there is none.
func NodeKey(stateDir string) (ed25519.PrivateKey, error) { return nodeKey(stateDir) }

// Papers has the certificate and keys of a newly admitted node.
type Papers struct {
	Certificate []byte // as Certificate.Encode returns it
	Authority   ed25519.PublicKey
	ClusterKey  []byte
}

// Verify returns an error if the node with this key cannot use p.
func (p Papers) Verify(key ed25519.PublicKey) error {
	c, err := DecodeCertificate(p.Certificate)
	switch {
	case err != nil:
		return err
	case !c.Key.Equal(key):
		return fmt.Errorf("%w: it is for another key", ErrForged)
	case len(p.ClusterKey) != clusterKeyBytes:
		return fmt.Errorf("the cluster key has %d bytes, want %d", len(p.ClusterKey), clusterKeyBytes)
	}
	return c.Verify(p.Authority, time.Now())
}

// Store writes p into the state directory of the node with this key. It writes the certificate
// last, so the node counts as admitted only if all files are there.
func (p Papers) Store(stateDir string, key ed25519.PublicKey) error {
	if err := p.Verify(key); err != nil {
		return err
	}
	if err := retire(stateDir, p.Authority); err != nil {
		return err
	}
	if err := writePublic(filepath.Join(stateDir, AuthorityPubFile), p.Authority); err != nil {
		return err
	}
	if err := replace.File(filepath.Join(stateDir, ClusterKeyFile), p.ClusterKey, 0o600); err != nil {
		return err
	}
	return writePEM(filepath.Join(stateDir, NodeCertFile), pemCertificate, p.Certificate, 0o644)
}

// retire renames the files of an earlier membership that are not valid under the given authority.
// It deletes nothing, because the directory may hold the only copy of another authority's key.
func retire(stateDir string, authority ed25519.PublicKey) error {
	files := []string{WarrantFile}
	if old, err := Admitted(stateDir); err == nil && errors.Is(old.Verify(authority, time.Now()), ErrForged) {
		files = append(files, AuthorityKeyFile, RemovedFile)
	}
	for _, name := range files {
		path := filepath.Join(stateDir, name)
		if err := os.Rename(path, fmt.Sprintf("%s.old-%d", path, time.Now().UnixNano())); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
