// Package page serves the live page of an agent on loopback. Its one invariant: a browser gets only
// the data that "mosixctl ps -A" and "jobs -A" would print for the browser's user, and can
// change nothing.
package page

import (
	"context"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"mosix/node/api"
	"mosix/node/control"
)

//go:embed assets
var assets embed.FS

// Source returns the data of the page. control.Server implements it.
type Source interface {
	Overview(ctx context.Context, a control.Asker, all bool) (api.Overview, error)
}

// Page is the server of the live page.
type Page struct{ source Source }

// New returns a page that shows the data of source.
func New(source Source) *Page { return &Page{source} }

const (
	writeTimeout = 30 * time.Second
	connsPerUser = 32
)

// Serve serves the page on addr (host:port) until ctx ends.
func (p *Page) Serve(ctx context.Context, addr string) error {
	l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", addr)
	if err != nil {
		return fmt.Errorf("%w; choose another address with page = in the configuration, or \"\" for none", err)
	}
	return p.ServeOn(ctx, l)
}

// ServeOn serves the page on the TCP listener l until ctx ends.
func (p *Page) ServeOn(ctx context.Context, l net.Listener) error {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /events", p.stream)
	for path, file := range map[string]string{"/{$}": "page.html", "/page.css": "page.css", "/page.js": "page.js",
		"/feed.js": "feed.js", "/answers.js": "answers.js", "/words.js": "words.js"} {
		mux.HandleFunc("GET "+path, func(w http.ResponseWriter, r *http.Request) { http.ServeFileFS(w, r, assets, "assets/"+file) })
	}
	s := &http.Server{Handler: guard(mux), ConnContext: control.WithAsker,
		ReadHeaderTimeout: 5 * time.Second, WriteTimeout: writeTimeout, IdleTimeout: time.Minute, MaxHeaderBytes: 64 << 10}
	defer context.AfterFunc(ctx, func() { _ = s.Close() })() // browsers reconnect automatically
	if err := s.Serve(control.Identify(l, browserUser, connsPerUser)); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// message is one event of the stream.
type message struct {
	api.Overview
	Root bool `json:"root"` // the browser's user sees the commands of all users
}

// stream sends overviews as server-sent events until the browser disconnects.
func (p *Page) stream(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "text/event-stream")
	out := http.NewResponseController(w)
	for {
		o, err := p.source.Overview(r.Context(), control.AskerOf(r), false)
		if err != nil {
			return
		}
		line, err := json.Marshal(message{o, control.AskerOf(r).Root()})
		if err != nil || out.SetWriteDeadline(time.Now().Add(writeTimeout)) != nil {
			return
		}
		if _, err := fmt.Fprintf(w, "data: %s\n\n", line); err != nil || out.Flush() != nil {
			return
		}
		select {
		case <-r.Context().Done():
			return
		case <-time.After(control.Refresh(o)):
		}
	}
}
