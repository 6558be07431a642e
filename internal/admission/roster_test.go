package admission_test

import (
	"crypto/ed25519"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"mosix/internal/admission"
	"mosix/internal/id"
	"mosix/internal/identity"
)

func sure[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// firstNode makes the first node of a cluster, and returns its state directory.
func firstNode(t testing.TB) (string, *identity.Authority, *identity.Identity) {
	dir := t.TempDir()
	a := sure(identity.NewAuthority(dir))
	if err := a.Admit(dir, "first", time.Hour); err != nil {
		t.Fatal(err)
	}
	if err := identity.NewClusterKey(filepath.Join(dir, identity.ClusterKeyFile)); err != nil {
		t.Fatal(err)
	}
	return dir, a, sure(identity.Load(dir))
}

func machine(a *identity.Authority, name id.Node) admission.Machine {
	key, _, _ := ed25519.GenerateKey(nil)
	return admission.Machine{Cert: sure(a.Sign(key, name, admission.Validity)), Address: "10.0.0.2:7946", LastSeen: time.Now()}
}

func TestRosterWritesSeldom(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir, a, ident := firstNode(t)
		r, m := admission.NewRoster(dir, ident, admission.List{}), machine(a, "n2")
		writes := func(d time.Duration, final bool) (n int) {
			for end := time.Now().Add(d); time.Now().Before(end); {
				time.Sleep(time.Minute)
				m.LastSeen = time.Now()
				r.Note(m)
				if err := r.Save(final); err != nil {
					t.Fatal(err)
				}
				if os.Remove(filepath.Join(dir, admission.RosterFile)) == nil {
					n++
				}
			}
			return n
		}
		if first, later, last := writes(time.Minute, false), writes(5*time.Hour, false), writes(time.Minute, true); first != 1 || later != 5 || last != 1 {
			t.Errorf("%d writes for a new machine, %d in five hours, %d at the end", first, later, last)
		}
	})
}

func TestRosterChecksLists(t *testing.T) {
	t.Parallel()
	dir, a, ident := firstNode(t)
	_, other, _ := firstNode(t)
	promoted, odd, removed := machine(a, "promoted"), machine(a, "odd"), machine(a, "removed")
	promoted.Admits = true
	r := admission.NewRoster(dir, ident, admission.ListOf([]admission.Machine{promoted, removed, machine(a, "reinstalled")}))
	if _, _, err := ident.Remove(a.Remove("removed", nil, time.Now().Add(time.Hour)).Encode()); err != nil {
		t.Fatal(err)
	}
	promoted.Admits, promoted.LastSeen = false, time.Now()
	odd.Address, odd.LastSeen = "fe80::1%\x1b[2J", time.Now().Add(time.Hour)
	again := machine(a, "reinstalled")
	r.Merge(admission.ListOf([]admission.Machine{promoted, odd, removed, again, machine(other, "foreign")}))
	got := r.Machines()
	if len(got) != 3 || got[0].Address != "" || got[0].LastSeen.After(time.Now()) || !got[1].Admits || !got[2].Cert.Key.Equal(again.Cert.Key) {
		t.Errorf("%+v", got)
	}
}

func TestRosterIsBounded(t *testing.T) {
	t.Parallel()
	dir, a, ident := firstNode(t)
	all := make([]admission.Machine, admission.MaxMachines+1)
	m := machine(a, "x")
	m.Cert.Warrant, m.Address = new(sure(a.Empower(m.Cert.Key, time.Hour))), "[1111:2222:3333:4444:5555:6666:7777:8888]:65535"
	for i := range all {
		all[i] = m
		all[i].Cert.Name, all[i].Cert.Key = id.Node(fmt.Sprintf("%064d", i)), binary.BigEndian.AppendUint64(make([]byte, 24), uint64(i))
		all[i].LastSeen, all[i].Admits = m.LastSeen.Add(time.Duration(i)), i == 0
	}
	r := admission.NewRoster(dir, ident, admission.List{})
	r.Note(all...)
	got := r.Machines()
	if len(got) != admission.MaxMachines || !got[0].Admits || got[1].Cert.Name != all[2].Cert.Name {
		t.Errorf("%d machines, beginning with %s and %s", len(got), got[0].Cert.Name, got[1].Cert.Name)
	}
	if size := len(sure(json.Marshal(admission.ListOf(got)))); size > admission.MaxListBytes*3/4 {
		t.Errorf("the list has %d bytes", size)
	}
}

func FuzzRoster(f *testing.F) {
	dir, a, ident := firstNode(f)
	f.Add(sure(json.Marshal(admission.ListOf([]admission.Machine{machine(a, "n2")}))))
	f.Fuzz(func(t *testing.T, b []byte) {
		var l admission.List
		if json.Unmarshal(b, &l) != nil {
			return
		}
		for _, m := range admission.NewRoster(dir, ident, l).Machines() {
			if m.Cert.Name != "n2" || strings.Trim(m.Address, "0123456789abcdefABCDEF.:[]") != "" {
				t.Errorf("%+v", m)
			}
		}
	})
}
