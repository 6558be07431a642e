package page

import (
	"errors"
	"net"
	"net/http"
	"net/url"

	"github.com/vishvananda/netlink"

	"mosix/node/control"
)

// browserUser asks the kernel which user owns the socket at the other end of c.
func browserUser(c net.Conn) (control.Asker, error) {
	from, to := c.RemoteAddr().(*net.TCPAddr), c.LocalAddr().(*net.TCPAddr)
	s, err := netlink.SocketGet(from, to)
	if err != nil {
		return control.Asker{}, err
	}
	// The kernel's sock_diag lookup compares only the ports, so check the addresses too. It also
	// reports UID 0 for a closed socket, so check the state and the inode.
	if !s.ID.Source.Equal(from.IP) || !s.ID.Destination.Equal(to.IP) || s.State != netlink.TCP_ESTABLISHED || s.INode == 0 {
		return control.Asker{}, errors.New("the connection does not come from an open socket of this machine")
	}
	asker := control.Asker{UID: s.UID, GID: control.NoOwner}
	if a, ok := control.AccountOf(s.UID); ok { // a socket has no GID, so use the account's
		asker.GID = a.GID
	}
	return asker, nil
}

// guard sets security headers, and refuses cross-site requests from the user's browser.
func guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; "+
			"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'")
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Cache-Control", "no-store")
		host, site, origin := (&url.URL{Host: r.Host}).Hostname(), r.Header.Get("Sec-Fetch-Site"), r.Header.Get("Origin")
		foreign := site == "cross-site" || site == "same-site" || origin != "" && origin != "http://"+r.Host
		switch {
		// This blocks DNS rebinding: another site can point its own name at 127.0.0.1.
		case host != "localhost" && !net.ParseIP(host).IsLoopback():
			http.Error(w, "Open this page by the name localhost.", http.StatusForbidden)
		case foreign && r.URL.Path != "/": // other sites may link to "/", which holds no data
			http.Error(w, "Pages of other sites may not read this address.", http.StatusForbidden)
		default:
			next.ServeHTTP(w, r)
		}
	})
}
