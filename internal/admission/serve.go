package admission

import (
	"bufio"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"time"

	"mosix/internal/id"
	"mosix/internal/identity"
)

// The conversation has three messages, each a line of JSON. Later releases may add fields.
//
//	node     proof     its certificate, and the authority's public key
//	machine  request   the secret of the token, and the machine's name
//	node     answer    a certificate and the cluster key, or the reason for a refusal

type proof struct {
	Certificate []byte `json:"certificate"`
	Authority   []byte `json:"authority"`
}

type request struct {
	Secret []byte  `json:"secret"`
	Name   id.Node `json:"name"`
	Revoke bool    `json:"revoke,omitempty"` // the machine does not want to join, but to end the token
}

type answer struct {
	Refusal     string    `json:"refusal,omitempty"`
	Certificate []byte    `json:"certificate,omitempty"`
	ClusterKey  []byte    `json:"cluster_key,omitempty"`
	Members     []string  `json:"members,omitempty"` // addresses of the members' membership ports
	Revoked     bool      `json:"revoked,omitempty"` // the token was valid until this request
	Now         time.Time `json:"now"`               // the clock of the node
}

// maxMessage is the maximum size of a message.
const maxMessage = 16 << 10

// Validity is how long a certificate is valid. A node whose certificate is not renewed within this
// time drops out of the cluster.
const Validity = 365 * 24 * time.Hour

// Desk admits machines to the cluster of a node.
type Desk struct {
	StateDir string // node's state directory; has the authority's private key or a warrant if the node may admit others
	Identity *identity.Identity
	Book     *Book
	Taken    func(name id.Node, key ed25519.PublicKey) bool // reports whether another machine has the name
	Members  func() []string                                // addresses at which nodes can be joined
	Admitted func(c identity.Certificate, from net.Addr)    // hook that runs after a machine was admitted
	Log      *slog.Logger
}

// Serve handles the join request of a machine on c. key is the machine's public key; the machine
// has proved that it has the private key.
func (d *Desk) Serve(c net.Conn, key ed25519.PublicKey) {
	if err := send(c, proof{Certificate: d.Identity.Certificate(), Authority: d.Identity.Authority}); err != nil {
		return
	}
	var q request
	if err := receive(c, &q); err != nil {
		return
	}
	if q.Revoke {
		_ = send(c, d.revoke(q)) // the machine notices a lost answer
		return
	}
	cert, err := d.admit(q, key)
	var a answer
	if err != nil {
		d.Log.Warn("did not admit a machine that wants to join", "name", fmt.Sprintf("%.64q", q.Name), "addr", c.RemoteAddr().String(), "err", err)
		a = answer{Refusal: err.Error()}
	} else {
		a = answer{Certificate: cert.Encode(), ClusterKey: d.Identity.ClusterKey, Members: d.Members()}
	}
	a.Now = time.Now()
	if err := send(c, a); err == nil && a.Refusal == "" {
		d.Admitted(cert, c.RemoteAddr())
	}
}

// revoke ends the token of q. It looks the whole secret up first, because the ID of a token is public.
func (d *Desk) revoke(q request) answer {
	if len(q.Secret) != len(Secret{}) {
		return answer{}
	}
	secret := Secret(q.Secret)
	err := d.Book.Check(secret)
	if err == nil {
		_, err = d.Book.Revoke(secret.ID())
	}
	if errors.Is(err, ErrNotValid) {
		return answer{}
	} else if err != nil {
		return answer{Refusal: err.Error()}
	}
	d.Log.Info("revoked a token that a machine has had in a command line", "id", secret.ID())
	return answer{Revoked: true}
}

func (d *Desk) admit(q request, key ed25519.PublicKey) (none identity.Certificate, err error) {
	if len(q.Secret) != len(Secret{}) {
		return none, ErrNotValid
	}
	secret := Secret(q.Secret)
	if err := d.Book.Check(secret); err != nil { // a machine without a token learns nothing else
		return none, err
	}
	if err := identity.CheckName(q.Name); err != nil {
		return none, err
	}
	if d.Taken(q.Name, key) {
		return none, fmt.Errorf("another machine of the cluster has the name %s: choose another one with --name", q.Name)
	}
	authority, err := identity.Deputy(d.StateDir)
	if err != nil {
		return none, fmt.Errorf("%s cannot admit machines: %w", d.Identity.Name(), err)
	}
	cert, err := authority.Sign(key, q.Name, Validity)
	if err != nil {
		return none, err
	}
	return cert, d.Book.Use(secret)
}

func send(c net.Conn, v any) error {
	b, err := json.Marshal(v)
	if err == nil {
		_, err = c.Write(append(b, '\n'))
	}
	return err
}

// receive reads one message. It may read ahead without losing data, because the peer waits for a
// reply before it sends another message.
func receive(c net.Conn, v any) error {
	line, err := bufio.NewReader(io.LimitReader(c, maxMessage)).ReadBytes('\n')
	if errors.Is(err, io.EOF) {
		return errors.New("the other end has closed the connection")
	}
	if err != nil {
		return err
	}
	return json.Unmarshal(line, v)
}
