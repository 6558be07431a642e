package node

import (
	"context"
	"crypto/ed25519"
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

// answerDoor serves the connection of a machine that wants to join the cluster.
func (n *Node) answerDoor(c net.Conn, key ed25519.PublicKey) {
	select {
	case <-n.joined:
	default:
		return // this node has just started; the machine tries again
	}
	desk := admission.Desk{StateDir: n.conf.StateDir, Identity: n.ident, Book: n.book, Taken: n.nameTaken, Members: n.memberAddresses, Log: n.log,
		Admitted: func(cert identity.Certificate, from net.Addr) {
			name := cert.Name
			host, _, _ := net.SplitHostPort(from.String())
			n.roster.Note(admission.Machine{Cert: cert, Address: host, LastSeen: time.Now()})
			n.saveRoster(false)
			n.log.Info("admitted a machine to the cluster", "node", name, "addr", host)
			n.event(api.Event{Kind: api.EventHost, To: name, Text: fmt.Sprintf("%s at %s was admitted to the cluster by a token", name, host)})
		}}
	desk.Serve(c, key)
}

// nameTaken reports whether a machine with another key has the name. The name of a node that has
// left or was removed is free.
func (n *Node) nameTaken(name id.Node, key ed25519.PublicKey) bool {
	return slices.ContainsFunc(n.peer.Members(), func(m peer.Member) bool {
		return m.Name == name && m.State != peer.Left && m.State != peer.Removed && m.PeerID != identity.PeerID(key)
	})
}

// memberAddresses returns the addresses of live members, this node first.
func (n *Node) memberAddresses() []string {
	out := []string{n.peer.Addr().String()}
	for _, m := range n.peer.Members() {
		if !m.Self && m.State == peer.Alive && len(out) < mostMembers {
			out = append(out, m.Addr.String())
		}
	}
	return out
}

// Token implements control.Backend.
func (n *Node) Token(_ context.Context, _ control.Asker, req api.TokenRequest) (api.Token, error) {
	if _, err := identity.Deputy(n.conf.StateDir); err != nil {
		return api.Token{}, n.clerk.cannotAdmit(err)
	}
	if req.Address == "" {
		_, direct := n.net.Ports()
		a := n.peer.Addr().Addr()
		if a.IsLoopback() {
			return api.Token{}, fmt.Errorf("%s has no address in a network, so no other machine can reach it; if it has one, give it with --address", n.name)
		}
		req.Address = net.JoinHostPort(a.String(), strconv.Itoa(direct))
	}
	if err := admission.CheckAddress(req.Address); err != nil {
		return api.Token{}, fmt.Errorf("%w: %w", control.ErrInvalid, err)
	}
	valid := time.Duration(req.ValidSeconds * float64(time.Second))
	secret, err := n.book.New(valid, req.Machines)
	if err != nil {
		return api.Token{}, err
	}
	t := admission.Token{Authority: admission.FingerprintOf(n.ident.Authority), Secret: secret, Addresses: []string{req.Address}}
	return api.Token{Token: t.String(), ExpiresUnixMS: time.Now().Add(valid).UnixMilli()}, nil
}

// rememberMembers periodically saves the addresses of live members in the state directory. After a
// restart this node uses them to find the cluster, even without seeds.
func (n *Node) rememberMembers() {
	last := ""
	for {
		select {
		case <-n.ctx.Done():
			return
		case <-n.tick.After(certificateEvery):
		}
		if as := n.memberAddresses(); len(as) > 1 {
			slices.Sort(as[1:])
			if text := strings.Join(as[1:], "\n") + "\n"; text != last {
				if err := admission.SaveMembers(n.conf.StateDir, as[1:]); err != nil {
					n.log.Info("cannot save the addresses of members; after a restart, this node needs a seed or mDNS to find them", "err", err)
				}
				last = text
			}
		}
	}
}
