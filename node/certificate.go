package node

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"mosix/gossip/peer"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/transport"
	"mosix/node/api"
	"mosix/node/host"
)

// The certificate of this node. The running agent reloads it, and warns before it expires. A node
// with an expired certificate neither sends nor accepts processes, except those that go home.
// Processes that are already away continue.

const (
	certificateEvery = 3 * time.Second
	certificateWarn  = 30 * 24 * time.Hour // warnings begin this long before the expiry
	certificateAgain = 24 * time.Hour      // interval between warnings in the log
)

// watchCertificate starts to use a renewed certificate, and warns before the present one expires.
func (n *Node) watchCertificate() {
	var warned time.Time
	var trouble string
	ended, authority := false, n.hasAuthority()
	for {
		if n.hasAuthority() != authority && n.peer.Renewed(5*time.Second) == nil { // cluster remove must know
			authority = !authority
		}
		n.clerk.renew(n.ctx)
		changed, err := n.ident.Reload()
		switch {
		case changed:
			n.log.Info("this node uses a renewed certificate", "until", n.ident.Current().Expires)
			n.event(api.Event{Kind: api.EventHost, To: n.name, Text: fmt.Sprintf("%s uses a renewed certificate, until %s", n.name, n.ident.Current().Expires.Local().Format(time.DateTime))})
			if err := n.peer.Renewed(5 * time.Second); err != nil {
				n.log.Info("not all nodes may know the renewed certificate yet", "err", err)
			}
			warned, ended = time.Time{}, false
		// The same error twice in a row: it is not caused by files that are being replaced.
		case err != nil && err.Error() == trouble:
			n.setCertificateError(trouble)
		case err == nil:
			n.setCertificateError("")
		}
		trouble = ""
		if err != nil {
			trouble = err.Error()
		}
		now := !time.Now().Before(n.ident.Current().Expires)
		if text := n.ownCertificateWarning(); text != "" && (time.Since(warned) > certificateAgain || now != ended) {
			warned, ended = time.Now(), now
			if now {
				n.log.Error(text)
				n.event(api.Event{Kind: api.EventHost, To: n.name, Text: text})
			} else {
				n.log.Warn(text)
			}
		}
		select {
		case <-n.ctx.Done():
			return
		case <-n.tick.After(certificateEvery):
		}
	}
}

// setCertificateError records why the present certificate files cannot be used; "" if they can.
func (n *Node) setCertificateError(text string) {
	n.mu.Lock()
	same := n.certificateError == text
	n.certificateError = text
	n.mu.Unlock()
	if !same && text != "" {
		n.log.Warn("the certificate files of this node have changed, and the new ones cannot be used", "err", text)
	}
}

// ownCertificateWarning returns a warning if this node's certificate has expired or expires within
// certificateWarn, otherwise "".
func (n *Node) ownCertificateWarning() string {
	end := n.ident.Current().Expires
	renew := fmt.Sprintf("Renew it: sudo mosixctl cluster admit --authority DIR --state-dir %s %s", n.conf.StateDir, n.name)
	switch left := time.Until(end); {
	case left <= 0:
		return fmt.Sprintf("The certificate of %s ended on %s. Processes can still come home; no others move to or from it. %s", n.name, end.Local().Format(time.DateTime), renew)
	case left < certificateWarn:
		return fmt.Sprintf("The certificate of %s ends in %s, on %s. %s", n.name, days(left), end.Local().Format(time.DateTime), renew)
	}
	return ""
}

// days returns d as text, in a suitable unit.
func days(d time.Duration) string {
	for _, u := range []struct {
		name string
		d    time.Duration
	}{{"day", 24 * time.Hour}, {"hour", time.Hour}, {"minute", time.Minute}} {
		if n := int(d / u.d); n > 1 {
			return fmt.Sprintf("%d %ss", n, u.name)
		}
	}
	return fmt.Sprintf("%d seconds", int(d.Seconds()))
}

// certificateWarnings lists the certificates that the user must renew.
func (n *Node) certificateWarnings() (ws []api.Warning) {
	n.mu.Lock()
	trouble := n.certificateError
	n.mu.Unlock()
	if trouble != "" {
		ws = append(ws, api.Warning{What: api.WarnCertificate, Node: n.name, Text: "The certificate files of this node have changed, and the new ones cannot be used: " + trouble + "."})
	}
	if text := n.removedWarning(); text != "" {
		ws = append(ws, api.Warning{What: api.WarnRemoved, Node: n.name, Text: text})
	}
	if text := n.ownCertificateWarning(); text != "" {
		ws = append(ws, api.Warning{What: api.WarnCertificate, Node: n.name, Text: text})
	}
	if text := n.clerk.warrantWarning(); text != "" {
		ws = append(ws, api.Warning{What: api.WarnCertificate, Node: n.name, Text: text})
	}
	var soon []string
	for _, m := range n.peer.Members() {
		switch left := time.Until(m.Expires); {
		case m.Self || m.State == peer.Left || m.State == peer.Dead || m.State == peer.Removed:
		case left <= 0:
			ws = append(ws, api.Warning{What: api.WarnCertificate, Node: m.Name, Text: fmt.Sprintf("The certificate of %s ended on %s: renew it there.", m.Name, m.Expires.Local().Format(time.DateTime))})
		case left < certificateWarn:
			soon = append(soon, fmt.Sprintf("%s in %s", m.Name, days(left)))
		}
	}
	const most = 10
	if more := len(soon) - most; more > 0 {
		soon = append(soon[:most], fmt.Sprintf("and %d more", more))
	}
	if len(soon) > 0 {
		ws = append(ws, api.Warning{What: api.WarnCertificate, Text: "Certificates of other nodes end soon: " + strings.Join(soon, ", ") + "."})
	}
	return ws
}

// bound reports whether a process of this node runs on node x, or a guest from x runs here.
func (n *Node) bound(x id.Node) bool {
	return n.home.Away(x) > 0 || slices.ContainsFunc(n.host.Guests(), func(t *host.Tenant) bool { return t.Guest.Process.Home == x })
}

// tolerates reports whether a connection with node x is allowed although a certificate has expired.
// Guests must stay connected with home, and must be able to move home.
func (n *Node) tolerates(x id.Node, proto string) bool {
	return n.inGrace(x) && (proto == transport.ProtoMove || proto == transport.ProtoService) && n.bound(x)
}

// expired refuses moves between this node and x if either has an expired certificate or was
// removed. late says that x has connected with an expired certificate.
func (n *Node) expired(x id.Node, late bool) image.Refusals {
	end := n.ident.Current().Expires
	switch {
	case !time.Now().Before(end):
		return image.Refusals{{What: api.WarnCertificate, Why: fmt.Sprintf("The certificate of %s ended on %s.", n.name, end.Local().Format(time.DateTime))}}
	case n.hostState(x) == peer.Removed || n.removedWarning() != "":
		return image.Refusals{{What: api.WarnRemoved, Why: fmt.Sprintf("%s and %s are no longer in one cluster.", n.name, x)}}
	case late || n.hostState(x) == peer.Expired:
		return image.Refusals{{What: api.WarnCertificate, Why: fmt.Sprintf("The certificate of %s has ended.", x)}}
	}
	return nil
}
