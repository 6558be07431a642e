package peer

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"log"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/mdns"
	"github.com/miekg/dns"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
)

const (
	mdnsService = "_mosix._tcp"
	mdnsTimeout = time.Second
)

// fingerprint identifies the cluster in mDNS answers. It is a hash of the authority's public key.
func (p *Peer) fingerprint() string {
	h := sha256.Sum256(p.o.Identity.Authority)
	return "cluster=" + hex.EncodeToString(h[:8])
}

// announce starts an mDNS server, so other nodes on the local network find this one. It returns nil
// if mdns is off in the configuration, or if the server cannot start.
func (p *Peer) announce() *mdns.Server {
	if !p.o.Config.MDNS {
		return nil
	}
	name := p.o.Identity.PeerID()
	s, err := mdns.NewMDNSService(name, mdnsService, "", name+".local.", int(p.Addr().Port()), []net.IP{p.Addr().Addr().AsSlice()},
		[]string{p.fingerprint()})
	var server *mdns.Server
	if err == nil {
		server, err = mdns.NewServer(&mdns.Config{Zone: s, Iface: p.iface(), Logger: log.New(io.Discard, "", 0)})
	}
	if err != nil {
		p.log.Info("other nodes cannot find this one by mDNS; seeds still work", "err", err)
		return nil
	}
	return server
}

// discover finds nodes on the local network by mDNS. out lists the nodes of this cluster, and
// others lists the nodes of other clusters. The query uses the interface that has this node's
// address.
func (p *Peer) discover(ctx context.Context) (out, others []netip.AddrPort, err error) {
	self := p.Addr().Addr()
	conn, err := net.ListenUDP("udp", &net.UDPAddr{IP: self.AsSlice()})
	if err != nil {
		return nil, nil, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	// Without a default route, there is no route for multicast either, so the multicast interface
	// must be set explicitly.
	to := &net.UDPAddr{IP: net.IPv4(224, 0, 0, 251), Port: 5353}
	if self.Is4() {
		err = ipv4.NewPacketConn(conn).SetMulticastInterface(p.iface())
	} else {
		to.IP = net.ParseIP("ff02::fb")
		err = ipv6.NewPacketConn(conn).SetMulticastInterface(p.iface())
	}
	if err != nil {
		return nil, nil, err
	}
	question := new(dns.Msg)
	question.SetQuestion(mdnsService+".local.", dns.TypePTR)
	question.RecursionDesired = false
	raw, err := question.Pack()
	if err != nil {
		return nil, nil, err
	}
	if _, err := conn.WriteToUDP(raw, to); err != nil {
		return nil, nil, err
	}
	if err := conn.SetReadDeadline(time.Now().Add(mdnsTimeout)); err != nil {
		return nil, nil, err
	}
	buf := make([]byte, 64<<10)
	for len(out)+len(others) < 256 {
		n, _, err := conn.ReadFromUDP(buf)
		if err != nil {
			break // the deadline has passed
		}
		var answer dns.Msg
		if answer.Unpack(buf[:n]) != nil {
			continue
		}
		switch a, known, ours := announced(answer.Answer, p.fingerprint()); {
		case ours:
			out = append(out, a)
		case known:
			others = append(others, a)
		}
	}
	return out, others, nil
}

// announced parses the mDNS answer of one node. The result known is true for a mosix node. The
// result ours is true if the node's cluster has the given fingerprint.
func announced(answer []dns.RR, fingerprint string) (a netip.AddrPort, known, ours bool) {
	var ip netip.Addr
	var port uint16
	for _, r := range answer {
		switch r := r.(type) {
		case *dns.SRV:
			port = r.Port
		case *dns.TXT:
			ours = ours || slices.Contains(r.Txt, fingerprint)
			known = known || slices.ContainsFunc(r.Txt, func(s string) bool { return strings.HasPrefix(s, "cluster=") })
		case *dns.A:
			ip, _ = netip.AddrFromSlice(r.A)
		case *dns.AAAA:
			ip, _ = netip.AddrFromSlice(r.AAAA)
		}
	}
	good := ip.IsValid() && port != 0
	return netip.AddrPortFrom(ip.Unmap(), port), known && good, ours && good
}

// iface returns the interface that has this node's address, or nil to let the system choose.
func (p *Peer) iface() *net.Interface {
	all, err := net.Interfaces()
	if err != nil {
		return nil
	}
	for i := range all {
		addrs, err := all[i].Addrs()
		if err != nil {
			continue
		}
		for _, a := range addrs {
			if ipn, ok := a.(*net.IPNet); ok && ipn.IP.Equal(p.Addr().Addr().AsSlice()) {
				return &all[i]
			}
		}
	}
	return nil
}
