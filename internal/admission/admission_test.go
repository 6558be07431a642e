package admission

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"mosix/internal/id"
	"mosix/internal/identity"
	"mosix/internal/transport"
)

// cluster is a node that admits others.
type cluster struct {
	Desk
	net   *transport.Net
	token Token
	log   bytes.Buffer
	came  chan id.Node
}

func newCluster(t *testing.T) *cluster {
	dir := t.TempDir()
	authority, err := identity.NewAuthority(dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := identity.NewClusterKey(filepath.Join(dir, identity.ClusterKeyFile)); err != nil {
		t.Fatal(err)
	}
	if err := authority.Admit(dir, "n1", Validity); err != nil {
		t.Fatal(err)
	}
	ident, err := identity.Load(dir)
	if err != nil {
		t.Fatal(err)
	}
	c := &cluster{came: make(chan id.Node, 10)}
	c.Desk = Desk{StateDir: dir, Identity: ident, Book: OpenBook(dir), Taken: func(n id.Node, _ ed25519.PublicKey) bool { return n == "taken" },
		Members: func() []string { return []string{"10.0.0.1:7946"} }, Admitted: func(x identity.Certificate, _ net.Addr) { c.came <- x.Name }, Log: slog.New(slog.NewTextHandler(&c.log, nil))}
	c.net, err = transport.New(t.Context(), transport.Options{Identity: ident, Bind: "127.0.0.1", Join: c.Serve})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.net.Close() })
	_, port := c.net.Ports()
	c.token = Token{Authority: FingerprintOf(ident.Authority), Addresses: []string{(&net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port}).String()}}
	return c
}

// admits makes a token of the cluster.
func (c *cluster) admits(t *testing.T, valid time.Duration, machines int) Token {
	s, err := c.Book.New(valid, machines)
	if err != nil {
		t.Fatal(err)
	}
	k := c.token
	k.Secret = s
	return k
}

func join(t *testing.T, k Token, dir, name string) (Joined, error) {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	return Join(ctx, k, dir, id.Node(name))
}

func TestJoin(t *testing.T) {
	c := newCluster(t)
	k, err := ParseToken(c.admits(t, time.Hour, 0).String())
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(t.TempDir(), "state")
	j, err := join(t, k, dir, "n2")
	if err != nil {
		t.Fatal(err)
	}
	if j.By != "n1" || fmt.Sprint(FormerMembers(dir)) != "[10.0.0.1:7946]" || <-c.came != "n2" {
		t.Errorf("joined as %+v", j)
	}
	is, err := identity.Load(dir)
	if err != nil {
		t.Fatal(err)
	}
	if is.Name() != "n2" || !bytes.Equal(is.ClusterKey, c.Identity.ClusterKey) {
		t.Errorf("the new node is %s, with the cluster key %x", is.Name(), is.ClusterKey)
	}
	if name, _, err := c.Identity.VerifyCertificate(is.Certificate(), time.Now()); err != nil || name != "n2" {
		t.Errorf("the cluster does not accept the new node: %v", err)
	}
	files, err := os.ReadDir(dir)
	if err != nil || slices.ContainsFunc(files, func(e os.DirEntry) bool { return e.Name() == identity.AuthorityKeyFile }) {
		t.Errorf("the new node has %v (%v), and must not have the authority's key", files, err)
	}
	if raw, err := os.ReadFile(filepath.Join(c.StateDir, File)); err != nil || bytes.Contains(raw, k.Secret[:]) {
		t.Errorf("%s has the secret itself (%v)", File, err)
	}
}

// TestJoinAfterInit: a machine that has made a cluster by mistake joins another one. It no longer signs
// with its own authority, but keeps the key.
func TestRevokeBySecret(t *testing.T) {
	c := newCluster(t)
	shown, other := c.admits(t, time.Hour, 0), c.admits(t, time.Hour, 0)
	for _, want := range []bool{true, false} {
		got, err := Revoke(t.Context(), shown)
		if got != want || err != nil {
			t.Errorf("Revoke = %v, %v; want %v", got, err, want)
		}
	}
	if _, err := join(t, shown, t.TempDir(), "n2"); !errors.Is(err, ErrRefused) {
		t.Errorf("join with the revoked token: %v", err)
	}
	if _, err := join(t, other, t.TempDir(), "n2"); err != nil {
		t.Errorf("join with another token: %v", err)
	}
}

func TestJoinAfterInit(t *testing.T) {
	dir := newCluster(t).StateDir
	if _, err := join(t, newCluster(t).admits(t, time.Hour, 0), dir, "n2"); err != nil {
		t.Fatal(err)
	}
	kept, _ := filepath.Glob(filepath.Join(dir, identity.AuthorityKeyFile+".old-*"))
	if _, err := identity.Deputy(dir); !errors.Is(err, os.ErrNotExist) || len(kept) != 1 {
		t.Errorf("its right to admit machines: %v; old keys: %q", err, kept)
	}
}

func TestJoinIsRefused(t *testing.T) {
	c, other := newCluster(t), newCluster(t)
	good := c.admits(t, time.Hour, 1)
	strange := good
	strange.Secret[0]++
	foreign := good // the node at its address belongs to another cluster
	foreign.Addresses = other.token.Addresses
	for _, x := range []struct {
		why   string
		token Token
		name  string
		want  string
	}{
		{"a wrong secret", strange, "n2", "not valid"},
		{"an expired token", c.admits(t, -time.Second, 0), "n2", "not valid"},
		{"a name that another machine has", good, "taken", "--name"},
		{"a bad name", good, "n 2", "without spaces"},
		{"another cluster", foreign, "n2", "another cluster"},
	} {
		dir := t.TempDir()
		_, err := join(t, x.token, dir, x.name)
		if err == nil || !strings.Contains(err.Error(), x.want) {
			t.Errorf("%s: %v, want an error with %q", x.why, err, x.want)
		}
		if _, err := identity.Admitted(dir); err == nil {
			t.Errorf("%s: the machine has a certificate", x.why)
		}
	}
	// None of these has used the token up. The next machine does.
	if _, err := join(t, good, t.TempDir(), "n2"); err != nil {
		t.Fatal(err)
	}
	if _, err := join(t, good, t.TempDir(), "n3"); !errors.Is(err, ErrRefused) {
		t.Errorf("a token for one machine admits a second one: %v", err)
	}
}

