package transport

import (
	"bytes"
	"crypto/ed25519"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"mosix/internal/id"
	"mosix/internal/identity"
)

// The range of versions in a hello. Agents of all releases must accept each other's hello, because they stay
// members of one cluster. So the range never changes.
const (
	versionMin = 1
	versionMax = 1
)

const (
	helloMagic    = "MOSX"
	maxHelloBytes = 1024
	helloTimeout  = 5 * time.Second // time limit for both hellos, after the TLS handshake
)

var errMalformed = errors.New("malformed hello")

// Credentials has the key and the certificate of a node, and verifies the certificates of others.
type Credentials interface {
	Name() id.Node
	PrivateKey() ed25519.PrivateKey
	Certificate() []byte
	// VerifyCertificate returns the name and the key of a certificate, if it is valid at the given
	// time.
	VerifyCertificate(raw []byte, now time.Time) (id.Node, ed25519.PublicKey, error)
}

// hello is the first frame of a stream in each direction. The layout shows the size of each field
// in bytes; numbers are big-endian:
//
//	"MOSX" | length of the rest 2 | lowest version 2 | highest version 2 | protocol 1+n | to 1+n | refusal 1+n | certificate 2+n
//
// Bytes after the certificate are ignored. Later versions can add fields there.
type hello struct {
	Min, Max uint16
	Proto    string
	To       id.Node // node that the sender wants to reach
	Refusal  string  // only in answers: why the stream is refused
	Cert     []byte
}

func (h hello) encode() []byte {
	b := make([]byte, 6, 256+len(h.Cert))
	copy(b, helloMagic)
	b = binary.BigEndian.AppendUint16(b, h.Min)
	b = binary.BigEndian.AppendUint16(b, h.Max)
	for _, s := range []string{h.Proto, string(h.To), h.Refusal} {
		s = s[:min(len(s), 255)]
		b = append(b, byte(len(s)))
		b = append(b, s...)
	}
	b = binary.BigEndian.AppendUint16(b, uint16(len(h.Cert)))
	b = append(b, h.Cert...)
	binary.BigEndian.PutUint16(b[4:], uint16(len(b)-6))
	return b
}

// decodeHello parses a hello without its first 6 bytes, magic and length.
func decodeHello(b []byte) (hello, error) {
	var h hello
	if len(b) < 4 {
		return hello{}, errMalformed
	}
	h.Min, h.Max = binary.BigEndian.Uint16(b), binary.BigEndian.Uint16(b[2:])
	b = b[4:]
	var fields [3]string
	for i := range fields {
		if len(b) < 1 || len(b) < 1+int(b[0]) {
			return hello{}, errMalformed
		}
		fields[i], b = string(b[1:1+int(b[0])]), b[1+int(b[0]):]
	}
	h.Proto, h.To, h.Refusal = fields[0], id.Node(fields[1]), fields[2]
	if len(b) < 2 || len(b) < 2+int(binary.BigEndian.Uint16(b)) {
		return hello{}, errMalformed
	}
	h.Cert = bytes.Clone(b[2 : 2+int(binary.BigEndian.Uint16(b))])
	if h.Min > h.Max {
		return hello{}, errMalformed
	}
	return h, nil
}

// readHello reads exactly one hello from r, and no byte after it.
func readHello(r io.Reader) (hello, error) {
	var head [6]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return hello{}, err
	}
	n := int(binary.BigEndian.Uint16(head[4:]))
	if string(head[:4]) != helloMagic || n > maxHelloBytes {
		return hello{}, errMalformed
	}
	body := make([]byte, n)
	if _, err := io.ReadFull(r, body); err != nil {
		return hello{}, err
	}
	return decodeHello(body)
}

// tolerance reports whether streams of proto to and from node n are allowed although its
// certificate has expired, or although it was removed.
type tolerance func(n id.Node, proto string) bool

