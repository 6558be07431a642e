package page

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
)

func TestOtherSites(t *testing.T) {
	for _, c := range []struct {
		url, header, value string
		allowed            bool
	}{
		{"http://localhost:7953/events", "Sec-Fetch-Site", "same-origin", true},
		{"http://[::1]:8000/events", "Origin", "http://[::1]:8000", true}, // another port, by ssh -L
		{"http://localhost:7953/", "Sec-Fetch-Site", "cross-site", true},
		{"http://localhost:7953/events", "Sec-Fetch-Site", "cross-site", false},
		{"http://localhost:7953/events", "Sec-Fetch-Site", "same-site", false},
		{"http://localhost:7953/events", "Origin", "http://localhost:8080", false},
		{"http://localhost.example.org:7953/events", "Sec-Fetch-Site", "same-origin", false},
	} {
		r, served := httptest.NewRequest(http.MethodGet, c.url, nil), false
		r.Header.Set(c.header, c.value)
		guard(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { served = true })).ServeHTTP(httptest.NewRecorder(), r)
		if served != c.allowed {
			t.Errorf("%+v: served is %t", c, served)
		}
	}
}

func TestClosedSocketIsNotRoot(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	browser, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	c, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if a, err := browserUser(c); err != nil || int(a.UID) != os.Geteuid() {
		t.Errorf("an open socket belongs to %+v, %v", a, err)
	}
	browser.Close()
	_, _ = io.Copy(io.Discard, c)
	if a, err := browserUser(c); err == nil {
		t.Errorf("a closed socket belongs to %+v", a)
	}
}
