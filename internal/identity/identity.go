// Package identity has the keys and certificates that prove which node a machine is, and which
// nodes belong to a cluster. Its one invariant: a node's name counts only with a certificate that
// the authority signed for the node's key. The node must also prove that it has that key.
package identity

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"mosix/internal/id"
)

// Files of a node's state directory.
const (
	NodeKeyFile      = "node.key"      // the node's private key; never leaves the machine
	NodeCertFile     = "node.cert"     // the certificate for this key, signed by the authority
	AuthorityPubFile = "authority.pub" // the key that verifies certificates
	ClusterKeyFile   = "cluster.key"   // encrypts membership traffic; the same on all nodes
)

// ErrNotAdmitted means that a node does not belong to a cluster yet.
var ErrNotAdmitted = errors.New("this node was not admitted to a cluster")

// Identity has the keys and the certificate of a node, and the public key of its cluster's
// authority.
type Identity struct {
	Cert       Certificate // the certificate at the time of Load; Current returns the one in use
	Authority  ed25519.PublicKey
	ClusterKey []byte // 32 bytes

	dir string
	key ed25519.PrivateKey

	mu      sync.Mutex
	cert    Certificate // the certificate in use
	removed []Removal
	raw     []byte        // cert, encoded
	seen    []fs.FileInfo // result of stat when Reload last found no change
}

// Load reads the identity in stateDir. If there is no node key, it creates one, which the authority
// can then sign. If another file is missing or wrong, the error has advice for the administrator.
//
// With ErrExpired, it also returns the identity: the node can then report the expiry, and use a new
// certificate later.
func Load(stateDir string) (*Identity, error) {
	key, err := nodeKey(stateDir)
	if err != nil {
		return nil, err
	}
	certPath := filepath.Join(stateDir, NodeCertFile)
	raw, err := readPEM(certPath, pemCertificate)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: %s is missing; the authority of the cluster must sign a certificate for this machine, whose peer ID is %s",
			ErrNotAdmitted, certPath, PeerID(public(key)))
	} else if err != nil {
		return nil, fmt.Errorf("read certificate: %w", err)
	}
	cert, err := DecodeCertificate(raw)
	if err != nil {
		return nil, fmt.Errorf("read certificate %s: %w; ask the authority for a new one", certPath, err)
	}
	authority, err := readPublic(filepath.Join(stateDir, AuthorityPubFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: %s is missing in %s; copy it from the machine that has the authority",
			ErrNotAdmitted, AuthorityPubFile, stateDir)
	} else if err != nil {
		return nil, fmt.Errorf("read the authority's public key: %w", err)
	}
	clusterKey, err := readClusterKey(filepath.Join(stateDir, ClusterKeyFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: %s is missing in %s; copy it from another node of the cluster", ErrNotAdmitted, ClusterKeyFile, stateDir)
	} else if err != nil {
		return nil, err
	}
	if !cert.Key.Equal(public(key)) {
		return nil, fmt.Errorf("certificate %s is for peer ID %s, but this node's key has peer ID %s. It was copied from another node, "+
			"or %s was replaced: the authority must admit this node again", certPath, cert.PeerID(), PeerID(public(key)), NodeKeyFile)
	}
	i := &Identity{Cert: cert, Authority: authority, ClusterKey: clusterKey, dir: stateDir, key: key, cert: cert, raw: raw}
	if err := i.loadRemoved(); err != nil {
		return nil, err
	}
	if err = cert.Verify(authority, time.Now()); err != nil {
		err = fmt.Errorf("certificate %s: %w", certPath, err)
		if !errors.Is(err, ErrExpired) {
			i = nil
		}
	}
	return i, err
}

// Admitted returns the certificate in a state directory without verifying it, or fs.ErrNotExist if
// there is none.
func Admitted(stateDir string) (Certificate, error) {
	raw, err := readPEM(filepath.Join(stateDir, NodeCertFile), pemCertificate)
	if err != nil {
		return Certificate{}, err
	}
	return DecodeCertificate(raw)
}

