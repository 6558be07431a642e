package thaw

import (
	"math/rand/v2"

	"mosix/internal/abi"
	"mosix/internal/procfs"
	"mosix/internal/stub"
	"mosix/internal/tracer"
)

// Each den has a pair of UIDs on its host. A user with the same UID could send signals to the den. So the
// range lies above those of SSSD, FreeIPA and systemd's containers, and below 2^31. Only the namespace
// identifies a den: see procfs.FS.Role.
const (
	firstID = 0x78000000
	idPairs = 0x07000000 / 2
)

// newIDs returns a random UID for a keeper. Its guests get that UID plus 1.
func newIDs() uint32 { return firstID + 2*rand.Uint32N(idPairs) }

// forRoot is the UID of a guest that has UID 0 at home. 0 is the keeper's, and -1 would make setresuid keep that.
const forRoot = 1<<32 - 2

// innerID returns the UID and GID of the guests inside their user namespace. The host's kernel shows it as si_uid
// of their own signals.
func (p *Plan) innerID() uint32 {
	if p.UID == 0 {
		return forRoot
	}
	return min(p.UID, forRoot)
}

// OwnUID returns Plan.UID of the guest pid. isShown says that the host's kernel gives that as si_uid.
func OwnUID(pid int) (uid uint32, isShown bool) {
	ids, _ := procfs.Default.UIDMap(pid) // empty if the guest has ended
	if len(ids) != 2 || ids[1].Inside == forRoot {
		return 0, false
	}
	return ids[1].Inside, true
}

// dropRights returns the calls that give a new thread of a guest these IDs.
func (p *Plan) dropRights() []stub.Call {
	n := uint64(p.innerID())
	return []stub.Call{tracer.NewCall(abi.SysSetgroups, 0, 0), tracer.NewCall(abi.SysSetresgid, n, n, n), tracer.NewCall(abi.SysSetresuid, n, n, n)}
}
