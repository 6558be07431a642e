package peer

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/internal/identity"
	"mosix/test/wait"
)

// says reports whether n lists a problem of this kind with these words.
func (n *node) says(what, words string) func() bool {
	return func() bool {
		for _, w := range n.Problems() {
			if w.What == what && strings.Contains(w.Text, words) {
				return true
			}
		}
		return false
	}
}

// If two nodes cannot join each other, both report the reason.
func TestBothSidesSayWhyTheyAreApart(t *testing.T) {
	another := func(t *testing.T, dir string) *identity.Authority {
		t.Helper()
		a, err := identity.NewAuthority(dir)
		if err != nil {
			t.Fatal(err)
		}
		return a
	}
	for _, tt := range []struct {
		name, what, words string
		second            func(t *testing.T, c *cluster) *identity.Identity
	}{
		{"another cluster", ProblemCluster, "Another cluster runs at 127.0.0.1.", func(t *testing.T, c *cluster) *identity.Identity {
			other := newCluster(t)
			return other.identity(other.authority, "x")
		}},
		{"another authority", ProblemCluster, "Another cluster runs at 127.0.0.1.", func(t *testing.T, c *cluster) *identity.Identity {
			return c.identity(another(t, filepath.Join(c.dir, "other")), "x")
		}},
		{"the same name", ProblemName, "Two machines have the name n1", func(t *testing.T, c *cluster) *identity.Identity {
			twin := &cluster{t: t, dir: t.TempDir(), key: c.key}
			return twin.identity(c.authority, "n1")
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t)
			n1 := c.start("n1")
			x := c.startAs(tt.second(t, c), config.Config{Bind: "127.0.0.1"}, nil)
			wait.For(t, "the second says why it is alone", x.says(tt.what, tt.words))
			wait.For(t, "the first says why the other is not there", n1.says(tt.what, tt.words))
			if len(n1.Members()) != 1 || len(x.Members()) != 1 {
				t.Errorf("members: %+v and %+v", n1.Members(), x.Members())
			}
		})
	}
}

// A machine that joins by way of a third node learns as well that its name is taken, and so does the third.
func TestNameTakenAtAThirdNode(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	n1, n2 := c.start("n1"), c.start("n2")
	wait.For(t, "both are there", allAlive(n1, n2))
	twin := &cluster{t: t, dir: t.TempDir(), key: c.key, seeds: []string{n2.Addr().String()}}
	x := twin.startAs(twin.identity(c.authority, "n1"), config.Config{Bind: "127.0.0.1"}, nil)
	wait.For(t, "the second n1 says so", x.says(ProblemName, "Two machines have the name n1"))
	wait.For(t, "n2 says so", n2.says(ProblemName, "Two machines have the name n1"))
	if n2.state("n1") != Alive {
		t.Errorf("to n2 the first n1 is %s", n2.state("n1"))
	}
}

// The machine that was admitted first gets its name back when the second one has left, and third nodes name both machines.
func TestNameIsFreeAgain(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	first := c.identity(c.authority, "n1")
	n2 := c.start("n2")
	twin := &cluster{t: t, dir: t.TempDir(), key: c.key, seeds: []string{n2.Addr().String()}}
	x := twin.startAs(twin.identity(c.authority, "n1"), config.Config{Bind: "127.0.0.1"}, nil)
	wait.For(t, "the second n1 is there", allAlive(x, n2))
	n1 := c.startAs(first, config.Config{Bind: "127.0.0.1"}, nil)
	wait.For(t, "n2 names both", n2.says(ProblemName, fmt.Sprintf("the one at %s and the one at %s", x.Addr(), n1.Addr())))
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	if err := x.Leave(ctx); err != nil {
		t.Fatal(err)
	}
	wait.For(t, "n2 takes the first n1", func() bool {
		i := slices.IndexFunc(n2.Members(), func(m Member) bool { return m.Name == "n1" })
		return n2.state("n1") == Alive && n2.Members()[i].Addr == n1.Addr()
	})
	wait.For(t, "the names are no problem any more", func() bool { return !n2.says(ProblemName, "")() })
}

// A node reports seeds that do not answer or cannot be resolved only while it is alone.
func TestSilentSeeds(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() { // a seed that hangs up
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			c.Close()
		}
	}()
	// Go's resolver refuses a name with an empty label without asking a server.
	for seed, words := range map[string]string{l.Addr().String(): "does not answer", "no..host:7946": "cannot be resolved", "127.0.0.1:no-port": "has an invalid port"} {
		c := newCluster(t)
		c.seeds = []string{seed}
		n1 := c.start(id.Node("n1"))
		wait.For(t, seed+": "+words, func() bool {
			n1.problems.mu.Lock()
			for _, x := range n1.problems.all { // see TestSeedMayBeStarting
				x.first = x.first.Add(-problemSettle)
			}
			n1.problems.mu.Unlock()
			return n1.says(ProblemSeed, words)()
		})
		n2 := c.start("n2")
		wait.For(t, "another node is there", allAlive(n1, n2))
		wait.For(t, "the seed is no problem any more", func() bool { return !n1.says(ProblemSeed, words)() })
	}
}

// A silent seed becomes a problem only after problemSettle.
func TestSeedMayBeStarting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var said strings.Builder
		p := problems{log: slog.New(slog.NewTextHandler(&said, nil))}
		for _, wait := range []time.Duration{0, problemSettle - 1, 1} {
			if said.Len() > 0 {
				t.Errorf("too early: %s", &said)
			}
			time.Sleep(wait)
			p.note("seed", Problem{What: ProblemSeed, Text: "silent"})
		}
		if !strings.Contains(said.String(), "silent") {
			t.Error("the seed is not reported")
		}
	})
}

func TestOtherClustersShareOneWarning(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	p := problems{log: slog.New(slog.NewTextHandler(&log, nil))}
	for _, host := range []string{"10.0.0.4", "10.0.0.2", "10.0.0.3", "10.0.0.1"} {
		p.otherKey(host)
	}
	p.noteAt("node 10.0.0.1:7946", "10.0.0.1", Problem{What: ProblemCluster, Text: "another authority"})
	want := Problem{What: ProblemCluster, Text: "Another cluster runs at 10.0.0.1, 10.0.0.2 and 2 more."}
	if got := p.list(false); len(got) != 1 || got[0] != want {
		t.Errorf("got %v, want %v", got, want)
	}
	if !strings.Contains(log.String(), "10.0.0.4 belongs to another cluster") {
		t.Errorf("the log lacks a node:\n%s", &log)
	}
}