// A node that has no key of the authority says so.
func TestJoinWithoutAuthority(t *testing.T) {
	c := newCluster(t)
	k := c.admits(t, time.Hour, 0)
	if err := os.Remove(filepath.Join(c.StateDir, identity.AuthorityKeyFile)); err != nil {
		t.Fatal(err)
	}
	if _, err := join(t, k, t.TempDir(), "n2"); !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "n1 cannot admit machines") {
		t.Error(err)
	}
}

func TestParseToken(t *testing.T) {
	k := Token{Authority: Fingerprint{1}, Secret: Secret{2}, Addresses: []string{"10.0.0.1:7948", "[fe80::1]:7948"}}
	text := k.String()
	if got, err := ParseToken(" " + text[:20] + "\n" + text[20:] + "\r\n"); err != nil || got.String() != text {
		t.Errorf("%+v, %v", got, err)
	}
	for _, bad := range []string{"", "mosix-", "mosix-AAAA", text[:len(text)-3], text[1:], text + "!", strings.Repeat("m", 2000), "mosix-_" + text[7:]} {
		if got, err := ParseToken(bad); !errors.Is(err, ErrToken) {
			t.Errorf("%q is %+v (%v)", bad, got, err)
		}
	}
}

func FuzzParseToken(f *testing.F) {
	f.Add(Token{Addresses: []string{"a:1"}}.String())
	f.Add("mosix-AQ")
	f.Fuzz(func(t *testing.T, s string) {
		k, err := ParseToken(s)
		if err != nil {
			return
		}
		if again, err := ParseToken(k.String()); err != nil || again.String() != k.String() {
			t.Errorf("%q: %+v, %v", s, again, err)
		}
	})
}

// The agent of 0235e809 has written this file, for these tokens. They belong to no real cluster.
const (
	releasedBook = `[{"hash":"NUNrubplReOPFLmrder79/8KE8nXXC7cLmLWrJWsk78=","made":"2026-12-29T15:37:22.687939167Z","expires":"2026-12-30T15:37:22Z","left":0},` +
		`{"hash":"bT8S5h8hS5etCl4sxoMypO01X8JWlhWce/x3hki+czE=","made":"2026-12-29T15:37:22.732689749Z","expires":"2026-12-30T15:37:22Z","left":2}]`
	releasedForAny = "mosix-Aflmbv0rLWhItoK89TyrCQQyQJBHruHN-CanEaQaTKcVMTAuNzcuMC4xOjc5NDiNxq9e"
	releasedForTwo = "mosix-Aflmbv0rLWhItoK89TyrCQSx5heNpuy_WsyBNIQR022TMTAuNzcuMC4xOjc5NDi__jxQ"
)

func TestRevokingAReleasedToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Date(2026, 12, 30, 0, 0, 0, 0, time.UTC)))
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, File), []byte(releasedBook), 0o600); err != nil {
			t.Fatal(err)
		}
		expect := func(want string) {
			t.Helper()
			all, err := OpenBook(dir).List()
			var got []string
			for _, e := range all {
				got = append(got, e.ID(), fmt.Sprint(e.Left))
			}
			if err != nil || strings.Join(got, " ") != want {
				t.Fatalf("%q, %v, want %q", got, err, want)
			}
		}
		expect("35436bb9ba65 0 6d3f12e61f21 2")
		for _, text := range []string{releasedForTwo, " 6D3F12E61F21\n"} {
			if got, err := ParseID(text); err != nil || got != "6d3f12e61f21" {
				t.Errorf("%q has the ID %q, %v", text, got, err)
			}
		}
		tokenID, err := ParseID(releasedForAny)
		if err != nil {
			t.Fatal(err)
		}
		for _, want := range []error{nil, ErrNotValid} {
			if _, err := OpenBook(dir).Revoke(tokenID); !errors.Is(err, want) {
				t.Fatalf("%v, want %v", err, want)
			}
			expect("6d3f12e61f21 2")
		}
		time.Sleep(24 * time.Hour)
		expect("")
	})
}

func FuzzParseID(f *testing.F) {
	for _, s := range []string{"", "6d3f12e61f21", "6d3f12e61f2", "6d3f12e61f2100", releasedForAny, releasedForAny[1:], releasedForAny[:60]} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		got, err := ParseID(s)
		if err != nil {
			if !errors.Is(err, ErrToken) || strings.Contains(err.Error(), releasedForAny[30:50]) {
				t.Errorf("%q: %v", s, err)
			}
		} else if again, err := ParseID(got); err != nil || again != got || len(got) != 2*idBytes {
			t.Errorf("%q has the ID %q, and that has %q, %v", s, got, again, err)
		}
	})
}

func TestFormerMembers(t *testing.T) {
	dir := t.TempDir()
	if got := FormerMembers(dir); got != nil {
		t.Errorf("%v without a file", got)
	}
	if err := SaveMembers(dir, []string{"10.0.0.1:7946", "nonsense", "[::1]:1"}); err != nil {
		t.Fatal(err)
	}
	if got := FormerMembers(dir); len(got) != 2 || got[0].String() != "10.0.0.1:7946" || got[1].String() != "[::1]:1" {
		t.Error(got)
	}
}
