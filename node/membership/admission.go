package membership

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"mosix/gossip/peer"
	"mosix/internal/admission"
	"mosix/internal/id"
	"mosix/internal/identity"
	"mosix/node/api"
	"mosix/node/control"
)

// This file admits machines that join the cluster with a token. See package admission.

// mostMembers limits how many member addresses a joining machine receives and a node saves.
const mostMembers = 16

// Admit serves the connection of a machine that wants to join the cluster.
func (k *Clerk) Admit(c net.Conn, key ed25519.PublicKey) {
	if !k.hasJoined() {
		return // this node has just started; the machine tries again
	}
	desk := admission.Desk{StateDir: k.dir, Identity: k.ident, Book: k.book, Taken: k.nameTaken, Members: k.memberAddresses, Log: k.log,
		Admitted: func(cert identity.Certificate, from net.Addr) {
			name := cert.Name
			host, _, _ := net.SplitHostPort(from.String())
			k.roster.Note(admission.Machine{Cert: cert, Address: host, LastSeen: time.Now()})
			k.saveRoster(false)
			k.log.Info("admitted a machine to the cluster", "node", name, "addr", host)
			k.agent.Event(api.Event{Kind: api.EventHost, To: name, Text: fmt.Sprintf("%s at %s was admitted to the cluster by a token", name, host)})
		}}
	desk.Serve(c, key)
}

// nameTaken reports whether a machine with another key has the name. The name of a node that has
// left or was removed is free.
func (k *Clerk) nameTaken(name id.Node, key ed25519.PublicKey) bool {
	return slices.ContainsFunc(k.peer.Members(), func(m peer.Member) bool {
		return m.Name == name && m.State != peer.Left && m.State != peer.Removed && m.PeerID != identity.PeerID(key)
	})
}

// memberAddresses returns the addresses of live members, this node first.
func (k *Clerk) memberAddresses() []string {
	out := []string{k.peer.Addr().String()}
	for _, m := range k.peer.Members() {
		if !m.Self && m.State == peer.Alive && len(out) < mostMembers {
			out = append(out, m.Addr.String())
		}
	}
	return out
}

// Token implements control.Membership.
func (k *Clerk) Token(_ context.Context, _ control.Asker, req api.TokenRequest) (api.Token, error) {
	if _, err := identity.Deputy(k.dir); err != nil {
		return api.Token{}, k.cannotAdmit(err)
	}
	if req.Address == "" {
		a := k.peer.Addr().Addr()
		if a.IsLoopback() {
			return api.Token{}, fmt.Errorf("%s has no address in a network, so no other machine can reach it; if it has one, give it with --address", k.name)
		}
		req.Address = net.JoinHostPort(a.String(), strconv.Itoa(k.agent.DoorPort()))
	}
	if err := admission.CheckAddress(req.Address); err != nil {
		return api.Token{}, fmt.Errorf("%w: %w", control.ErrInvalid, err)
	}
	valid := time.Duration(req.ValidSeconds * float64(time.Second))
	secret, err := k.book.New(valid, req.Machines)
	if err != nil {
		return api.Token{}, err
	}
	t := admission.Token{Authority: admission.FingerprintOf(k.ident.Authority), Secret: secret, Addresses: []string{req.Address}}
	return api.Token{Token: t.String(), ID: secret.ID(), ExpiresUnixMS: time.Now().Add(valid).UnixMilli()}, nil
}

// Tokens implements control.Membership.
func (k *Clerk) Tokens(context.Context, control.Asker) (api.Tokens, error) {
	all, err := k.book.List()
	out := api.Tokens{Tokens: make([]api.ListedToken, len(all))}
	for i, e := range all {
		out.Tokens[i] = listed(e)
	}
	return out, err
}

// Revoke implements control.Membership.
func (k *Clerk) Revoke(_ context.Context, _ control.Asker, req api.RevokeRequest) (api.ListedToken, error) {
	tokenID, err := admission.ParseID(req.ID)
	if err != nil {
		return api.ListedToken{}, fmt.Errorf("%w: %w", control.ErrInvalid, err)
	}
	e, err := k.book.Revoke(tokenID)
	if errors.Is(err, admission.ErrNotValid) {
		return api.ListedToken{}, fmt.Errorf("%s: %w on %s. It has expired, or was used up or revoked. "+
			"Or another node has made it, and it is still valid: then revoke it there", tokenID, control.ErrNoToken, k.name)
	}
	if err != nil {
		return api.ListedToken{}, fmt.Errorf("token %s may still be valid: %w", tokenID, err)
	}
	k.log.Info("revoked a token", "id", tokenID)
	return listed(e), nil
}

func listed(e admission.Entry) api.ListedToken {
	return api.ListedToken{ID: e.ID(), MadeUnixMS: e.Made.UnixMilli(), ExpiresUnixMS: e.Expires.UnixMilli(), Machines: e.Left}
}

// rememberMembers periodically saves the addresses of live members in the state directory. After a
// restart this node uses them to find the cluster, even without seeds.
func (k *Clerk) rememberMembers() {
	for last := ""; k.pause(certificateEvery); {
		if as := k.memberAddresses(); len(as) > 1 {
			slices.Sort(as[1:])
			if text := strings.Join(as[1:], "\n") + "\n"; text != last {
				if err := admission.SaveMembers(k.dir, as[1:]); err != nil {
					k.log.Info("cannot save the addresses of members; after a restart, this node needs a seed or mDNS to find them", "err", err)
				}
				last = text
			}
		}
	}
}
