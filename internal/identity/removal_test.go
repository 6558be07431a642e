package identity_test

import (
	"bytes"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"mosix/internal/id"
	"mosix/internal/identity"
)

// member admits another node to the cluster of the authority a, and returns its identity.
func member(t *testing.T, a *identity.Authority, like string, name id.Node) *identity.Identity {
	t.Helper()
	i, _ := memberIn(t, a, like, name)
	return i
}

// memberIn is member, and also returns the state directory of the node.
func memberIn(t *testing.T, a *identity.Authority, like string, name id.Node) (*identity.Identity, string) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), string(name))
	if err := a.Admit(dir, name, time.Hour); err != nil {
		t.Fatal(err)
	}
	key, err := os.ReadFile(filepath.Join(like, identity.ClusterKeyFile))
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, identity.ClusterKeyFile), key, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	i, err := identity.Load(dir)
	if err != nil {
		t.Fatal(err)
	}
	return i, dir
}

func TestRemovedNodeIsRefused(t *testing.T) {
	a, dir := admitted(t, "n1", time.Hour)
	n1, err := identity.Load(dir)
	if err != nil {
		t.Fatal(err)
	}
	n2, n3 := member(t, a, dir, "n2"), member(t, a, dir, "n3")
	r := a.Remove("n2", nil, time.Now().Add(time.Hour)).Encode()
	if _, fresh, err := n1.Remove(r); err != nil || !fresh {
		t.Fatal(fresh, err)
	}
	if _, fresh, err := n1.Remove(r); err != nil || fresh {
		t.Errorf("the second time: %v, %v", fresh, err)
	}
	again, err := identity.Load(dir) // as after a restart
	if err != nil {
		t.Fatal(err)
	}
	for _, at := range []*identity.Identity{n1, again} {
		if name, _, err := at.VerifyCertificate(n2.Certificate(), time.Now()); !errors.Is(err, identity.ErrRemoved) || name != "n2" {
			t.Errorf("n2: %s, %v", name, err)
		}
		if _, _, err := at.VerifyCertificate(n3.Certificate(), time.Now()); err != nil {
			t.Error(err)
		}
		if len(at.Removals()) != 1 || at.RemovedAt("n2", 0).IsZero() || !at.RemovedAt("n3", 0).IsZero() {
			t.Errorf("removals: %x", at.Removals())
		}
	}
	// It may join again.
	if _, _, err := n1.VerifyCertificate(member(t, a, dir, "n2").Certificate(), time.Now()); err != nil {
		t.Error(err)
	}
	// A removal from another authority, or one that was changed, removes nothing.
	other, _ := admitted(t, "n1", time.Hour)
	changed := a.Remove("n3", nil, time.Now().Add(time.Hour))
	changed.Name = "n1"
	for _, bad := range [][]byte{other.Remove("n3", nil, time.Now().Add(time.Hour)).Encode(), changed.Encode(), r[:len(r)-1], nil} {
		if _, fresh, err := n1.Remove(bad); err == nil || fresh {
			t.Errorf("accepted %x", bad)
		}
	}
}

