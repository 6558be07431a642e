package cli

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/identity"
)

func runCluster(args ...string) (string, error) {
	var out bytes.Buffer
	a := &app{&console.App{Out: &out, Err: io.Discard}}
	c := a.clusterCommand()
	c.SetArgs(args)
	c.SetOut(&out)
	c.SetErr(io.Discard)
	c.SilenceUsage, c.SilenceErrors = true, true
	err := c.Execute()
	return out.String(), err
}

// An administrator makes a cluster and admits two nodes. Each then accepts the other's certificate.
func TestClusterOfTwo(t *testing.T) {
	dir := t.TempDir()
	authority := filepath.Join(dir, "authority")
	if _, err := runCluster("init", authority); err != nil {
		t.Fatal(err)
	}
	var nodes [2]*identity.Identity
	for i, name := range []string{"n1", "n2"} {
		state := filepath.Join(dir, name)
		out, err := runCluster("admit", "--authority", authority, "--state-dir", state, name)
		if err != nil || !strings.Contains(out, name+" is admitted until ") {
			t.Fatalf("admit: %q, %v", out, err)
		}
		if nodes[i], err = identity.Load(state); err != nil {
			t.Fatal(err)
		}
		if string(nodes[i].Name()) != name {
			t.Errorf("admitted as %s, want %s", nodes[i].Name(), name)
		}
		for _, f := range []string{identity.NodeKeyFile, identity.ClusterKeyFile} {
			if fi, err := os.Stat(filepath.Join(state, f)); err != nil || fi.Mode().Perm() != 0o600 {
				t.Errorf("%s: %v, %v, want mode 0600", f, fi, err)
			}
		}
		if _, err := os.Stat(filepath.Join(state, identity.AuthorityKeyFile)); err == nil {
			t.Error("the node has the authority's key")
		}
	}
	if !bytes.Equal(nodes[0].ClusterKey, nodes[1].ClusterKey) {
		t.Error("the nodes have different cluster keys")
	}
	if !nodes[0].Authority.Equal(nodes[1].Authority) {
		t.Error("the nodes believe different authorities")
	}

	// Repeat both commands: the authority is not replaced, and the node keeps its key.
	if _, err := runCluster("init", authority); err == nil {
		t.Error("init replaced an authority")
	}
	if _, err := runCluster("admit", "--authority", authority, "--state-dir", filepath.Join(dir, "n1"), "n1"); err != nil {
		t.Errorf("renew: %v", err)
	}
	again, err := identity.Load(filepath.Join(dir, "n1"))
	if err != nil || again.PeerID() != nodes[0].PeerID() {
		t.Errorf("after renewal: %v", err)
	}

	// Admitting another node in the same state directory needs --replace.
	replace := []string{"admit", "--authority", authority, "--state-dir", filepath.Join(dir, "n1"), "n3"}
	if _, err := runCluster(replace...); err == nil || !strings.Contains(err.Error(), "belongs to the node n1") || !strings.Contains(err.Error(), "--state-dir ./for-n3") {
		t.Errorf("n3 in the place of n1: %v", err)
	}
	if now, err := identity.Load(filepath.Join(dir, "n1")); err != nil || now.Name() != "n1" || now.Cert.Serial != again.Cert.Serial {
		t.Errorf("after the refusal: %v", err)
	}
	if _, err := runCluster(append(replace, "--replace")...); err != nil {
		t.Error(err)
	}
	if now, err := identity.Load(filepath.Join(dir, "n1")); err != nil || now.Name() != "n3" {
		t.Errorf("after --replace: %v", err)
	}
}

func TestInitOfADirectoryIfNeeded(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "authority")
	read := func(name string) string {
		b, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	expect := func(want string, flags ...string) {
		t.Helper()
		if out, err := runCluster(append([]string{"init", dir, "--if-needed"}, flags...)...); err != nil || !strings.Contains(out, want) {
			t.Fatalf("%q, %v, want %q", out, err, want)
		}
	}
	expect(`"unchanged":false`, "--json")
	authority, clusterKey := read(identity.AuthorityKeyFile), read(identity.ClusterKeyFile)
	expect("unchanged: ")
	expect(`"unchanged":true`, "--json")
	if read(identity.ClusterKeyFile) != clusterKey {
		t.Error("the cluster key was replaced")
	}

	// The first run has ended between the two keys.
	if err := os.Remove(filepath.Join(dir, identity.ClusterKeyFile)); err != nil {
		t.Fatal(err)
	}
	expect(`"unchanged":false`, "--json")
	if read(identity.AuthorityKeyFile) != authority || len(read(identity.ClusterKeyFile)) != len(clusterKey) {
		t.Error("the authority was replaced, or has no cluster key")
	}

	if err := os.WriteFile(filepath.Join(dir, identity.AuthorityKeyFile), []byte("damaged"), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := runCluster("init", dir, "--if-needed"); err == nil || read(identity.AuthorityKeyFile) != "damaged" {
		t.Errorf("with a damaged key: %q, %v", out, err)
	}
}

func TestClusterRefuses(t *testing.T) {
	dir := t.TempDir()
	for _, args := range [][]string{
		{"admit", "--state-dir", dir, "n1"},
		{"admit", "--authority", filepath.Join(dir, "nowhere"), "--state-dir", dir, "n1"},
		{"admit", "--authority", dir, "--valid", "-1s", "--state-dir", dir, "n1"},
		{"admit", "--authority", dir, "--state-dir", dir},
	} {
		if out, err := runCluster(args...); err == nil {
			t.Errorf("mosixctl cluster %s: %q, want an error", strings.Join(args, " "), out)
		}
	}
	if e, err := os.ReadDir(dir); err != nil || len(e) != 0 {
		t.Errorf("what was refused left %v", e)
	}
}
