package membership

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"mosix/gossip/peer"
	"mosix/internal/admission"
	"mosix/node/api"
)

// This file remembers the admitted machines, also while they are off. See admission.Roster.

const (
	opRoster = "roster" // asks for the machines that are not alive; answered with an admission.List

	shareEvery = time.Hour // time between two requests for the roster of another node

	// off is the state of a machine that only the roster has.
	off peer.State = api.NodeOff
)

// keepRoster records the members in the roster, until the agent ends.
func (k *Clerk) keepRoster() {
	for k.pause(certificateEvery) {
		k.saveRoster(false)
	}
}

// saveRoster records the members, and writes the roster if that is due. final is as in Roster.Save.
func (k *Clerk) saveRoster(final bool) {
	k.noteMembers()
	if err := k.roster.Save(final); err != nil {
		k.log.Warn("after a restart, this node may not list the machines that are off", "err", err)
	}
}

// shareRoster learns from other nodes of machines that this node has never seen, until the agent ends.
func (k *Clerk) shareRoster() {
	for pause := certificateEvery; k.pause(pause); {
		if k.learnMachines(k.ctx) {
			pause = shareEvery
		} else if len(k.peer.Members()) > 1 {
			pause = min(2*pause, shareEvery)
		}
	}
}

// learnMachines merges the roster of another live member, and reports whether one has answered. It
// prefers members that can admit machines: only they know a machine whose agent has never run.
func (k *Clerk) learnMachines(ctx context.Context) bool {
	others := k.admitters()
	if len(others) == 0 {
		others = slices.DeleteFunc(k.peer.Members(), func(m peer.Member) bool { return m.Self || m.State != peer.Alive })
	}
	if len(others) == 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	var l admission.List
	if err := k.agent.Ask(ctx, others[rand.IntN(len(others))].Name, Request{Op: opRoster}, &l); err != nil {
		k.log.Debug("cannot ask another node for the admitted machines; trying again later", "err", err)
		return false
	}
	k.roster.Merge(l)
	return true
}

// absent returns the machines that another node cannot learn from the list of live members.
func (k *Clerk) absent() admission.List {
	alive := map[string]bool{}
	for _, m := range k.noteMembers() {
		alive[string(m.Cert.Key)] = m.State == peer.Alive
	}
	return admission.ListOf(slices.DeleteFunc(k.roster.Machines(), func(m admission.Machine) bool { return alive[string(m.Cert.Key)] }))
}

// noteMembers records the members in the roster, and returns them.
func (k *Clerk) noteMembers() []peer.Member {
	members, now := k.peer.Members(), time.Now()
	seen := make([]admission.Machine, len(members))
	for i, m := range members {
		seen[i] = admission.Machine{Cert: m.Cert, Address: m.Addr.String(), LastSeen: m.Since,
			Rights: admission.Rights{Admits: m.Admits, HasAuthority: m.HasAuthority, HasWarrant: m.HasWarrant, Lasting: m.Lasting}}
		if m.State == peer.Alive {
			seen[i].LastSeen = now
		}
	}
	k.roster.Note(seen...)
	return members
}

// machines returns the members, and then the other admitted machines with the state off.
func (k *Clerk) machines() []peer.Member {
	all, member := k.noteMembers(), map[string]bool{}
	for _, m := range all {
		member[string(m.Cert.Key)] = true
	}
	for _, m := range k.roster.Machines() {
		if !member[string(m.Cert.Key)] {
			all = append(all, peer.Member{Name: m.Cert.Name, PeerID: m.Cert.PeerID(), State: off, Since: m.LastSeen, Expires: m.Cert.Expires, Cert: m.Cert,
				Admits: m.Admits, HasAuthority: m.HasAuthority, HasWarrant: m.HasWarrant, Lasting: m.Lasting})
		}
	}
	return all
}

// Admitted implements control.Membership.
func (k *Clerk) Admitted(ctx context.Context) (api.Status, error) {
	st, err := k.agent.Status(ctx)
	if err != nil {
		return st, err
	}
	rows := map[string]api.Node{}
	for _, x := range st.Nodes {
		rows[x.ID] = x
	}
	all, kept := k.machines(), map[string]admission.Machine{}
	for _, m := range k.roster.Machines() {
		kept[string(m.Cert.Key)] = m
	}
	st.Nodes = nil
	for _, m := range all {
		x, ok := rows[m.PeerID]
		r, admitted := kept[string(m.Cert.Key)]
		if !ok && !admitted {
			continue
		}
		if !ok {
			x = api.Node{Name: m.Name, ID: m.PeerID, Address: r.Address, State: api.NodeOff, AgeSeconds: time.Since(r.LastSeen).Seconds(),
				CertificateEndUnixMS: m.Expires.UnixMilli(), Admits: m.Admits, CPULacks: []string{}, CPUAlsoHas: []string{}}
			if !time.Now().Before(m.Expires) {
				x.State = api.NodeExpired
			}
		}
		x.Admission = api.Admission{LastSeenUnixMS: cmp.Or(r.LastSeen, m.Since).UnixMilli(), AdmitsWith: admitsWith(m)}
		if m.Self {
			x.LastSeenUnixMS = time.Now().UnixMilli()
		}
		st.Nodes = append(st.Nodes, x)
	}
	slices.SortStableFunc(st.Nodes, func(a, b api.Node) int { return cmp.Compare(a.Name, b.Name) })
	return st, nil
}

func admitsWith(m peer.Member) string {
	switch {
	case m.HasAuthority:
		return api.WithAuthority
	case m.Lasting:
		return api.WithWarrant
	case m.HasWarrant:
		return api.WithShortWarrant
	}
	return ""
}