func TestWarrant(t *testing.T) {
	a, dir := admitted(t, "n1", time.Hour)
	n1, err := identity.Load(dir)
	if err != nil {
		t.Fatal(err)
	}
	n2, dir2 := memberIn(t, a, dir, "n2")
	if _, err := identity.Deputy(dir2); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("n2 can sign without a warrant: %v", err)
	}
	w, err := a.Empower(n2.Cert.Key, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	if err := n1.StoreWarrant(w); err == nil {
		t.Error("n1 takes the warrant of n2")
	}
	if err := n2.StoreWarrant(w); err != nil {
		t.Fatal(err)
	}
	deputy, err := identity.Deputy(dir2)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := deputy.Empower(n1.Cert.Key, time.Hour); err == nil {
		t.Error("n2 can give warrants")
	}
	c, err := deputy.Sign(n1.Cert.Key, id.Node(strings.Repeat("n", identity.MaxNameBytes)), 2*time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	raw := c.Encode()
	if len(raw) > identity.MaxCertificateBytes || c.Expires.After(w.Expires) {
		t.Errorf("a certificate of %d bytes, which ends at %v; the warrant ends at %v", len(raw), c.Expires, w.Expires)
	}
	if name, _, err := n1.VerifyCertificate(raw, time.Now()); err != nil || name != c.Name {
		t.Errorf("n1 does not accept what n2 has signed: %s, %v", name, err)
	}
	if _, _, err := n1.VerifyCertificate(raw, w.Expires); !errors.Is(err, identity.ErrExpired) {
		t.Errorf("after the end of the warrant: %v", err)
	}
	// A forged signature counts as forged, also if the warrant has expired.
	bad := append([]byte(nil), raw...)
	bad[len(bad)-1]++
	if name, _, err := n1.VerifyCertificate(bad, w.Expires); !errors.Is(err, identity.ErrForged) || name != "" {
		t.Errorf("forged: %s, %v", name, err)
	}
	// n2 can remove nodes, until it is removed itself. Then nothing counts that it has signed.
	if _, fresh, err := n1.Remove(deputy.Remove("n3", nil, time.Now().Add(time.Hour)).Encode()); err != nil || !fresh {
		t.Errorf("n2 removes n3: %v, %v", fresh, err)
	}
	// A later removal by the name alone keeps that of the key. A new node learns of n3 in any order.
	late, until := member(t, a, dir, "late"), time.Now().Add(time.Hour)
	for _, r := range append([]identity.Removal{a.Remove("n2", n2.Cert.Key, until), a.Remove("n2", nil, until)}, a.Confirm(n1, n2.Cert.Key)...) {
		for _, at := range []*identity.Identity{n1, late} {
			if _, _, err := at.Remove(r.Encode()); err != nil {
				t.Fatal(err)
			}
		}
	}
	if late.RemovedAt("n3", 0).IsZero() {
		t.Error("the removal of n2 has undone that of n3")
	}
	if _, _, err := n1.VerifyCertificate(raw, time.Now()); !errors.Is(err, identity.ErrRemoved) {
		t.Errorf("a node that a removed one has admitted: %v", err)
	}
	if _, fresh, err := n1.Remove(deputy.Remove("n4", nil, time.Now().Add(time.Hour)).Encode()); err == nil || fresh {
		t.Error("a removed node removes another one")
	}
}

// sure returns v, and ends the test with a panic if err is not nil.
func sure[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// TestRenewalGivesNoNewRights: a renewal neither outlives a removal, nor gives a warrant to a node
// that has none.
func TestRenewalGivesNoNewRights(t *testing.T) {
	a, dir := admitted(t, "n1", time.Hour)
	n1, n2 := sure(identity.Load(dir)), member(t, a, dir, "n2")
	warrant := sure(a.Empower(n2.Cert.Key, time.Hour)).Encode()
	sure(a.RenewWarrant(warrant, n2.Cert.Key, time.Hour))
	other, _ := admitted(t, "n1", time.Hour)
	for _, shown := range [][]byte{nil, warrant, sure(a.Empower(n1.Cert.Key, -time.Hour)).Encode(), sure(other.Empower(n1.Cert.Key, time.Hour)).Encode()} {
		if _, err := a.RenewWarrant(shown, n1.Cert.Key, time.Hour); err == nil {
			t.Errorf("n1 gets a warrant for %x", shown)
		}
	}
	if _, _, err := n1.Remove(a.Remove("n2", nil, time.Now().Add(time.Hour)).Encode()); err != nil {
		t.Fatal(err)
	}
	if _, err := n1.Check(sure(a.Renew(n2.Cert, time.Hour)).Encode(), time.Now()); !errors.Is(err, identity.ErrRemoved) {
		t.Errorf("a certificate that was renewed after the removal: %v", err)
	}
}

// A promoted node could sign itself a serial number that no removal covers. No other signer may take
// that number over.
func TestNoRenewalFromTheFuture(t *testing.T) {
	t.Parallel()
	a, dir := admitted(t, "n1", time.Hour)
	c := sure(identity.Admitted(dir))
	c.Serial = uint64(time.Now().Add(time.Hour).UnixNano())
	if _, err := a.Renew(c, time.Hour); err == nil {
		t.Error("it was renewed")
	}
}

// A removal holds after its Until, because its signer may not have known of a warrant. It only makes
// room for a later one.
func TestOldRemovalsOnlyMakeRoom(t *testing.T) {
	t.Parallel()
	a, dir := admitted(t, "n1", time.Hour)
	old, later := a.Remove("old", nil, time.Now().Add(-time.Hour)), time.Now().Add(time.Hour)
	file := pem.EncodeToMemory(&pem.Block{Type: "MOSIX REMOVAL", Bytes: old.Encode()})
	for i := range identity.MaxRemovals - 1 {
		r := old
		r.Name, r.Until = id.Node(fmt.Sprint("x", i)), later
		file = append(file, pem.EncodeToMemory(&pem.Block{Type: "MOSIX REMOVAL", Bytes: r.Encode()})...)
	}
	if err := os.WriteFile(filepath.Join(dir, identity.RemovedFile), file, 0o644); err != nil {
		t.Fatal(err)
	}
	n1 := sure(identity.Load(dir))
	if n1.RemovedAt("old", 0).IsZero() {
		t.Error("the removal was dropped without need")
	}
	if _, fresh, err := n1.Remove(a.Remove("new", nil, later).Encode()); !fresh || err != nil || !n1.RemovedAt("old", 0).IsZero() {
		t.Errorf("the old removal has not made room: %v", err)
	}
	for _, r := range []identity.Removal{old, a.Remove("newer", nil, later.Add(time.Hour))} {
		if _, fresh, err := n1.Remove(r.Encode()); fresh || err == nil {
			t.Errorf("the removal of %s displaces one that is needed", r.Name)
		}
	}
}

func FuzzDecodeRemoval(f *testing.F) {
	f.Add((identity.Removal{Name: "n1", Key: make([]byte, 32), Signature: make([]byte, 64)}).Encode())
	f.Add((identity.Removal{Name: "n1", Key: make([]byte, 32), Warrant: &identity.Warrant{Key: make([]byte, 32), Signature: make([]byte, 64)}, Signature: make([]byte, 64)}).Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if r, err := identity.DecodeRemoval(b); err == nil && !bytes.Equal(r.Encode(), b) {
			t.Errorf("%x becomes %x", b, r.Encode())
		}
	})
}

func TestCredential(t *testing.T) {
	a, dir := admitted(t, "n1", time.Hour)
	n2, n3 := member(t, a, dir, "n2"), member(t, a, dir, "n3")
	key := n2.Current().Key
	if n3.CheckWarrant(n2.Credential(), key) == nil {
		t.Error("an ordinary node has a credential")
	}
	w, err := a.Empower(key, time.Hour)
	if err := errors.Join(err, n2.StoreWarrant(w), n3.CheckWarrant(n2.Credential(), key)); err != nil {
		t.Fatal(err)
	}
	if n2.CheckWarrant(n2.Credential(), n3.Current().Key) == nil {
		t.Error("n3 can use the credential that n2 has shown to it")
	}
	if _, _, err := n3.Remove(a.Remove("n2", key, time.Now().Add(time.Hour)).Encode()); err != nil {
		t.Fatal(err)
	}
	if err := n3.CheckWarrant(n2.Credential(), key); !errors.Is(err, identity.ErrRemoved) {
		t.Errorf("the credential of a removed node: %v", err)
	}
}
