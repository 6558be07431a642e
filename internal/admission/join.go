package admission

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"net"
	"time"

	"mosix/internal/id"
	"mosix/internal/identity"
	"mosix/internal/transport"
)

// ErrRefused means that a node of the cluster has answered, and does not admit this machine.
var ErrRefused = errors.New("the cluster does not admit this machine")

var errNotSaved = errors.New("its keys are not saved")

// Joined is the result of Join.
type Joined struct {
	By    id.Node       // the node that admitted this machine
	Clock time.Duration // how far the clock of node By is ahead of the local clock
}

const perAddress = 10 * time.Second

// Join makes this machine a member of the token's cluster, with the given name. It writes the
// certificate, the authority's public key, the cluster key and MembersFile into stateDir. It asks
// the nodes in the token one after the other.
func Join(ctx context.Context, t Token, stateDir string, name id.Node) (Joined, error) {
	key, err := identity.NodeKey(stateDir)
	if err != nil {
		return Joined{}, err
	}
	var failures []error
	for _, addr := range t.Addresses {
		j, err := ask(ctx, t, addr, stateDir, key, name)
		if err == nil || errors.Is(err, ErrRefused) || errors.Is(err, errNotSaved) {
			return j, err
		}
		failures = append(failures, fmt.Errorf("%s: %w", addr, err))
	}
	return Joined{}, fmt.Errorf("cannot reach the cluster: %w. Is mosixd running there, and does its firewall let this port through?", errors.Join(failures...))
}

// Revoke asks the node that has made t to revoke it. It reports whether t was still valid.
func Revoke(ctx context.Context, t Token) (bool, error) {
	_, key, err := ed25519.GenerateKey(nil) // the secret alone gives this right
	if err != nil {
		return false, err
	}
	var failures []error
	for _, addr := range t.Addresses {
		a, err := exchange(ctx, t, addr, key, request{Secret: t.Secret[:], Revoke: true})
		if err == nil {
			return a.Revoked, nil
		}
		failures = append(failures, fmt.Errorf("%s: %w", addr, err))
	}
	return false, errors.Join(failures...)
}

// certifiedAnswer is the answer of a node that has proved its membership in the token's cluster.
type certifiedAnswer struct {
	answer
	by        id.Node
	authority ed25519.PublicKey
}

// exchange sends q to the node at addr. A refusal is an error.
func exchange(ctx context.Context, t Token, addr string, key ed25519.PrivateKey, q request) (a certifiedAnswer, err error) {
	ctx, cancel := context.WithTimeout(ctx, perAddress)
	defer cancel()
	c, other, err := transport.DialToJoin(ctx, addr, key)
	if err != nil {
		return a, err
	}
	defer c.Close()
	a.by, a.authority, err = certified(c, t.Authority, other)
	if err != nil {
		return a, err
	}
	if err := send(c, q); err != nil {
		return a, err
	}
	if err := receive(c, &a.answer); err != nil {
		return a, err
	}
	if a.Refusal != "" {
		return a, fmt.Errorf("%w: %s", ErrRefused, a.Refusal)
	}
	return a, nil
}

func ask(ctx context.Context, t Token, addr, stateDir string, key ed25519.PrivateKey, name id.Node) (Joined, error) {
	a, err := exchange(ctx, t, addr, key, request{Secret: t.Secret[:], Name: name})
	if err != nil {
		return Joined{}, err
	}
	j := Joined{By: a.by, Clock: time.Until(a.Now)}
	p := identity.Papers{Certificate: a.Certificate, Authority: a.authority, ClusterKey: a.ClusterKey}
	public := key.Public().(ed25519.PublicKey)
	if err := p.Verify(public); err != nil {
		return j, fmt.Errorf("%w: %s sent a certificate or key that this machine cannot use: %w (its clock is %v ahead)", ErrRefused, a.by, err, j.Clock.Round(time.Second))
	}
	// The members come first: a machine that has a certificate must be able to find the cluster.
	if err = SaveMembers(stateDir, a.Members); err == nil {
		err = p.Store(stateDir, public)
	}
	if err != nil {
		return j, fmt.Errorf("%s has admitted this machine, but %w: %w", a.by, errNotSaved, err)
	}
	return j, nil
}

// Member returns the identity in stateDir, or why an agent with this name would not be a member with it.
// The directory must have a certificate.
func Member(stateDir string, name id.Node) (*identity.Identity, error) {
	ident, err := identity.Load(stateDir)
	if _, cannotSign := identity.Deputy(stateDir); errors.Is(err, identity.ErrExpired) && cannotSign == nil {
		err = nil // its agent renews the certificate
	}
	if err != nil {
		return nil, err
	}
	if ident.Name() != name {
		return nil, fmt.Errorf("it is for the name %q, not %q", ident.Name(), name)
	}
	return ident, ident.Removed(ident.Cert)
}

// certified reads and verifies the certificate of the node at the other end. key is the public key
// of that node. Only a node of the token's cluster may see the secret.
func certified(c net.Conn, want Fingerprint, key ed25519.PublicKey) (id.Node, ed25519.PublicKey, error) {
	var p proof
	if err := receive(c, &p); err != nil {
		return "", nil, err
	}
	if len(p.Authority) != ed25519.PublicKeySize || FingerprintOf(p.Authority) != want {
		return "", nil, errors.New("the node at that address belongs to another cluster than the token")
	}
	cert, err := identity.DecodeCertificate(p.Certificate)
	if err == nil {
		err = cert.Verify(p.Authority, time.Now())
	}
	if err != nil {
		return "", nil, err
	}
	if !cert.Key.Equal(key) {
		return "", nil, errors.New("the node at that address shows the certificate of another node")
	}
	return cert.Name, p.Authority, nil
}
