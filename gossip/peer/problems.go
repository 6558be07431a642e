package peer

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"mosix/internal/id"
	"mosix/internal/identity"
)

const (
	problemsMost  = 64               // limit on stored problems, because non-members can cause them
	problemFresh  = 90 * time.Second // a problem ends if it is not noted again within this time
	problemSettle = 5 * time.Second  // grace period for a silent seed, which may still be starting
	problemAgain  = time.Hour        // minimum time between two log lines about the same problem
)

// Problem is a reason why nodes cannot join each other.
type Problem struct {
	What string  `json:"what"`           // a code, such as ProblemSeed
	Node id.Node `json:"node,omitempty"` // the node with the problem
	Text string  `json:"text"`           // description and remedy, for people
}

// The values of Problem.What. mosixctl status --json shows them, so they must not change.
const (
	ProblemSeed        = "seed"          // a seed cannot be found or does not answer, and this node is alone
	ProblemCluster     = "other-cluster" // a node belongs to another cluster
	ProblemNotAdmitted = "not-admitted"  // a node presents no valid certificate
	ProblemName        = "name-taken"    // two machines have the same name
)

// problems collects the reasons why nodes cannot join each other. It logs each reason at most once
// an hour.
type problems struct {
	log *slog.Logger

	mu  sync.Mutex
	all map[string]*sighting
}

// sighting is a problem with the times at which it was seen.
type sighting struct {
	Problem
	host                string // the address of a node of another cluster
	first, last, logged time.Time
}

// note records that the problem x was seen now. key identifies it.
func (p *problems) note(key string, x Problem) { p.noteAt(key, "", x) }

// noteAt is like note, for a problem with the node at the address host.
func (p *problems) noteAt(key, host string, x Problem) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if p.all == nil {
		p.all = map[string]*sighting{}
	}
	old := p.all[key]
	if old == nil {
		if len(p.all) >= problemsMost {
			for k, o := range p.all {
				if now.Sub(o.last) > problemAgain {
					delete(p.all, k)
				}
			}
		}
		if len(p.all) >= problemsMost {
			return
		}
		old = &sighting{}
		p.all[key] = old
	}
	if now.Sub(old.last) > problemFresh {
		old.first = now
	}
	old.Problem, old.host, old.last = x, host, now
	if old.settled(now) && now.Sub(old.logged) > problemAgain {
		old.logged = now
		p.log.Warn(x.Text, "problem", x.What)
	}
}

func (x *sighting) settled(now time.Time) bool {
	return x.What != ProblemSeed || now.Sub(x.first) >= problemSettle
}

// solved removes a problem.
func (p *problems) solved(key string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.all, key)
}

// list returns the current problems. Silent seeds are included only if alone is true, which means
// that no other node is alive. All nodes of other clusters share one warning.
func (p *problems) list(alone bool) (out []Problem) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	foreign := map[string]bool{}
	for _, x := range p.all {
		switch {
		case now.Sub(x.last) > problemFresh || !x.settled(now):
		case x.What == ProblemCluster:
			foreign[x.host] = true
		case alone || x.What != ProblemSeed:
			out = append(out, x.Problem)
		}
	}
	if len(foreign) > 0 {
		out = append(out, otherCluster(slices.Sorted(maps.Keys(foreign))))
	}
	slices.SortFunc(out, func(a, b Problem) int { return strings.Compare(a.What+a.Text, b.What+b.Text) })
	return out
}

// Problems returns the reasons why this node and others cannot join each other.
func (p *Peer) Problems() []Problem {
	alive, _ := p.table.addresses()
	delete(alive, p.Addr())
	for a := range alive { // these nodes have joined, so their problems are solved
		p.problems.solved("key " + a.Addr().String())
		p.problems.solved("node " + a.String())
	}
	return p.problems.list(len(alive) == 0)
}

