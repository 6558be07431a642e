package thaw

import (
	"math/rand/v2"

	"mosix/internal/abi"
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

// innerID returns the UID and GID of the guests inside their user namespace. The host's kernel shows it as si_uid
// of their own signals. 0 is the keeper's, and -1 would make setresuid keep that.
func (p *Plan) innerID() uint32 { return min(max(p.UID, 1), 1<<32-2) }

// dropRights returns the calls that give a new thread of a guest these IDs.
func (p *Plan) dropRights() []stub.Call {
	n := uint64(p.innerID())
	return []stub.Call{tracer.NewCall(abi.SysSetgroups, 0, 0), tracer.NewCall(abi.SysSetresgid, n, n, n), tracer.NewCall(abi.SysSetresuid, n, n, n)}
}
