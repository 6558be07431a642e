package identity

import (
	"crypto/ed25519"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"
)

// WarrantFile is the file in a node's state directory that holds its warrant.
const WarrantFile = "warrant"

// WarrantValidity is how long a warrant is valid. Only the authority can renew one, and a cluster must
// outlive the machine that has the authority. So a warrant ends by a Removal, not by time.
const WarrantValidity = 100 * 365 * 24 * time.Hour

const (
	pemWarrant     = "MOSIX WARRANT"
	warrantContext = "mosix warrant\x00"
	warrantBytes   = 8 + 8 + ed25519.PublicKeySize + ed25519.SignatureSize
)

// Warrant says that the node with a certain key may admit and remove nodes, as the authority does.
// The authority has signed it. It is encoded as follows (sizes in bytes, numbers big-endian):
//
//	serial 8 | expiry 8 (Unix seconds) | key 32 | signature 64
type Warrant struct {
	Key       ed25519.PublicKey
	Serial    uint64 // time of first signing in Unix nanoseconds, plus 1 for each renewal
	Expires   time.Time
	Signature []byte
}

func (w Warrant) body() []byte {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, warrantBytes), w.Serial)
	b = binary.BigEndian.AppendUint64(b, uint64(w.Expires.Unix()))
	return append(b, w.Key...)
}

// Lasts reports whether w was signed for WarrantValidity. Earlier releases sign warrants for a year.
func (w Warrant) Lasts() bool { return time.Until(w.Expires) > WarrantValidity/10 }

// Encode returns the warrant as it is stored and sent.
func (w Warrant) Encode() []byte { return append(w.body(), w.Signature...) }

// DecodeWarrant parses the result of Encode. It does not check the signature.
func DecodeWarrant(b []byte) (Warrant, error) {
	if len(b) != warrantBytes {
		return Warrant{}, fmt.Errorf("%w: warrant of %d bytes", ErrMalformed, len(b))
	}
	b = append([]byte(nil), b...)
	return Warrant{
		Serial: binary.BigEndian.Uint64(b), Expires: time.Unix(int64(binary.BigEndian.Uint64(b[8:])), 0).UTC(),
		Key: b[16 : 16+ed25519.PublicKeySize], Signature: b[16+ed25519.PublicKeySize:],
	}, nil
}

func (w Warrant) verify(authority ed25519.PublicKey, now time.Time) error {
	if len(authority) != ed25519.PublicKeySize || len(w.Key) != ed25519.PublicKeySize || !ed25519.Verify(authority, append([]byte(warrantContext), w.body()...), w.Signature) {
		return ErrForged
	}
	if !now.Before(w.Expires) {
		return fmt.Errorf("the warrant of the signing node: %w", ErrExpired)
	}
	return nil
}

// verifySigned checks that text was signed by the authority or, if w is not nil, by the holder of
// warrant w. It returns ErrExpired only if all signatures are valid.
func verifySigned(authority ed25519.PublicKey, w *Warrant, text, signature []byte, now time.Time) error {
	key, late := authority, error(nil)
	if w != nil {
		if late = w.verify(authority, now); late != nil && !errors.Is(late, ErrExpired) {
			return late
		}
		key = w.Key
	}
	if len(key) != ed25519.PublicKeySize || !ed25519.Verify(key, text, signature) {
		return ErrForged
	}
	return late
}

// Empower returns a warrant for the node with this key. Only the authority itself can sign one.
func (a *Authority) Empower(key ed25519.PublicKey, validity time.Duration) (Warrant, error) {
	return a.empower(key, uint64(time.Now().UnixNano()), validity)
}

// RenewWarrant returns the successor of the encoded warrant old, as Renew does for a certificate.
// old must be valid, and belong to key.
func (a *Authority) RenewWarrant(old []byte, key ed25519.PublicKey, validity time.Duration) (Warrant, error) {
	w, err := DecodeWarrant(old)
	if err != nil {
		return Warrant{}, err
	}
	w.Key = key // verify then fails if the warrant was signed for another key
	if err := w.verify(a.Public(), time.Now()); err != nil {
		return Warrant{}, err
	}
	return a.empower(key, w.Serial+1, validity)
}

// Warrant returns the encoded warrant that a signs under, or nil if a is the authority itself.
func (a *Authority) Warrant() []byte {
	if a.warrant == nil {
		return nil
	}
	return a.warrant.Encode()
}

