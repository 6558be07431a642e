package membership

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"mosix/gossip/peer"
	"mosix/internal/admission"
	"mosix/internal/id"
	"mosix/internal/identity"
	"mosix/node/api"
)

const (
	oneDay  = 24 * time.Hour
	oneYear = 365 * oneDay
)

func sure[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// office is a cluster of clerks with real state directories, for the false clock of synctest. It
// replaces only the network: two running nodes are connected if each accepts the other's certificate.
type office struct {
	t       *testing.T
	dirs    map[id.Node]string
	running map[id.Node]*Clerk
}

// newOffice makes a cluster whose first machine is "first", and admits the other nodes there.
func newOffice(t *testing.T, others ...id.Node) *office {
	dir := t.TempDir()
	o := &office{t: t, dirs: map[id.Node]string{"first": dir}, running: map[id.Node]*Clerk{}}
	o.check(sure(identity.NewAuthority(dir)).Admit(dir, "first", admission.Validity))
	o.check(identity.NewClusterKey(filepath.Join(dir, identity.ClusterKeyFile)))
	o.start("first")
	for _, name := range others {
		o.join(name, "first")
	}
	return o
}

func (o *office) check(err error) {
	o.t.Helper()
	if err != nil {
		o.t.Fatalf("%s: %v", time.Now().Format(time.DateOnly), err)
	}
}

func (o *office) start(name id.Node) *Clerk {
	dir := o.dirs[name]
	ident, err := identity.Load(dir)
	if !errors.Is(err, identity.ErrExpired) {
		o.check(err)
	}
	var saved admission.List
	if b, err := os.ReadFile(filepath.Join(dir, admission.RosterFile)); !errors.Is(err, fs.ErrNotExist) {
		o.check(errors.Join(err, json.Unmarshal(b, &saved)))
	}
	k := New(o.t.Context(), Options{StateDir: dir, Identity: ident, Roster: saved, Log: slog.New(slog.DiscardHandler)})
	k.agent.Ask = func(ctx context.Context, to id.Node, q Request, answer any) error {
		if other := o.running[to]; other != nil && accepts(k, other) && accepts(other, k) {
			return json.Unmarshal(sure(json.Marshal(other.Answer(ctx, name, q))), answer)
		}
		return fmt.Errorf("no connection to %s", to)
	}
	k.Join(line{office: o, at: k})
	o.running[name] = k
	o.exchangeRemovals()
	return k
}

// line is the Peer of a clerk in an office.
type line struct {
	Peer   // nil: the tests need no other methods
	office *office
	at     *Clerk
}

func (l line) Members() []peer.Member      { return l.office.members(l.at) }
func (l line) Renewed(time.Duration) error { return nil }

func (l line) Remove(raw []byte) error {
	_, _, err := l.at.ident.Remove(raw)
	l.office.exchangeRemovals()
	return err
}

func (o *office) stop(name id.Node) {
	o.running[name].noteMembers()
	o.check(o.running[name].roster.Save(true))
	delete(o.running, name)
}

// join admits a new machine as admission.Desk does.
func (o *office) join(name, by id.Node) *Clerk {
	time.Sleep(time.Second) // the time is the serial number
	dir, k := o.t.TempDir(), o.running[by]
	key := sure(identity.NodeKey(dir)).Public().(ed25519.PublicKey)
	cert := sure(sure(identity.Deputy(k.dir)).Sign(key, name, admission.Validity))
	o.check(identity.Papers{Certificate: cert.Encode(), Authority: k.ident.Authority, ClusterKey: k.ident.ClusterKey}.Store(dir, key))
	o.dirs[name] = dir
	defer time.Sleep(time.Second)
	return o.start(name)
}

func (o *office) names() []id.Node { return slices.Sorted(maps.Keys(o.running)) }

// exchangeRemovals offers each node the removals of all others, also of those that were removed.
func (o *office) exchangeRemovals() {
	for _, from := range o.running {
		for _, raw := range from.ident.Removals() {
			for _, to := range o.running {
				_, _, _ = to.ident.Remove(raw) // a node refuses what a removed node has signed
			}
		}
	}
}

func accepts(k, other *Clerk) bool {
	c := other.ident.Current()
	return time.Now().Before(c.Expires) && k.ident.Removed(c) == nil
}

func (o *office) members(at *Clerk) (out []peer.Member) {
	for _, name := range o.names() {
		k := o.running[name]
		if k != at && !accepts(at, k) {
			continue
		}
		c := k.ident.Current()
		m := peer.Member{Name: name, State: peer.Alive, Self: k == at, Cert: c, Expires: c.Expires}
		if a, err := identity.Deputy(k.dir); err == nil {
			w, ok := k.ident.Warrant()
			m.Admits, m.HasAuthority, m.HasWarrant = true, a.Warrant() == nil, a.Warrant() != nil
			m.Lasting = m.HasWarrant && ok && w.Lasts()
		}
		out = append(out, m)
	}
	return out
}

// pass lets d pass. After each step, all nodes renew, and those in together must accept each other.
func (o *office) pass(d time.Duration, together ...id.Node) {
	o.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); {
		time.Sleep(min(50*oneDay, time.Until(end)))
		for _, name := range o.names() {
			k := o.running[name]
			k.renew(o.t.Context())
			_, _ = k.ident.Reload() // the check below shows a failure
		}
		for i, name := range together {
			_, err := o.running[together[(i+1)%len(together)]].ident.Check(o.running[name].ident.Certificate(), time.Now())
			o.check(err)
		}
	}
}