// judge verifies the certificate in h, and returns the name of the node that sent it. key is the
// public key that the other end has authenticated with. late is true if the certificate has expired
// or the node was removed, but tolerate allows the stream.
func judge(cred Credentials, h hello, key ed25519.PublicKey, proto string, tolerate tolerance) (name id.Node, late bool, err error) {
	name, certified, err := cred.VerifyCertificate(h.Cert, time.Now())
	if (errors.Is(err, identity.ErrExpired) || errors.Is(err, identity.ErrRemoved)) && tolerate != nil && tolerate(name, proto) {
		late, err = true, nil
	}
	if err != nil {
		return "", false, fmt.Errorf("%w: %w", ErrNotMember, err)
	}
	if len(key) == 0 || !certified.Equal(key) {
		return "", false, fmt.Errorf("%w: it shows the certificate of %s, but has another key", ErrNotMember, name)
	}
	if h.Min > versionMax || h.Max < versionMin {
		return name, late, fmt.Errorf("%s supports versions %d to %d, this node %d to %d; install the same release on both nodes",
			name, h.Min, h.Max, versionMin, versionMax)
	}
	return name, late, nil
}

// refusedError means that the other node has refused the stream. Trying again does not help.
type refusedError struct {
	by     id.Node
	reason string
}

func (e *refusedError) Error() string { return fmt.Sprintf("%s refuses: %q", e.by, e.reason) }

// greet is the handshake of the node that opens the connection. The other end must be the node
// named by to. If to is empty, any member that has the given key is accepted.
func greet(c net.Conn, cred Credentials, key ed25519.PublicKey, to id.Node, proto string, tolerate tolerance) error {
	if err := c.SetDeadline(time.Now().Add(helloTimeout)); err != nil {
		return err
	}
	mine := hello{Min: versionMin, Max: versionMax, Proto: proto, To: to, Cert: cred.Certificate()}
	if _, err := c.Write(mine.encode()); err != nil {
		return err
	}
	h, err := readHello(c)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("the node closed the connection after our hello; it does not accept this node as a member, or is overloaded: %w", err)
	} else if err != nil {
		return fmt.Errorf("read its hello: %w", err)
	}
	name, _, err := judge(cred, h, key, proto, tolerate)
	if err != nil {
		return err
	}
	if to != "" && name != to {
		return fmt.Errorf("%w: %s answers at the address of %s", ErrNotMember, name, to)
	}
	if h.Refusal != "" {
		return &refusedError{by: name, reason: h.Refusal}
	}
	return c.SetDeadline(time.Time{})
}

// welcome is the handshake of the node that accepts the connection. accept returns the reason to
// refuse a stream, or "". Nodes that are not members get no answer.
func welcome(c net.Conn, cred Credentials, key ed25519.PublicKey, tolerate tolerance, accept func(from id.Node, h hello, late bool) (refusal string)) (id.Node, string, error) {
	if err := c.SetDeadline(time.Now().Add(helloTimeout)); err != nil {
		return "", "", err
	}
	h, err := readHello(c)
	if err != nil {
		return "", "", fmt.Errorf("read its hello: %w", err)
	}
	name, late, err := judge(cred, h, key, h.Proto, tolerate)
	if name == "" {
		return "", "", err
	}
	answer := hello{Min: versionMin, Max: versionMax, Proto: h.Proto, To: name, Cert: cred.Certificate()}
	switch {
	case err != nil:
		answer.Refusal = err.Error()
	case h.To != cred.Name() && h.To != "":
		answer.Refusal = fmt.Sprintf("this is %s, not %s", cred.Name(), h.To)
	default:
		answer.Refusal = accept(name, h, late)
	}
	if _, err := c.Write(answer.encode()); err != nil {
		return name, h.Proto, err
	}
	if answer.Refusal != "" {
		return name, h.Proto, fmt.Errorf("refused %s from %s: %s", h.Proto, name, answer.Refusal)
	}
	return name, h.Proto, c.SetDeadline(time.Time{})
}
