// Package admission lets machines join a cluster with one line of text, a token. Its one invariant:
// a machine gets the cluster key only after it has shown the secret of a valid token. The machine
// shows the secret only to a node that the cluster's authority has certified. Private keys are
// never sent.
package admission

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"strings"
)

const (
	tokenPrefix  = "mosix-"
	tokenVersion = 1
	tokenFixed   = 1 + 16 + 16
	tokenSum     = 4 // length of the checksum, a prefix of the SHA-256 hash of the preceding bytes
	maxToken     = 1024
	maxAddresses = 8
	idBytes      = 6
)

// ErrToken means that a text is not a token.
var ErrToken = errors.New("this is not a mosix token")

// Token lets a machine join a cluster. Its text is "mosix-", followed by these fields in base64url
// (the numbers are sizes in bytes):
//
//	version 1 | fingerprint 16 | secret 16 | addresses, separated by commas | checksum 4
type Token struct {
	Authority Fingerprint
	Secret    Secret
	Addresses []string // host:port of nodes that admit others; the port is their direct TLS port
}

// Fingerprint identifies the authority of a cluster: the beginning of the SHA-256 hash of its
// public key.
type Fingerprint [16]byte

// Secret proves that a machine may join.
type Secret [16]byte

// ID returns the public name of a token: the beginning of the SHA-256 hash of its secret, in
// hexadecimal. It does not help to find the secret.
func (s Secret) ID() string {
	h := sha256.Sum256(s[:])
	return idOf(h[:])
}

func idOf(hash []byte) string { return hex.EncodeToString(hash[:min(len(hash), idBytes)]) }

// ParseID returns the ID of a token, from that ID or from the text of the token. Its errors do not
// repeat s, which may be a secret.
func ParseID(s string) (string, error) {
	if s = strings.TrimSpace(s); strings.HasPrefix(s, tokenPrefix) {
		t, err := ParseToken(s)
		if err != nil {
			return "", err
		}
		return t.Secret.ID(), nil
	}
	b, err := hex.DecodeString(s)
	if err != nil || len(b) != idBytes {
		return "", fmt.Errorf("%w or the ID of one: want %s…, or the %d hexadecimal digits that mosixctl cluster token list shows", ErrToken, tokenPrefix, 2*idBytes)
	}
	return idOf(b), nil
}

// FingerprintOf returns the fingerprint of an authority's public key.
func FingerprintOf(authority ed25519.PublicKey) Fingerprint {
	h := sha256.Sum256(authority)
	return Fingerprint(h[:16])
}

// String returns the text of the token.
func (t Token) String() string {
	b := append([]byte{tokenVersion}, t.Authority[:]...)
	b = append(b, t.Secret[:]...)
	b = append(b, strings.Join(t.Addresses, ",")...)
	return tokenPrefix + base64.RawURLEncoding.EncodeToString(append(b, checksum(b)...))
}

// ParseToken reads the text of a token. Spaces and line breaks, which mail programs add, do not
// matter.
func ParseToken(s string) (Token, error) {
	if len(s) > maxToken {
		return Token{}, fmt.Errorf("%w: it is too long", ErrToken)
	}
	if strings.TrimSpace(s) == "" {
		return Token{}, fmt.Errorf("%w: it is empty. A token comes from: sudo mosixctl cluster token", ErrToken)
	}
	text, ok := strings.CutPrefix(strings.Join(strings.Fields(s), ""), tokenPrefix)
	if !ok {
		return Token{}, fmt.Errorf("%w: it does not begin with %q", ErrToken, tokenPrefix)
	}
	b, err := base64.RawURLEncoding.Strict().DecodeString(text)
	switch {
	case err != nil || len(b) < tokenFixed+tokenSum || !bytes.Equal(checksum(b[:len(b)-tokenSum]), b[len(b)-tokenSum:]):
		return Token{}, fmt.Errorf("%w: a part of it is missing or was changed; copy it again", ErrToken)
	case b[0] != tokenVersion:
		return Token{}, fmt.Errorf("%w that this release can read: install the release that the other nodes have", ErrToken)
	}
	b = b[:len(b)-tokenSum]
	t := Token{Authority: Fingerprint(b[1:17]), Secret: Secret(b[17:tokenFixed]), Addresses: strings.Split(string(b[tokenFixed:]), ",")}
	if len(t.Addresses) > maxAddresses {
		return Token{}, fmt.Errorf("%w: it has %d addresses, more than %d", ErrToken, len(t.Addresses), maxAddresses)
	}
	for _, a := range t.Addresses {
		if err := CheckAddress(a); err != nil {
			return Token{}, fmt.Errorf("%w: %w", ErrToken, err)
		}
	}
	return t, nil
}

func checksum(b []byte) []byte {
	h := sha256.Sum256(b)
	return h[:tokenSum]
}

// CheckAddress returns an error if a is not host:port.
func CheckAddress(a string) error {
	host, port, err := net.SplitHostPort(a)
	if err == nil {
		_, err = net.LookupPort("tcp", port)
	}
	if err != nil || host == "" || strings.ContainsFunc(a, func(c rune) bool { return c <= ' ' || c >= 0x7f || c == ',' }) {
		return fmt.Errorf("%q is not an address: want HOST:PORT, such as 10.0.0.5:7948", a)
	}
	return nil
}