func (o *office) remove(name, by id.Node) api.Removed {
	o.t.Helper()
	r, err := o.running[by].remove(o.t.Context(), api.RemoveRequest{Node: name}, true)
	o.check(err)
	return r
}

// refuses fails the test unless node at refuses a new certificate that signer signs for itself.
func (o *office) refuses(at, signer id.Node) {
	o.t.Helper()
	key := sure(identity.Admitted(o.dirs[signer])).Key
	c := sure(sure(identity.Deputy(o.dirs[signer])).Sign(key, "another-name", admission.Validity))
	if _, err := o.running[at].ident.Check(c.Encode(), time.Now()); !errors.Is(err, identity.ErrRemoved) {
		o.t.Errorf("%s gets a certificate from the removed node %s: %v", at, signer, err)
	}
}

func TestTwelveYearsWithoutTheFirstMachine(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := newOffice(t, "p", "q", "plain")
		for _, name := range []id.Node{"p", "q"} {
			o.check(o.running["first"].promote(t.Context(), name))
		}
		o.stop("first")
		o.pass(3*oneYear, "p", "q", "plain")

		// The removal of p revokes what it has signed. Only the machine that is off must join again.
		o.join("laptop", "p")
		o.join("thief", "p")
		o.remove("thief", "p")
		o.running["q"].noteMembers()
		o.stop("laptop")
		if r := o.remove("p", "q"); !slices.Equal(r.Recertified, []id.Node{"plain"}) || !slices.Equal(r.MustJoin, []id.Node{"laptop"}) {
			t.Errorf("%+v", r)
		}
		for _, raw := range o.running["q"].ident.Removals() {
			if r := sure(identity.DecodeRemoval(raw)); r.Warrant.Key.Equal(o.running["p"].ident.Cert.Key) {
				t.Errorf("a node that knows of the removal of p would refuse that of %s", r.Name)
			}
		}
		o.pass(9*oneYear, "q", "plain") // p and thief keep running

		for _, name := range []id.Node{"p", "thief"} {
			if c := o.running[name].ident.Current(); time.Now().Before(c.Expires) {
				t.Errorf("the removed node %s has a certificate until %v", name, c.Expires)
			}
			o.stop(name)
		}
		o.stop("q")
		o.start("q")
		if o.join("late", "q").ident.RemovedAt("thief", 0).IsZero() {
			t.Error("a new node does not learn of a removal that p had signed")
		}
		o.pass(oneYear, "q", "plain", "late")
		for _, at := range o.names() {
			o.refuses(at, "p")
		}

		// The first machine returns with a certificate that ended long ago.
		o.start("first")
		o.pass(oneDay, "first", "q", "plain", "late")
		o.refuses("first", "p")
	})
}

// A node that has never seen a promoted node needs its key to revoke its warrant.
func TestRemovingAPromotedNodeThatIsOff(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := newOffice(t, "p")
		first := o.running["first"]
		o.check(first.promote(t.Context(), "p"))
		first.noteMembers()
		o.stop("p")
		q := o.join("q", "first")
		o.check(first.promote(t.Context(), "q"))
		q.learnMachines(t.Context())
		o.stop("first")
		o.stop("q")
		q = o.start("q")
		o.remove("p", "q")
		o.refuses("q", "p")
		if r := sure(identity.DecodeRemoval(q.ident.Removals()[0])); time.Until(r.Until) < identity.WarrantValidity {
			t.Errorf("agents of earlier releases forget the removal on %v, before the warrant ends", r.Until)
		}
	})
}

