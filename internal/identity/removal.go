package identity

import (
	"bytes"
	"cmp"
	"crypto/ed25519"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"mosix/internal/id"
	"mosix/internal/replace"
)

// RemovedFile is the file in a node's state directory that lists the known removals.
const RemovedFile = "removed"

const (
	pemRemoval     = "MOSIX REMOVAL"
	removalContext = "mosix removal\x00"
	removalVersion = 1
	removalFixed   = 1 + 8 + 8 + ed25519.PublicKeySize + 1 + 1 + ed25519.SignatureSize

	// MaxRemovals is the maximum number of removals that a node keeps. It drops a removal only after
	// its Until, and only to make room: the signer may not have known that the node had a warrant.
	MaxRemovals = 1000
)

// ErrRemoved means that a node was removed from the cluster.
var ErrRemoved = errors.New("was removed from the cluster")

// Removal revokes the certificates of a node. It is signed by the authority, or by a node with a
// warrant. It is encoded as follows (sizes in bytes, numbers big-endian):
//
//	version 1 | serial 8 | until 8 (Unix seconds) | key 32 | length of name 1 | name | warrant 1+0 or 1+112 | signature 64
type Removal struct {
	Name      id.Node
	Key       ed25519.PublicKey // key of the removed node; all zeros if it is not known
	Serial    uint64            // certificates and warrants up to this serial number are not valid
	Until     time.Time         // time at which all that the signer knew to revoke has expired
	Warrant   *Warrant          // warrant of the signing node; nil: the authority has signed
	Signature []byte
}

func (r Removal) body() []byte {
	b := append(make([]byte, 0, removalFixed+len(r.Name)+warrantBytes), removalVersion)
	b = binary.BigEndian.AppendUint64(b, r.Serial)
	b = binary.BigEndian.AppendUint64(b, uint64(r.Until.Unix()))
	b = append(b, r.Key...)
	b = append(b, byte(len(r.Name)))
	b = append(b, r.Name...)
	if r.Warrant == nil {
		return append(b, 0)
	}
	return append(append(b, 1), r.Warrant.Encode()...)
}

// Encode returns the removal as it is stored and sent.
func (r Removal) Encode() []byte { return append(r.body(), r.Signature...) }

// DecodeRemoval parses the result of Encode. It does not check the signature.
func DecodeRemoval(b []byte) (Removal, error) {
	const name = 1 + 8 + 8 + ed25519.PublicKeySize
	if len(b) < removalFixed || b[0] != removalVersion || len(b) < removalFixed+int(b[name]) {
		return Removal{}, fmt.Errorf("%w: removal of %d bytes", ErrMalformed, len(b))
	}
	b = bytes.Clone(b)
	r := Removal{Serial: binary.BigEndian.Uint64(b[1:]), Until: time.Unix(int64(binary.BigEndian.Uint64(b[9:])), 0).UTC(), Key: b[17:name]}
	rest := b[name+1:]
	r.Name, rest = id.Node(rest[:b[name]]), rest[b[name]:]
	has, rest := rest[0], rest[1:]
	switch {
	case has == 0 && len(rest) == ed25519.SignatureSize:
	case has == 1 && len(rest) == warrantBytes+ed25519.SignatureSize:
		w, err := DecodeWarrant(rest[:warrantBytes])
		if err != nil {
			return Removal{}, err
		}
		r.Warrant, rest = &w, rest[warrantBytes:]
	default:
		return Removal{}, fmt.Errorf("%w: removal of %d bytes", ErrMalformed, len(b))
	}
	r.Signature = rest
	return r, CheckName(r.Name)
}

// Remove returns a signed Removal for a node. key is the node's key, or nil if it is not known.
// until is the expiry time of the node's certificate, or of its warrant.
func (a *Authority) Remove(name id.Node, key ed25519.PublicKey, until time.Time) Removal {
	if key == nil {
		key = make(ed25519.PublicKey, ed25519.PublicKeySize)
	}
	return a.signRemoval(Removal{Name: name, Key: key, Serial: uint64(time.Now().UnixNano()), Until: until.UTC().Truncate(time.Second)})
}

// Confirm re-signs all removals in i that were signed by the node with this key. That node's
// signatures stop being accepted when it is itself removed.
func (a *Authority) Confirm(i *Identity, key ed25519.PublicKey) (out []Removal) {
	i.mu.Lock()
	defer i.mu.Unlock()
	for _, r := range i.removed {
		if r.Warrant != nil && r.Warrant.Key.Equal(key) {
			r.Serial++ // the higher serial number replaces the old removal
			out = append(out, a.signRemoval(r))
		}
	}
	return out
}

func (a *Authority) signRemoval(r Removal) Removal {
	r.Warrant = a.warrant
	r.Signature = ed25519.Sign(a.key, append([]byte(removalContext), r.body()...))
	return r
}

func (r Removal) sameNode(x Removal) bool { return r.Name == x.Name && r.Key.Equal(x.Key) }

// covers reports whether r revokes the certificate or warrant with this name, key and serial
// number.
func (r Removal) covers(name id.Node, key ed25519.PublicKey, serial uint64) bool {
	return serial <= r.Serial && (r.Name == name || r.Key.Equal(key))
}

