package procfs

import "mosix/internal/kern"

// Role is the part that a process has in a den: the guests of one keeper, in their namespaces.
type Role int

// The roles.
const (
	Native Role = iota // it is in no den, or has ended
	Keeper
	Guest
)

// Role returns the role of process pid. The user namespace of a den belongs to root, and maps only
// UID 0 and one other, each in a line of its own. No user can create or enter such a namespace. The UID alone
// proves nothing, because a directory service can give any UID to a user.
func (fs FS) Role(pid int) Role {
	m, err := fs.UIDMap(pid)
	if err != nil || len(m) != 2 || m[0] != (IDRange{0, m[0].Outside, 1}) || m[1] != (IDRange{m[1].Inside, m[0].Outside + 1, 1}) {
		return Native
	}
	if maker, ok := kern.UserNSOwner(pid); !ok || maker != 0 {
		return Native
	}
	switch st, err := fs.Status(pid); {
	case err == nil && st.UID.Real == m[0].Outside:
		return Keeper
	case err == nil && st.UID.Real == m[1].Outside:
		return Guest
	}
	return Native
}