func (a *Authority) empower(key ed25519.PublicKey, serial uint64, validity time.Duration) (Warrant, error) {
	if a.warrant != nil {
		return Warrant{}, errors.New("only the node that has the authority's key can let others admit machines")
	}
	w := Warrant{Key: key, Serial: serial, Expires: time.Now().Add(validity).UTC().Truncate(time.Second)}
	w.Signature = ed25519.Sign(a.key, append([]byte(warrantContext), w.body()...))
	return w, nil
}

// Deputy returns the Authority with which this node can sign. It uses the authority's key if that
// is in stateDir, and otherwise the node's key and warrant. If there is neither an authority key
// nor a warrant, it returns fs.ErrNotExist.
func Deputy(stateDir string) (*Authority, error) {
	a, err := LoadAuthority(stateDir)
	if !errors.Is(err, fs.ErrNotExist) {
		return a, err
	}
	w, werr := readWarrant(stateDir)
	if errors.Is(werr, fs.ErrNotExist) {
		return nil, err
	}
	if werr != nil {
		return nil, werr
	}
	key, err := readPrivate(filepath.Join(stateDir, NodeKeyFile))
	if err != nil {
		return nil, err
	}
	if !w.Key.Equal(public(key)) {
		return nil, fmt.Errorf("the warrant in %s belongs to another node", stateDir)
	}
	return &Authority{key: key, warrant: &w}, nil
}

func readWarrant(stateDir string) (Warrant, error) {
	raw, err := readPEM(filepath.Join(stateDir, WarrantFile), pemWarrant)
	if err != nil {
		return Warrant{}, err
	}
	return DecodeWarrant(raw)
}

// Warrant returns the warrant of this node, also if it has expired. ok is false if the node has none,
// or if a removal has revoked it.
func (i *Identity) Warrant() (w Warrant, ok bool) {
	w, err := readWarrant(i.dir)
	if err != nil {
		return w, false
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	return w, w.Key.Equal(public(i.key)) && i.notRemovedLocked("", w.Key, w.Serial) == nil
}

// Credential returns an encoded warrant that proves to other nodes that this node can admit
// machines. It returns nil if this node cannot.
func (i *Identity) Credential() []byte {
	a, err := Deputy(i.dir)
	if err != nil {
		return nil
	}
	if w, err := a.Empower(public(i.key), 24*time.Hour); err == nil { // this node has the authority's key
		return w.Encode()
	}
	return a.Warrant()
}

// CheckWarrant returns nil if the encoded warrant raw is currently valid and was issued for key.
func (i *Identity) CheckWarrant(raw []byte, key ed25519.PublicKey) error {
	w, err := DecodeWarrant(raw)
	if err != nil {
		return err
	}
	w.Key = key // verify then fails if the warrant was signed for another key
	if err := w.verify(i.Authority, time.Now()); err != nil {
		return err
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.notRemovedLocked("", key, w.Serial)
}

// StoreWarrant writes the warrant of this node into its state directory. It keeps a present warrant
// that ends later: an authority of an earlier release renews each warrant for a year.
func (i *Identity) StoreWarrant(w Warrant) error {
	if err := w.verify(i.Authority, time.Now()); err != nil {
		return err
	}
	if !w.Key.Equal(public(i.key)) {
		return fmt.Errorf("%w: the warrant belongs to another node", ErrForged)
	}
	if old, ok := i.Warrant(); ok && old.Expires.After(w.Expires) {
		return nil
	}
	return writePEM(filepath.Join(i.dir, WarrantFile), pemWarrant, w.Encode(), 0o644)
}

// StoreCertificate writes a new certificate of this node into its state directory. Reload then uses
// it.
func (i *Identity) StoreCertificate(raw []byte) error {
	c, err := i.Check(raw, time.Now())
	if err != nil {
		return err
	}
	if c.Name != i.Name() || !c.Key.Equal(public(i.key)) {
		return fmt.Errorf("%w: the certificate belongs to %s", ErrForged, c.Name)
	}
	return writePEM(filepath.Join(i.dir, NodeCertFile), pemCertificate, raw, 0o644)
}

// AdmittedAt returns when the node was admitted. A renewed certificate keeps this time.
func (c Certificate) AdmittedAt() time.Time { return time.Unix(0, int64(c.Serial)) }