const (
	admitAgain = "sudo mosixctl cluster admit --authority DIR NAME"
	rename     = "sudo mosixctl cluster admit --authority DIR --replace NEWNAME"
	oneCluster = "If both should be in one cluster, admit one of them again with the authority of the other (" + admitAgain + "), and restart its mosixd."
)

// otherKey records that the node at host uses another cluster key.
func (p *problems) otherKey(host string) {
	p.noteAt("key "+host, host, Problem{What: ProblemCluster, Text: fmt.Sprintf("The node at %s belongs to another cluster: it has another cluster key. %s", host, oneCluster)})
}

// otherCluster returns one short warning about the nodes at these addresses. The log has a line for each.
func otherCluster(hosts []string) Problem {
	const most = 2
	where := strings.Join(hosts[:min(len(hosts), most)], ", ")
	if len(hosts) > most {
		where += fmt.Sprintf(" and %d more", len(hosts)-most)
	}
	return Problem{What: ProblemCluster, Text: "Another cluster runs at " + where + "."}
}

// refusal returns the warning that n is not accepted as a member, for the reason err. Names of
// non-members are quoted, because they can contain any character.
func (t *table) refusal(n *memberlist.Node, err error) Problem {
	x := Problem{What: ProblemNotAdmitted, Text: fmt.Sprintf("The node %q at %s was not accepted as a member: %v.", n.Name, n.Address(), err)}
	switch {
	case errors.Is(err, errName):
		first := "this one"
		if known, ok := t.target(id.Node(n.Name)); ok && id.Node(n.Name) != t.self {
			first = "the one at " + known.Address()
		}
		return nameTaken(id.Node(n.Name), fmt.Sprintf("%s and the one at %s", first, n.Address()))
	case errors.Is(err, identity.ErrForged):
		x.What = ProblemCluster
		x.Text = fmt.Sprintf("The node %q at %s belongs to another cluster: its certificate is from another authority. %s", n.Name, n.Address(), oneCluster)
	case errors.Is(err, identity.ErrRemoved):
		x.Text = fmt.Sprintf("The node %q at %s wants to come back, but %v. To add it again, run there: sudo mosixctl cluster join --replace", n.Name, n.Address(), err)
	case errors.Is(err, identity.ErrExpired):
		x.Text = fmt.Sprintf("The certificate of the node %q at %s has expired. Renew it there: %s", n.Name, n.Address(), admitAgain)
	}
	return x
}

func nameTaken(name id.Node, which string) Problem {
	return Problem{What: ProblemName, Node: name, Text: fmt.Sprintf("Two machines have the name %s: %s. Admit one of them under another name (%s), set name in its configuration, and restart its mosixd.",
		name, which, rename)}
}

// NotifyConflict implements memberlist.ConflictDelegate: two addresses have the same name. If both
// have the same key, one node has changed its address, and no problem is recorded.
func (d *delegate) NotifyConflict(existing, other *memberlist.Node) {
	a, aerr := decodeMeta(existing.Meta)
	b, berr := decodeMeta(other.Meta)
	if aerr != nil || berr != nil {
		return
	}
	x, xerr := identity.DecodeCertificate(a.Cert)
	y, yerr := identity.DecodeCertificate(b.Cert)
	if xerr != nil || yerr != nil || bytes.Equal(x.Key, y.Key) {
		return
	}
	d.problems.note("name "+other.Name+other.Address(), nameTaken(id.Node(other.Name), fmt.Sprintf("those at %s and %s", existing.Address(), other.Address())))
}

// keyError is memberlist's error for messages that are not encrypted with the cluster key.
const keyError = "no installed keys could decrypt the message"

func isKeyError(text string) bool { return strings.Contains(strings.ToLower(text), keyError) }

// stranger returns the remote host named in a log line of memberlist, if the line contains
// keyError.
func stranger(line string) (host string, ok bool) {
	if !isKeyError(line) {
		return "", false
	}
	_, from, ok := strings.Cut(line, " from=")
	host, _, err := net.SplitHostPort(strings.TrimSpace(from))
	return host, ok && err == nil
}
