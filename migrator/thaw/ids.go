package thaw

import "math/rand/v2"

// Each den has a pair of UIDs on its host. A user with the same UID could send signals to the den. So the
// range lies above those of SSSD, FreeIPA and systemd's containers, and below 2^31. Only the namespace
// identifies a den: see procfs.FS.Role.
const (
	firstID = 0x78000000
	idPairs = 0x07000000 / 2
)

// newIDs returns a random UID for a keeper. Its guests get that UID plus 1.
func newIDs() uint32 { return firstID + 2*rand.Uint32N(idPairs) }
