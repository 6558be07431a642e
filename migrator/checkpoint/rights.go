package checkpoint

import (
	"fmt"
	"reflect"
	"slices"

	"mosix/internal/procfs"
)

// Rights are the credentials of a thread. A restart takes them as an upper bound, never as a grant.
type Rights struct {
	UID        IDs      `json:"uid"`
	GID        IDs      `json:"gid"`
	Groups     []uint32 `json:"groups,omitempty"`
	Caps       Caps     `json:"caps"`
	Securebits uint32   `json:"securebits,omitempty"`
	NoNewPrivs bool     `json:"no_new_privs,omitempty"`
	Filters    int      `json:"filters,omitempty"` // number of seccomp filters beyond those of process 1
	Label      string   `json:"label,omitempty"`   // of AppArmor, SELinux or Smack; empty: unconfined
}

// IDs are the user IDs or the group IDs of a thread.
type IDs struct {
	Real      uint32 `json:"real"`
	Effective uint32 `json:"effective"`
	Saved     uint32 `json:"saved"`
	FS        uint32 `json:"fs"`
}

// Caps are the capability sets of a thread, bit n for capability n.
type Caps struct {
	Inheritable uint64 `json:"inheritable"`
	Permitted   uint64 `json:"permitted"`
	Effective   uint64 `json:"effective"`
	Bounding    uint64 `json:"bounding"`
	Ambient     uint64 `json:"ambient"`
}

// Within returns the capabilities that both c and most have.
func (c Caps) Within(most Caps) Caps {
	c.Permitted &= most.Permitted
	c.Inheritable &= most.Inheritable | most.Permitted&most.Bounding
	return Caps{c.Inheritable, c.Permitted, c.Effective & c.Permitted, c.Bounding & most.Bounding, c.Ambient & c.Permitted & c.Inheritable}
}

// Owner is the owner and the mode of a file. Those of a pipe decide which processes can open it again
// through /proc/PID/fd.
type Owner struct {
	UID  uint32 `json:"uid"`
	GID  uint32 `json:"gid"`
	Mode uint32 `json:"mode"`
}

// maxGroups is NGROUPS_MAX.
const maxGroups = 65536

// RightsOf returns the rights of thread tid with all its filters. /proc does not show its securebits.
func RightsOf(tid int) (Rights, error) {
	s, err := procfs.Default.Status(tid)
	if err != nil {
		return Rights{}, err
	}
	label, _ := procfs.Default.Read(tid, "attr", "current") // fails without a security module
	return Rights{UID: IDs(s.UID), GID: IDs(s.GID), Groups: s.Groups, Caps: Caps(s.Caps), NoNewPrivs: s.NoNewPrivs,
		Filters: s.Filters, Label: procfs.Confinement(string(label))}, nil
}

// ObeysModes reports whether the modes of files restrict the thread.
func (r Rights) ObeysModes() bool {
	const dacOverride = 1
	return r.Caps.Effective&(1<<dacOverride) == 0
}

// Surplus describes the rights beyond r that a child of a process with the rights own cannot give up.
// Groups do not count: see NewGroups.
func (r *Rights) Surplus(own *Rights) (out []string) {
	if own.Filters < r.Filters {
		out = append(out, "a seccomp filter less")
	}
	if r.Label != "" && r.Label != own.Label {
		out = append(out, fmt.Sprintf("another security label than %q", r.Label))
	}
	if own.UID.Effective == 0 {
		return out
	}
	if more := own.Caps.Bounding &^ r.Caps.Bounding; more != 0 {
		out = append(out, fmt.Sprintf("%#x in its bounding set", more))
	}
	return out
}

// NewGroups returns the groups that r lacks, and that a process of the same user has with the rights own. They are no
// reason to refuse a job: each program gets them that the user starts after usermod -aG. The groups of another user
// are not compared, because the numbers may be those of another machine.
func (r *Rights) NewGroups(own *Rights) []uint32 {
	if own.UID.Effective != r.UID.Effective {
		return nil
	}
	all := append([]uint32{own.GID.Effective}, own.Groups...)
	return slices.DeleteFunc(all, func(g uint32) bool { return g == r.GID.Effective || slices.Contains(r.Groups, g) })
}

// AddRights returns the index of r in j.Rights, and appends r if it is new.
func (j *Job) AddRights(r Rights) int {
	i := slices.IndexFunc(j.Rights, func(x Rights) bool { return reflect.DeepEqual(x, r) })
	if i < 0 {
		i, j.Rights = len(j.Rights), append(j.Rights, r)
	}
	return i
}

// checkRights also refuses the ID -1, with which setresuid would leave root's ID in place.
func (m *Manifest) checkRights() error {
	const none = ^uint32(0)
	for i, r := range m.Rights {
		uids, gids := procfs.IDs(r.UID).All(), procfs.IDs(r.GID).All()
		if len(r.Groups) > maxGroups || slices.Contains(slices.Concat(uids[:], gids[:], r.Groups), none) {
			return fmt.Errorf("the rights %d have an impossible ID, or more than %d groups", i, maxGroups)
		}
	}
	for _, p := range m.Processes {
		switch {
		case p.Zombie != nil && len(p.Rights)+len(p.Threads) == 0:
		case p.Zombie != nil, p.Image.UID == none || p.Image.GID == none, slices.ContainsFunc(p.Rights, func(i int) bool { return !within(i, len(m.Rights)) }),
			len(m.Rights) > 0 && len(p.Rights) != len(p.Image.Threads), len(p.Threads) > len(p.Image.Threads):
			return fmt.Errorf("process %d: the rights of a thread are missing or impossible", p.PID)
		}
	}
	return nil
}
