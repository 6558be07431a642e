package identity

import (
	"crypto/ed25519"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"

	"mosix/internal/id"
)

const (
	// MaxCertificateBytes is the maximum size of an encoded certificate. It leaves room for other
	// data in the 512 bytes of a memberlist node's metadata.
	MaxCertificateBytes = 300

	// MaxNameBytes is the maximum length of a node's name.
	MaxNameBytes = 64

	certificateVersion = 1 // signed by the authority
	warrantedVersion   = 2 // signed by a node with a warrant
	// certificateContext is the prefix of the signed data. It keeps the signature from being valid
	// for other purposes.
	certificateContext = "mosix certificate\x00"
	certificateFixed   = 1 + 8 + 8 + ed25519.PublicKeySize + 1 + ed25519.SignatureSize
)

// Reasons to reject a certificate, for errors.Is.
var (
	ErrMalformed = errors.New("not a certificate of mosix")
	ErrForged    = errors.New("certificate was not signed by this cluster's authority")
	ErrExpired   = errors.New("certificate has expired")
)

// Certificate states that a key belongs to a node of the cluster. The authority has signed it. It
// is not secret: a node that shows it must also prove that it has the private key, in a TLS
// handshake or with a signature.
//
// It is encoded as follows (sizes in bytes, numbers big-endian):
//
//	version 1 | serial 8 | expiry 8 (Unix seconds) | key 32 | length of name 1 | name | signature 64
//
// Version 2 has the Warrant of its signer, 112 bytes, in front of the signature. Releases without
// support for warrants cannot read version 2.
type Certificate struct {
	Name      id.Node
	Key       ed25519.PublicKey
	Serial    uint64    // serial number; each later certificate has a higher one
	Expires   time.Time // expiry time, in whole seconds
	Warrant   *Warrant  // warrant of the signing node; nil: the authority has signed
	Signature []byte    // signature of all other fields
}

// signed returns the data that the authority signs.
func (c Certificate) signed() []byte {
	b := make([]byte, 0, len(certificateContext)+certificateFixed+len(c.Name))
	b = append(b, certificateContext...)
	return c.appendBody(b)
}

func (c Certificate) appendBody(b []byte) []byte {
	version := byte(certificateVersion)
	if c.Warrant != nil {
		version = warrantedVersion
	}
	b = append(b, version)
	b = binary.BigEndian.AppendUint64(b, c.Serial)
	b = binary.BigEndian.AppendUint64(b, uint64(c.Expires.Unix()))
	b = append(b, c.Key...)
	b = append(b, byte(len(c.Name)))
	b = append(b, c.Name...)
	if c.Warrant != nil {
		b = append(b, c.Warrant.Encode()...)
	}
	return b
}

// Encode returns the certificate as sent to other nodes, with at most MaxCertificateBytes.
func (c Certificate) Encode() []byte {
	return append(c.appendBody(make([]byte, 0, certificateFixed+len(c.Name))), c.Signature...)
}

// DecodeCertificate parses the result of Encode. It does not check the signature; Verify does.
func DecodeCertificate(b []byte) (Certificate, error) {
	switch {
	case len(b) < certificateFixed || len(b) > MaxCertificateBytes:
		return Certificate{}, fmt.Errorf("%w: %d bytes", ErrMalformed, len(b))
	case b[0] != certificateVersion && b[0] != warrantedVersion:
		return Certificate{}, fmt.Errorf("%w: version %d, this node reads %d and %d", ErrMalformed, b[0], certificateVersion, warrantedVersion)
	}
	n := int(b[1+8+8+ed25519.PublicKeySize])
	more := 0
	if b[0] == warrantedVersion {
		more = warrantBytes
	}
	if len(b) != certificateFixed+n+more {
		return Certificate{}, fmt.Errorf("%w: name of %d bytes in a certificate of %d", ErrMalformed, n, len(b))
	}
	expires := int64(binary.BigEndian.Uint64(b[9:]))
	c := Certificate{
		Serial:    binary.BigEndian.Uint64(b[1:]),
		Expires:   time.Unix(expires, 0).UTC(),
		Key:       ed25519.PublicKey(append([]byte(nil), b[17:17+ed25519.PublicKeySize]...)),
		Name:      id.Node(b[18+ed25519.PublicKeySize : 18+ed25519.PublicKeySize+n]),
		Signature: append([]byte(nil), b[len(b)-ed25519.SignatureSize:]...),
	}
	if err := CheckName(c.Name); err != nil {
		return Certificate{}, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	if more > 0 {
		w, err := DecodeWarrant(b[len(b)-ed25519.SignatureSize-more : len(b)-ed25519.SignatureSize])
		if err != nil {
			return Certificate{}, err
		}
		c.Warrant = &w
	}
	return c, nil
}

// Verify returns ErrForged or ErrExpired, wrapped, if c is not valid at the given time.
func (c Certificate) Verify(authority ed25519.PublicKey, now time.Time) error {
	if len(c.Key) != ed25519.PublicKeySize || len(c.Name) > MaxNameBytes {
		return fmt.Errorf("%s: %w", c.Name, ErrForged)
	}
	if err := verifySigned(authority, c.Warrant, c.signed(), c.Signature, now); err != nil {
		return fmt.Errorf("%s: %w", c.Name, err)
	}
	if !now.Before(c.Expires) {
		return fmt.Errorf("%s: %w, on %s; the authority must admit the node again", c.Name, ErrExpired,
			c.Expires.Format(time.RFC3339))
	}
	return nil
}

// PeerID returns the libp2p peer ID of the certificate's key.
func (c Certificate) PeerID() string { return PeerID(c.Key) }

// PeerID returns the libp2p peer ID of a public key, or "" if it is not an Ed25519 key.
func PeerID(key ed25519.PublicKey) string {
	k, err := crypto.UnmarshalEd25519PublicKey(key)
	if err != nil {
		return ""
	}
	p, err := peer.IDFromPublicKey(k)
	if err != nil {
		return ""
	}
	return p.String()
}

// CheckName returns an error if n is not a valid node name. The rules are those for the key "name"
// of the configuration file. Control characters are refused too, because names are printed on
// terminals.
func CheckName(n id.Node) error {
	if n == "" || len(n) > MaxNameBytes {
		return fmt.Errorf("node name of %d bytes: want 1 to %d", len(n), MaxNameBytes)
	}
	if strings.ContainsFunc(string(n), func(c rune) bool { return c <= ' ' || c >= 0x7f || c == '/' || c == '@' }) {
		return fmt.Errorf("node name %q: want printable ASCII without spaces, / and @", n)
	}
	return nil
}