// Remove verifies and saves the encoded removal raw. fresh is false if the removal is known or
// rejected. If fresh is true and err is not nil, the removal is in effect but was not saved.
func (i *Identity) Remove(raw []byte) (r Removal, fresh bool, err error) {
	if r, err = DecodeRemoval(raw); err != nil {
		return r, false, err
	}
	now := time.Now()
	i.mu.Lock()
	defer i.mu.Unlock()
	if slices.ContainsFunc(i.removed, func(x Removal) bool { return x.sameNode(r) && x.Serial >= r.Serial }) {
		return r, false, nil
	}
	all := slices.DeleteFunc(slices.Clone(i.removed), r.sameNode)
	if len(all) >= MaxRemovals {
		first := slices.MinFunc(all, func(a, b Removal) int { return a.Until.Compare(b.Until) })
		if now.Before(first.Until) || !first.Until.Before(r.Until) {
			return r, false, fmt.Errorf("removal of %s: this node already knows %d removals, the maximum", r.Name, MaxRemovals)
		}
		all = slices.DeleteFunc(all, first.sameNode)
	}
	// The warrant must have been valid at the time of the removal (r.Serial), but may be expired
	// now.
	err = verifySigned(i.Authority, r.Warrant, append([]byte(removalContext), r.body()...), r.Signature, time.Unix(0, int64(r.Serial)))
	if err == nil && r.Warrant != nil {
		err = i.notRemovedLocked("", r.Warrant.Key, r.Warrant.Serial)
	}
	if err != nil {
		return r, false, fmt.Errorf("removal of %s: %w", r.Name, err)
	}
	i.removed = append(all, r)
	return r, true, i.saveRemovedLocked()
}

func (i *Identity) saveRemovedLocked() error {
	var b bytes.Buffer
	for _, r := range i.removed {
		if err := pem.Encode(&b, &pem.Block{Type: pemRemoval, Bytes: r.Encode()}); err != nil {
			return err
		}
	}
	return replace.File(filepath.Join(i.dir, RemovedFile), b.Bytes(), 0o644)
}

// loadRemoved reads the saved removals. A damaged file is an error, because ignoring it would let a
// removed node back in.
func (i *Identity) loadRemoved() error {
	path := filepath.Join(i.dir, RemovedFile)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for err == nil && len(bytes.TrimSpace(b)) > 0 {
		var block *pem.Block
		if block, b = pem.Decode(b); block == nil || block.Type != pemRemoval {
			err = ErrMalformed
			break
		}
		var r Removal
		if r, err = DecodeRemoval(block.Bytes); err == nil {
			i.removed = append(i.removed, r)
		}
	}
	if err != nil {
		return fmt.Errorf("read the list of removed nodes %s: %w; copy the file from another node", path, err)
	}
	return nil
}

// Removals returns the removals that this node knows, encoded.
func (i *Identity) Removals() (out [][]byte) {
	i.mu.Lock()
	defer i.mu.Unlock()
	for _, r := range i.removed {
		out = append(out, r.Encode())
	}
	return out
}

// notRemovedLocked returns ErrRemoved if a removal revokes this certificate or warrant. The caller
// holds i.mu.
func (i *Identity) notRemovedLocked(name id.Node, key ed25519.PublicKey, serial uint64) error {
	for _, r := range i.removed {
		if r.covers(name, key, serial) {
			return fmt.Errorf("%s %w on %s", r.Name, ErrRemoved, time.Unix(0, int64(r.Serial)).Format(time.DateTime))
		}
	}
	return nil
}

// Check decodes the certificate of a node and verifies it. It returns the certificate even if the
// error is ErrExpired or ErrRemoved.
func (i *Identity) Check(raw []byte, now time.Time) (Certificate, error) {
	c, err := DecodeCertificate(raw)
	if err != nil {
		return Certificate{}, err
	}
	if err = c.Verify(i.Authority, now); err != nil && !errors.Is(err, ErrExpired) {
		return Certificate{}, err
	}
	return c, cmp.Or(i.Removed(c), err)
}

// Removed returns ErrRemoved, wrapped, if a removal revokes c or the warrant of its signer.
func (i *Identity) Removed(c Certificate) error {
	i.mu.Lock()
	defer i.mu.Unlock()
	if gone := i.notRemovedLocked(c.Name, c.Key, c.Serial); gone != nil {
		return gone
	}
	if c.Warrant != nil {
		if gone := i.notRemovedLocked("", c.Warrant.Key, c.Warrant.Serial); gone != nil {
			return fmt.Errorf("the admitting node: %w", gone)
		}
	}
	return nil
}

// RemovedUntil returns the latest Until of the removals of a key, or the zero time.
func (i *Identity) RemovedUntil(key ed25519.PublicKey) (until time.Time) {
	i.mu.Lock()
	defer i.mu.Unlock()
	for _, r := range i.removed {
		if r.Key.Equal(key) && r.Until.After(until) {
			until = r.Until
		}
	}
	return until
}

// RemovedAt returns the time of the removal that revokes the certificate with this name and serial
// number. It returns the zero time if there is no such removal.
func (i *Identity) RemovedAt(name id.Node, serial uint64) time.Time {
	i.mu.Lock()
	defer i.mu.Unlock()
	for _, r := range i.removed {
		if r.Name == name && serial <= r.Serial {
			return time.Unix(0, int64(r.Serial))
		}
	}
	return time.Time{}
}