// Reload reads the state directory again, and reports whether it has switched to a new certificate.
// After an error the old certificate stays in use. Either the new certificate is invalid, or
// another file has changed too and mosixd must be restarted.
func (i *Identity) Reload() (changed bool, err error) {
	files := stat(i.dir)
	i.mu.Lock()
	same := files != nil && slices.EqualFunc(files, i.seen, func(a, b fs.FileInfo) bool {
		return os.SameFile(a, b) && a.Size() == b.Size() && a.ModTime().Equal(b.ModTime())
	})
	i.mu.Unlock()
	if same {
		return false, nil
	}
	next, err := Load(i.dir)
	if err != nil && !errors.Is(err, ErrExpired) {
		return false, err
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	switch {
	case next.Name() != i.Name() || next.PeerID() != i.PeerID():
		return false, fmt.Errorf("%s now belongs to node %s with peer ID %s, instead of %s with %s: restart the agent to use it", i.dir, next.Name(), next.PeerID(), i.Name(), i.PeerID())
	case !next.Authority.Equal(i.Authority) || !bytes.Equal(next.ClusterKey, i.ClusterKey):
		return false, fmt.Errorf("%s or %s in %s was replaced: restart the agent to join the other cluster", AuthorityPubFile, ClusterKeyFile, i.dir)
	case bytes.Equal(next.raw, i.raw):
		i.seen = files
		return false, nil
	case err != nil:
		return false, err
	}
	i.cert, i.raw = next.cert, next.raw
	return true, nil
}

// stat returns the FileInfo of the key and certificate files in dir. It returns nil if a file is
// missing or was changed within the last second. In that case a further change might leave the
// modification time unchanged.
func stat(dir string) (files []fs.FileInfo) {
	for _, name := range []string{NodeKeyFile, NodeCertFile, AuthorityPubFile, ClusterKeyFile} {
		f, err := os.Stat(filepath.Join(dir, name))
		if err != nil || time.Since(f.ModTime()) < time.Second {
			return nil
		}
		files = append(files, f)
	}
	return files
}

// Current returns the certificate in use.
func (i *Identity) Current() Certificate {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.cert
}

// Name returns the name of the node in its certificate.
func (i *Identity) Name() id.Node { return i.Cert.Name }

// PeerID returns the libp2p peer ID of the node.
func (i *Identity) PeerID() string { return i.Cert.PeerID() }

// PrivateKey returns the node's private key.
func (i *Identity) PrivateKey() ed25519.PrivateKey { return i.key }

// Certificate returns the encoded certificate in use, as sent to other nodes.
func (i *Identity) Certificate() []byte {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.raw
}

// VerifyCertificate verifies the encoded certificate of another node, and returns its name and key.
// It returns both even if the error is ErrExpired or ErrRemoved. The caller must check that the
// other node has the private key.
func (i *Identity) VerifyCertificate(raw []byte, now time.Time) (id.Node, ed25519.PublicKey, error) {
	c, err := i.Check(raw, now)
	return c.Name, c.Key, err
}

// nodeKey reads the node's private key, or makes one if there is none.
func nodeKey(stateDir string) (ed25519.PrivateKey, error) {
	path := filepath.Join(stateDir, NodeKeyFile)
	key, err := readPrivate(path)
	if !errors.Is(err, fs.ErrNotExist) {
		if err != nil {
			return nil, fmt.Errorf("read the node's key: %w", err)
		}
		return key, nil
	}
	if err := os.MkdirAll(stateDir, 0o700); err != nil {
		return nil, fmt.Errorf("make the state directory: %w", err)
	}
	_, key, err = ed25519.GenerateKey(nil)
	if err != nil {
		return nil, fmt.Errorf("make the node's key: %w", err)
	}
	if err := writePrivate(path, key); err != nil {
		return nil, fmt.Errorf("save the node's key: %w", err)
	}
	return key, nil
}

func public(key ed25519.PrivateKey) ed25519.PublicKey { return key.Public().(ed25519.PublicKey) }
