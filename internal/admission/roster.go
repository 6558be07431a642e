package admission

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"mosix/internal/identity"
	"mosix/internal/replace"
)

// RosterFile is the file with the admitted machines that a node knows, in its state directory. It
// holds a List.
const RosterFile = "nodes.json"

const (
	// MaxMachines is the maximum number of machines in a Roster.
	MaxMachines = 4096
	// MaxListBytes is more than the size of a List with MaxMachines.
	MaxListBytes = 4 << 20

	// seenEvery is the time between two writes of RosterFile if only times of last sight have changed.
	seenEvery = time.Hour
)

// Machine is an admitted machine. Its certificate proves that; the other fields are hints.
type Machine struct {
	Cert     identity.Certificate `json:"-"`
	Address  string               `json:"address"` // IP address, with the port for membership if that is known
	LastSeen time.Time            `json:"last_seen"`
	Rights
}

// Rights says whether and how a machine can admit others, as in package peer.
type Rights struct {
	Admits       bool `json:"admits,omitempty"`
	HasAuthority bool `json:"has_authority,omitempty"`
	HasWarrant   bool `json:"has_warrant,omitempty"`
	Lasting      bool `json:"lasting,omitempty"`
}

// List is the JSON form of machines, on disk and between nodes. Later releases may add fields.
type List struct {
	Machines []listed `json:"machines"`
}

type listed struct {
	Certificate []byte `json:"certificate"`
	Machine
}

// ListOf returns the List of the given machines.
func ListOf(machines []Machine) (l List) {
	for _, m := range machines {
		l.Machines = append(l.Machines, listed{m.Cert.Encode(), m})
	}
	return l
}

// Roster remembers the other admitted machines until they are removed.
type Roster struct {
	path  string
	ident *identity.Identity

	mu       sync.Mutex
	machines map[string]Machine // by public key
	changed  bool               // more than a LastSeen differs from the file
	seen     bool               // a LastSeen differs from the file
	saved    time.Time
}

// NewRoster returns the roster of a state directory. saved is the content of its RosterFile.
func NewRoster(stateDir string, ident *identity.Identity, saved List) *Roster {
	r := &Roster{path: filepath.Join(stateDir, RosterFile), ident: ident, machines: map[string]Machine{}, saved: time.Now()}
	r.Merge(saved)
	r.changed, r.seen = false, false
	return r
}

// Note records what this node has seen of machines. The caller has verified their certificates.
func (r *Roster) Note(machines ...Machine) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, m := range machines {
		r.noteLocked(m)
	}
	r.pruneLocked()
}

// Merge records the machines of a list that are certified for this cluster. A list cannot take rights
// from a machine, because they decide how long its removal is kept.
func (r *Roster) Merge(l List) {
	var valid []Machine
	for _, x := range l.Machines[:min(len(l.Machines), MaxMachines)] {
		m, now := x.Machine, time.Now()
		var err error
		m.Cert, err = r.ident.Check(x.Certificate, now)
		// A machine that can admit others signs its own next certificate if its signer was removed.
		if err != nil && !errors.Is(err, identity.ErrExpired) && !(m.Admits && errors.Is(err, identity.ErrRemoved)) {
			continue
		}
		if m.LastSeen.After(now) {
			m.LastSeen = now
		}
		if !isAddress(m.Address) {
			m.Address = ""
		}
		valid = append(valid, m)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, m := range valid {
		if old := r.machines[string(m.Cert.Key)]; old.Admits {
			m.Rights = old.Rights
		}
		r.noteLocked(m)
	}
	r.pruneLocked()
}

func isAddress(s string) bool {
	a, err := netip.ParseAddr(s)
	if withPort, err2 := netip.ParseAddrPort(s); err2 == nil {
		a, err = withPort.Addr(), nil
	}
	return err == nil && a.Zone() == "" // a zone may be any text
}

func (r *Roster) noteLocked(m Machine) {
	m.LastSeen = m.LastSeen.Round(0).UTC() // the monotonic clock stands still while the machine sleeps
	old, known := r.machines[string(m.Cert.Key)]
	switch {
	case m.Cert.Key.Equal(r.ident.Cert.Key) || r.isRemoved(m):
		return
	case !known || m.Cert.Serial > old.Cert.Serial:
		r.changed = true
	case m.Cert.Serial < old.Cert.Serial || !m.LastSeen.After(old.LastSeen):
		return
	case m.Address != old.Address || m.Rights != old.Rights:
		r.changed = true
	}
	r.machines[string(m.Cert.Key)], r.seen = m, true
}

// isRemoved reports whether a removal keeps m from entering the cluster.
func (r *Roster) isRemoved(m Machine) bool {
	return r.ident.Removed(m.Cert) != nil && !(m.Admits && r.ident.RemovedAt(m.Cert.Name, m.Cert.Serial).IsZero())
}

// pruneLocked drops the machines that were removed, and those whose name a later machine has got. Above
// MaxMachines it drops those that were not seen for the longest time. A machine that can admit others
// is kept if possible, because its removal needs its key.
func (r *Roster) pruneLocked() {
	before := len(r.machines)
	latest := map[string]uint64{string(r.ident.Name()): r.ident.Cert.Serial}
	for _, m := range r.machines {
		latest[string(m.Cert.Name)] = max(latest[string(m.Cert.Name)], m.Cert.Serial)
	}
	maps.DeleteFunc(r.machines, func(_ string, m Machine) bool {
		return r.isRemoved(m) || !m.Admits && m.Cert.Serial < latest[string(m.Cert.Name)]
	})
	if extra := len(r.machines) - MaxMachines; extra > 0 {
		all := slices.SortedFunc(maps.Values(r.machines), func(a, b Machine) int {
			if a.Admits == b.Admits {
				return a.LastSeen.Compare(b.LastSeen)
			}
			if a.Admits {
				return 1
			}
			return -1
		})
		for _, m := range all[:extra] {
			delete(r.machines, string(m.Cert.Key))
		}
	}
	r.changed = r.changed || len(r.machines) != before
}

// Machines returns the machines, sorted by name.
func (r *Roster) Machines() []Machine {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.sortedLocked()
}

func (r *Roster) sortedLocked() []Machine {
	return slices.SortedFunc(maps.Values(r.machines), func(a, b Machine) int {
		return cmp.Or(cmp.Compare(a.Cert.Name, b.Cert.Name), cmp.Compare(a.Cert.Serial, b.Cert.Serial))
	})
}

// Save writes RosterFile if the roster has changed. If only times of last sight have changed, it
// writes once in seenEvery, or if final is true.
func (r *Roster) Save(final bool) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.changed && !(r.seen && (final || time.Since(r.saved) >= seenEvery)) {
		return nil
	}
	r.changed, r.seen, r.saved = false, true, time.Now() // after an error, the next try is in seenEvery
	b, err := json.Marshal(ListOf(r.sortedLocked()))
	if err == nil {
		err = replace.File(r.path, b, 0o644)
	}
	if err != nil {
		return fmt.Errorf("save the list of admitted machines: %w", err)
	}
	r.seen = false
	return nil
}
