package membership

import (
	"fmt"
	"strings"
	"time"

	"mosix/gossip/peer"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/transport"
	"mosix/node/api"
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
func (k *Clerk) watchCertificate() {
	var warned time.Time
	var trouble string
	ended, authority := false, k.HasAuthority()
	for {
		if k.HasAuthority() != authority && k.peer.Renewed(announceTime) == nil { // cluster remove must know
			authority = !authority
		}
		k.renew(k.ctx)
		changed, err := k.ident.Reload()
		switch {
		case changed:
			k.log.Info("this node uses a renewed certificate", "until", k.ident.Current().Expires)
			k.agent.Event(api.Event{Kind: api.EventHost, To: k.name, Text: fmt.Sprintf("%s uses a renewed certificate, until %s", k.name, k.ident.Current().Expires.Local().Format(time.DateTime))})
			k.announce()
			warned, ended = time.Time{}, false
		// The same error twice in a row: it is not caused by files that are being replaced.
		case err != nil && err.Error() == trouble:
			k.setCertificateError(trouble)
		case err == nil:
			k.setCertificateError("")
		}
		trouble = ""
		if err != nil {
			trouble = err.Error()
		}
		now := !time.Now().Before(k.ident.Current().Expires)
		if text := k.ownCertificateWarning(); text != "" && (time.Since(warned) > certificateAgain || now != ended) {
			warned, ended = time.Now(), now
			if now {
				k.log.Error(text)
				k.agent.Event(api.Event{Kind: api.EventHost, To: k.name, Text: text})
			} else {
				k.log.Warn(text)
			}
		}
		if !k.pause(certificateEvery) {
			return
		}
	}
}

// setCertificateError records why the present certificate files cannot be used; "" if they can.
func (k *Clerk) setCertificateError(text string) {
	k.mu.Lock()
	same := k.certificateError == text
	k.certificateError = text
	k.mu.Unlock()
	if !same && text != "" {
		k.log.Warn("the certificate files of this node have changed, and the new ones cannot be used", "err", text)
	}
}

// ownCertificateWarning returns a warning if this node's certificate has expired or expires within
// certificateWarn, otherwise "".
func (k *Clerk) ownCertificateWarning() string {
	end := k.ident.Current().Expires
	renew := fmt.Sprintf("Renew it: sudo mosixctl cluster admit --authority DIR --state-dir %s %s", k.dir, k.name)
	switch left := time.Until(end); {
	case left <= 0:
		return fmt.Sprintf("The certificate of %s ended on %s. Processes can still come home; no others move to or from it. %s", k.name, end.Local().Format(time.DateTime), renew)
	case left < certificateWarn:
		return fmt.Sprintf("The certificate of %s ends in %s, on %s. %s", k.name, days(left), end.Local().Format(time.DateTime), renew)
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

// Warnings lists the certificates that the user must renew.
func (k *Clerk) Warnings() (ws []api.Warning) {
	k.mu.Lock()
	trouble := k.certificateError
	k.mu.Unlock()
	if trouble != "" {
		ws = append(ws, api.Warning{What: api.WarnCertificate, Node: k.name, Text: "The certificate files of this node have changed, and the new ones cannot be used: " + trouble + "."})
	}
	if text := k.removedWarning(); text != "" {
		ws = append(ws, api.Warning{What: api.WarnRemoved, Node: k.name, Text: text})
	}
	if text := k.ownCertificateWarning(); text != "" {
		ws = append(ws, api.Warning{What: api.WarnCertificate, Node: k.name, Text: text})
	}
	if text := k.warrantWarning(); text != "" {
		ws = append(ws, api.Warning{What: api.WarnCertificate, Node: k.name, Text: text})
	}
	var soon []string
	for _, m := range k.peer.Members() {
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

// Tolerates reports whether a connection with node x is allowed although a certificate has expired.
// Guests must stay connected with home, and must be able to move home.
func (k *Clerk) Tolerates(x id.Node, proto string) bool {
	return k.inGrace(x) && (proto == transport.ProtoMove || proto == transport.ProtoService) && k.agent.Bound(x)
}

// RefusesMoves refuses moves between this node and x if either has an expired certificate or was
// removed. late says that x has connected with an expired certificate.
func (k *Clerk) RefusesMoves(x id.Node, late bool) image.Refusals {
	end := k.ident.Current().Expires
	var state peer.State
	if k.hasJoined() {
		state = k.peer.State(x)
	}
	switch {
	case !time.Now().Before(end):
		return image.Refusals{{What: api.WarnCertificate, Why: fmt.Sprintf("The certificate of %s ended on %s.", k.name, end.Local().Format(time.DateTime))}}
	case state == peer.Removed || k.removedWarning() != "":
		return image.Refusals{{What: api.WarnRemoved, Why: fmt.Sprintf("%s and %s are no longer in one cluster.", k.name, x)}}
	case late || state == peer.Expired:
		return image.Refusals{{What: api.WarnCertificate, Why: fmt.Sprintf("The certificate of %s has ended.", x)}}
	}
	return nil
}
