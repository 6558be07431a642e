package identity

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io/fs"
	"os"

	"mosix/internal/replace"
)

const (
	pemPrivate     = "PRIVATE KEY" // PKCS #8
	pemPublic      = "PUBLIC KEY"  // PKIX
	pemCertificate = "MOSIX CERTIFICATE"

	clusterKeyBytes = 32
	maxFileBytes    = 16 << 10
)

// NewClusterKey writes 32 random bytes to path: the key that encrypts the membership traffic of a
// cluster. Only the owner of the file can read it. Every node needs a copy as cluster.key in its
// state directory.
func NewClusterKey(path string) error {
	key := make([]byte, clusterKeyBytes)
	rand.Read(key) // never fails
	if err := replace.File(path, key, 0o600); err != nil {
		return fmt.Errorf("make a cluster key: %w", err)
	}
	return nil
}

func readClusterKey(path string) ([]byte, error) {
	key, err := readSecret(path)
	if err != nil {
		return nil, fmt.Errorf("read the cluster key: %w", err)
	}
	if len(key) != clusterKeyBytes {
		return nil, fmt.Errorf("read the cluster key %s: %d bytes, want %d; copy it again from another node", path, len(key), clusterKeyBytes)
	}
	return key, nil
}

func readPrivate(path string) (ed25519.PrivateKey, error) {
	b, err := readSecret(path)
	if err != nil {
		return nil, err
	}
	der, err := decodePEM(path, pemPrivate, b)
	if err != nil {
		return nil, err
	}
	return parseKey[ed25519.PrivateKey](path, der, x509.ParsePKCS8PrivateKey)
}

// parseKey parses der, which was read from path, as an Ed25519 key of type K.
func parseKey[K any](path string, der []byte, parse func([]byte) (any, error)) (key K, err error) {
	k, err := parse(der)
	if err != nil {
		return key, fmt.Errorf("%s: %w", path, err)
	}
	key, ok := k.(K)
	if !ok {
		return key, fmt.Errorf("%s holds a key of type %T, want Ed25519", path, k)
	}
	return key, nil
}

func writePrivate(path string, key ed25519.PrivateKey) error {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	return writePEM(path, pemPrivate, der, 0o600)
}

func readPublic(path string) (ed25519.PublicKey, error) {
	der, err := readPEM(path, pemPublic)
	if err != nil {
		return nil, err
	}
	return parseKey[ed25519.PublicKey](path, der, x509.ParsePKIXPublicKey)
}

func writePublic(path string, key ed25519.PublicKey) error {
	der, err := x509.MarshalPKIXPublicKey(key)
	if err != nil {
		return err
	}
	return writePEM(path, pemPublic, der, 0o644)
}

// readSecret reads a file with a key. It refuses files that other users can read, because they may
// have copied the key.
func readSecret(path string) ([]byte, error) {
	fi, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if fi.Mode().Perm()&0o077 != 0 {
		return nil, fmt.Errorf("%s can be read by other users (mode %04o). Run chmod 600 on it, or make a new one if another user may have read it. "+
			"A USB stick with a FAT file system has no modes: copy the directory to a disk first",
			path, fi.Mode().Perm())
	}
	return readSmall(path)
}

func readPEM(path, kind string) ([]byte, error) {
	b, err := readSmall(path)
	if err != nil {
		return nil, err
	}
	return decodePEM(path, kind, b)
}

func decodePEM(path, kind string, b []byte) ([]byte, error) {
	block, _ := pem.Decode(b)
	if block == nil || block.Type != kind {
		return nil, fmt.Errorf("%s does not begin with -----BEGIN %s-----", path, kind)
	}
	return block.Bytes, nil
}

func readSmall(path string) ([]byte, error) {
	fi, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if !fi.Mode().IsRegular() || fi.Size() > maxFileBytes {
		return nil, fmt.Errorf("%s is not a file of mosix: want a regular file of at most %d bytes", path, maxFileBytes)
	}
	return os.ReadFile(path)
}

func writePEM(path, kind string, der []byte, mode fs.FileMode) error {
	return replace.File(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), mode)
}
