package node

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"mosix/gossip/peer"
	"mosix/internal/id"
	"mosix/node/api"
)

// TestReach: a node that is alive but does not accept connections causes a warning after the second
// failure, and is tried first. It is forgotten when it accepts one or is no longer alive.
func TestReach(t *testing.T) {
	var r reach
	var members []peer.Member
	var alive []id.Node
	for _, name := range []id.Node{"a", "b", "c", "d", "e", "f"} {
		alive = append(alive, name)
		members = append(members, peer.Member{Name: name, State: peer.Alive, Addr: netip.MustParseAddrPort("10.0.0.1:7950")})
	}
	closed := errors.New("TCP port 7952 does not answer")
	r.note("f", closed)
	if ws := r.warnings(members); len(ws) != 0 {
		t.Errorf("after one failure: %v", ws)
	}
	if got := r.next(alive); len(got) != reachMost || got[0] != "f" || r.pause() != reachSoon {
		t.Errorf("%v are tried, after %v", got, r.pause())
	}
	r.note("f", closed)
	if ws := r.warnings(members); len(ws) != 1 || !strings.Contains(ws[0].Text, "TCP port 7952") || !strings.Contains(ws[0].Text, "TCP ports 7950 to 7952") {
		t.Errorf("%v", ws)
	}
	r.note("f", nil)
	if ws := r.warnings(members); len(ws) != 0 || r.pause() != reachEvery {
		t.Errorf("it accepts connections: %v", ws)
	}
	r.note("e", closed)
	r.note("e", closed)
	r.next(slices.DeleteFunc(alive, func(n id.Node) bool { return n == "e" }))
	if ws := r.warnings(members); len(ws) != 0 {
		t.Errorf("it is gone: %v", ws)
	}
}

// TestDoubt: failed requests wake the prober once, and cause no warning until a probe has failed.
func TestDoubt(t *testing.T) {
	r := reach{doubted: make(chan struct{}, 2)}
	m, closed := peer.Member{Name: "a", State: peer.Alive}, errors.New("timeout")
	r.doubt("a", closed)
	r.doubt("a", closed)
	if r.isClosed(m) || len(r.doubted) != 1 || r.pause() != reachSoon {
		t.Errorf("closed: %t, woken %d times, pause %v", r.isClosed(m), len(r.doubted), r.pause())
	}
	if r.note("a", closed); !r.isClosed(m) {
		t.Error("the probe has not confirmed the doubt")
	}
}

// The problems of package peer become warnings without a change of their codes.
func TestProblemsHaveTheCodesOfWarnings(t *testing.T) {
	problems := []string{peer.ProblemSeed, peer.ProblemCluster, peer.ProblemNotAdmitted, peer.ProblemName}
	warnings := []string{api.WarnSeed, api.WarnCluster, api.WarnNotAdmitted, api.WarnName}
	if !slices.Equal(problems, warnings) {
		t.Errorf("problems %q, warnings %q", problems, warnings)
	}
}
