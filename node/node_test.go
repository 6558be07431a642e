package node

import (
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"mosix/internal/config"
	"mosix/internal/identity"
)

// TestOneAgent: a second agent ends before it changes anything, even if it has other ports.
func TestOneAgent(t *testing.T) {
	conf := config.Config{Name: "alpha", RunDir: t.TempDir(), StateDir: filepath.Join(t.TempDir(), "state")}
	l, err := net.Listen("unix", conf.ControlSocket())
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if err := Run(t.Context(), conf, Source{}, slog.New(slog.DiscardHandler)); err == nil || !strings.Contains(err.Error(), "another agent answers") {
		t.Error(err)
	}
	if _, err := os.Stat(conf.StateDir); err == nil {
		t.Error("it has made a state directory")
	}
}

// TestOtherName: if the certificate has another name than the configuration, the error says which
// command to run.
func TestOtherName(t *testing.T) {
	dir := t.TempDir()
	a, err := identity.NewAuthority(filepath.Join(dir, "authority"))
	if err != nil {
		t.Fatal(err)
	}
	state := filepath.Join(dir, "state")
	if err := a.Admit(state, "beta", time.Hour); err != nil {
		t.Fatal(err)
	}
	if err := identity.NewClusterKey(filepath.Join(state, identity.ClusterKeyFile)); err != nil {
		t.Fatal(err)
	}
	n := &Node{base: &base{name: "alpha", conf: config.Config{Name: "alpha", StateDir: state}}}
	want := `set name = "beta" in the configuration, or admit it as "alpha": sudo mosixctl cluster admit --authority ./authority --state-dir ` + state + " alpha --replace"
	if err := n.open(Source{}); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("%v\nwant %s", err, want)
	}
}
