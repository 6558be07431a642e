package peer

import (
	"crypto/ed25519"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net/netip"

	"mosix/internal/identity"
)

const (
	metaVersion = 1
	metaContext = "mosix member\x00" // signed prefix; prevents reuse of the signature elsewhere

	flagLeaving = 1 << 0 // the node is leaving: when it goes silent, it becomes Left, not Dead
	flagAdmits  = 1 << 1 // the node can admit others
	// With flagAdmits, one of these two says how.
	flagAuthority = 1 << 2 // the node has the authority's key
	flagWarrant   = 1 << 3 // it has only a warrant
	flagLasting   = 1 << 4 // with flagWarrant: the warrant needs no renewal
	flagVersion   = 1 << 5 // the low 16 bits of Started are the agent's version
)

var errMeta = errors.New("invalid node metadata")

// meta is the metadata of a node in memberlist, at most 512 bytes. The node signs it, so no other
// member can announce a wrong address for it. Agents of all versions read it, and refuse
// further bytes. So the layout never changes. Numbers are big-endian:
//
//	metaVersion 1 | flags 1 | started 8 | address 1+4 or 1+16 | ports: membership 2, libp2p 2, direct 2 | certificate 2+n | signature 64
type meta struct {
	Flags   byte
	Started uint64 // when mosixd was started, in ns of Unix time; changes with each restart
	Addr    netip.Addr
	Port    uint16
	P2P     uint16
	Direct  uint16
	Cert    []byte
}

// setVersion puts the agent's version into m. Started still changes with each restart.
func (m *meta) setVersion(version uint16) {
	m.Flags |= flagVersion
	m.Started = m.Started&^math.MaxUint16 | uint64(version)
}

// version returns the agent's version, or 0 if it announces none.
func (m *meta) version() uint16 {
	if m.Flags&flagVersion == 0 {
		return 0
	}
	return uint16(m.Started)
}

func (m meta) body() []byte {
	b := make([]byte, 0, 256+len(m.Cert))
	b = append(b, metaVersion, m.Flags)
	b = binary.BigEndian.AppendUint64(b, m.Started)
	ip := m.Addr.AsSlice()
	b = append(b, byte(len(ip)))
	b = append(b, ip...)
	for _, p := range []uint16{m.Port, m.P2P, m.Direct, uint16(len(m.Cert))} {
		b = binary.BigEndian.AppendUint16(b, p)
	}
	return append(b, m.Cert...)
}

func (m meta) sign(key ed25519.PrivateKey) []byte {
	b := m.body()
	return append(b, ed25519.Sign(key, append([]byte(metaContext), b...))...)
}

// decodeMeta parses the result of sign. It does not check the signature; signedBy does.
func decodeMeta(raw []byte) (meta, error) {
	if len(raw) < ed25519.SignatureSize {
		return meta{}, fmt.Errorf("%w: %d bytes", errMeta, len(raw))
	}
	b := raw[:len(raw)-ed25519.SignatureSize]
	if len(b) < 11 || b[0] != metaVersion {
		return meta{}, fmt.Errorf("%w: want version %d", errMeta, metaVersion)
	}
	m := meta{Flags: b[1], Started: binary.BigEndian.Uint64(b[2:])}
	n := int(b[10])
	b = b[11:]
	if n != 4 && n != 16 || len(b) < n+8 {
		return meta{}, errMeta
	}
	m.Addr, _ = netip.AddrFromSlice(b[:n])
	b = b[n:]
	m.Port, m.P2P, m.Direct = binary.BigEndian.Uint16(b), binary.BigEndian.Uint16(b[2:]), binary.BigEndian.Uint16(b[4:])
	if c := int(binary.BigEndian.Uint16(b[6:])); len(b) != 8+c || c > identity.MaxCertificateBytes {
		return meta{}, errMeta
	}
	m.Cert = append([]byte(nil), b[8:]...)
	return m, nil
}

// signedBy reports whether raw has a valid signature for the public key.
func signedBy(raw []byte, key ed25519.PublicKey) bool {
	if len(raw) < ed25519.SignatureSize || len(key) != ed25519.PublicKeySize {
		return false
	}
	n := len(raw) - ed25519.SignatureSize
	return ed25519.Verify(key, append([]byte(metaContext), raw[:n]...), raw[n:])
}