func TestPromotedNodeOutlivesItsSigner(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := newOffice(t, "p")
		o.check(o.running["first"].promote(t.Context(), "p"))
		o.join("q", "p")
		o.check(o.running["first"].promote(t.Context(), "q"))
		o.running["first"].noteMembers()
		o.stop("q")
		if r := o.remove("p", "first"); len(r.MustJoin) > 0 {
			t.Errorf("%+v", r)
		}
		o.start("q")
		o.pass(oneDay, "first", "q")
	})
}

func TestWhoMayLeave(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := newOffice(t, "p", "plain")
		refused := func(name id.Node, advice string) {
			t.Helper()
			if err := o.running[name].needed(); (err != nil) != (advice != "") || err != nil && !strings.Contains(err.Error(), advice) {
				t.Errorf("%s: %v, want %q", name, err, advice)
			}
		}
		first, p := o.running["first"], o.running["p"]
		refused("plain", "")
		refused("first", "cluster promote")
		o.check(p.ident.StoreWarrant(sure(sure(identity.LoadAuthority(first.dir)).Empower(p.ident.Cert.Key, oneYear))))
		refused("first", "The right of p may end")
		o.check(first.promote(t.Context(), "p"))
		refused("first", "")
		refused("p", "")

		q := o.join("q", "first")
		o.check(first.promote(t.Context(), "q"))
		o.join("laptop", "q")
		first.noteMembers()
		o.stop("laptop")
		if _, err := q.leave(t.Context(), false); err == nil || !strings.Contains(err.Error(), "laptop") || !accepts(first, q) {
			t.Errorf("q takes a machine along that is off: %v", err)
		}
		if d := sure(q.leave(t.Context(), true)); !d.Told || len(d.MustJoin) != 1 || accepts(first, q) {
			t.Errorf("with force: %+v", d)
		}

		if !sure(first.leave(t.Context(), false)).Told || accepts(o.running["plain"], first) {
			t.Error("the first machine has left, and is still accepted")
		}
		refused("p", "Start the first machine")
		if sure(p.leave(t.Context(), true)).Told || !accepts(p, o.running["plain"]) {
			t.Error("the last promoted node has removed itself")
		}
	})
}

// recorded returns an office with copies of the state directories in ../testdata/state. The released
// programs have written them; their keys belong to no real cluster. It sets the clock to their time.
func recorded(t *testing.T, dirs map[id.Node]string) *office {
	time.Sleep(time.Until(time.Date(2026, 12, 28, 9, 0, 0, 0, time.UTC)))
	o := &office{t: t, dirs: map[id.Node]string{}, running: map[id.Node]*Clerk{}}
	for name, from := range dirs {
		o.dirs[name] = t.TempDir()
		for _, file := range sure(filepath.Glob(filepath.Join("../testdata/state", from, "*"))) {
			o.check(os.WriteFile(filepath.Join(o.dirs[name], filepath.Base(file)), sure(os.ReadFile(file)), 0o600))
		}
	}
	return o
}

var clusterOfA441073 = map[id.Node]string{"n1": "a441073-first", "n2": "a441073-promoted", "n3": "a441073-warranted"}

func TestWarrantOfAnEarlierRelease(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := recorded(t, clusterOfA441073)
		n2 := o.start("n2")
		o.start("n3")
		short, _ := n2.ident.Warrant()
		o.pass(oneYear/2+oneDay, "n2", "n3")
		if text := n2.warrantWarning(); !strings.Contains(text, "ends on 2027-12-2") || !strings.Contains(text, "cluster promote n2") {
			t.Errorf("half a year before the end: %q", text)
		}
		o.start("n1")
		o.pass(time.Minute, "n1", "n2", "n3")
		o.stop("n1")
		o.check(n2.ident.StoreWarrant(short)) // as if an older agent had sent it
		o.pass(3*oneYear, "n2", "n3")
		if text := n2.warrantWarning(); text != "" {
			t.Error(text)
		}
	})
}
